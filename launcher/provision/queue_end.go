package provision

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Timeouts for the session's jobs to leave the queue. They are separate from the timeout for removing
// files, so that an unresponsive scheduler cannot use up that time.
const (
	drainTimeout        = 10 * time.Second
	drainTimeoutNoShell = time.Minute // longer timeout for a site without a shell, whose middleware itself polls the scheduler
)

func (d *queueDriver) finish(ctx context.Context, failed bool) { d.cleaner.run(ctx, failed, d.drain) }

// drain ends the site's running and waiting pilots, and waits until the queue holds no job of the session.
func (d *queueDriver) drain(ctx context.Context) error {
	timeout := drainTimeout
	if !d.traits.Shell {
		timeout = drainTimeoutNoShell
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var waiting []gat.JobID
	deployed, left := false, make(chan struct{})
	d.call(func(l *queueLoop) { waiting, deployed, l.noPilots = l.queue.Idle(), l.phase != preparing, left })
	if !deployed && d.earlier == nil {
		return nil
	}
	cancelled := make(chan error, 1)
	go func() {
		var err error
		if len(waiting) > 0 {
			err = d.login.Cancel(ctx, waiting...)
		}
		cancelled <- err
	}()
	// Ask the running pilots to exit, and do not cancel their jobs yet, so that they can remove their own
	// files.
	d.retire(ctx)
	select {
	case <-left:
	case <-time.After(leaveTimeout):
	case <-ctx.Done():
	}
	var hours float64
	d.call(func(l *queueLoop) { hours = l.coreHours(time.Now()) })
	d.status.change(func(c *record.SiteChanged) { c.Queued, c.Held, c.CoreHours = 0, 0, hours })
	if err := <-cancelled; err != nil {
		return err
	}
	open := d.ledger.openJobs()
	if len(open) == 0 {
		return nil
	}
	var up, idle []gat.JobID
	d.call(func(l *queueLoop) { up, idle = l.queue.Unfinished(), l.queue.Idle() })
	up = slices.DeleteFunc(up, func(id gat.JobID) bool { return slices.Contains(idle, id) })
	if err := cleanup.CancelQueued(ctx, d.login.Site, d.deps.Polls, open, func(id gat.JobID) bool { return !slices.Contains(up, id) }); err != nil {
		return err
	}
	return d.ledger.removeAll(open, "no longer in the queue")
}
