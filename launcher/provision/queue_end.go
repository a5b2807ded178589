package provision

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// drain ends the site's pilots, those that wait in the queue too, and waits until the
// queue holds nothing of ours.
func (b *queueSite) drain(ctx context.Context) error {
	r := b.r
	var waiting []gat.JobID
	deployed, left := false, make(chan struct{})
	b.call(func(l *queueLoop) { waiting, deployed, l.left = l.queue.Idle(), l.phase != preparing, left })
	if !deployed && r.earlier == nil {
		return nil
	}
	cancelled := make(chan error, 1)
	go func() {
		var err error
		if len(waiting) > 0 {
			err = r.gat.Cancel(ctx, waiting...)
		}
		cancelled <- err
	}()
	// Pilots that are up leave by themselves, and take what they made with them.
	r.deps.Node.Call(ctx, func(now time.Duration, n *core.Node) {
		n.Retire(now, r.site.Name, wire.Reason{Code: wire.ReasonRunOver})
	})
	select {
	case <-left:
	case <-time.After(leavePatience):
	case <-ctx.Done():
	}
	var hours float64
	b.call(func(l *queueLoop) { hours = l.queue.Spent(time.Now()).Hours() })
	r.change(func(c *record.SiteChanged) { c.Queued, c.Held, c.CoreHours = 0, 0, rounded3(hours) })
	if err := <-cancelled; err != nil {
		return err
	}
	open := r.openJobs()
	if len(open) == 0 {
		return nil
	}
	var up, idle []gat.JobID
	b.call(func(l *queueLoop) { up, idle = l.queue.Unfinished(), l.queue.Idle() })
	up = slices.DeleteFunc(up, func(id gat.JobID) bool { return slices.Contains(idle, id) })
	if err := cleanup.CancelQueued(ctx, r.gat, r.deps.Polls, open, func(id gat.JobID) bool { return !slices.Contains(up, id) }); err != nil {
		return err
	}
	for _, m := range open {
		if err := r.deps.Run.Ledger.Remove(m.Seq, "not in the queue any more"); err != nil {
			return err
		}
	}
	return nil
}

// openJobs returns the ledger's entries for jobs that may be in the site's queue.
func (r *Site) openJobs() (open []record.Made) {
	for _, m := range r.deps.Run.Ledger.Open() {
		if m.Site == r.site.Name && m.Kind == record.KindJob {
			open = append(open, m)
		}
	}
	return open
}
