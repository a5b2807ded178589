package provision

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// How long a scheduler may fail during the cleanup, or be unresponsive without a working login. These timeouts are
// separate from those for removing files, so that the scheduler cannot use up that time.
const (
	drainSilence        = 30 * time.Second
	drainSilenceNoShell = time.Minute // longer, because the middleware itself polls the scheduler
)

// minDrain is the time that the cleanup has for cancelling jobs, even after [Provisioner.Hurry].
const minDrain = 10 * time.Second

var errHurried = errors.New("the wait for the scheduler was interrupted")

func (d *queueDriver) finish(ctx context.Context, failed bool) {
	d.cleaner.run(ctx, failed, d.drain)
	if d.cleaner.isUnreachable() { // the pilots are still using their files
		return
	}
	if text := d.nodeFiles.warning(); text != "" {
		d.status.warnWithCode(record.WarnCleanupUnconfirmed, text)
	}
}

// drain ends the site's running and waiting pilots, and waits until the queue holds no job of the session.
// It ignores the deadline of ctx, because some schedulers need minutes. It is a [drainFunc].
func (d *queueDriver) drain(ctx context.Context, release func()) error {
	silence := d.drainSilence()
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	d.wg.Go(func() { d.superviseDrain(ctx, cancel) })

	var waiting []gat.JobID
	deployed := false
	left := make(chan struct{})
	d.call(func(l *queueLoop) {
		waiting = l.queue.Unwanted(time.Now())
		deployed = l.phase != preparing
		l.noPilots = left
	})
	if !deployed && d.earlier == nil {
		return nil
	}
	if d.cleaner.offline && d.head.host != nil {
		err := d.loginBriefly(ctx)
		if err != nil {
			return err
		}
	}
	hubHours := d.countLastHours(ctx)
	d.withdrawOrder(ctx)
	d.nodeFiles.expectExit(d.answeringPilots(ctx))

	cancelled := make(chan error, 1)
	go func() {
		var err error
		if len(waiting) > 0 {
			ctx, watchdog := cleanup.WatchScheduler(ctx, d.login.Site, silence, func() bool { return false })
			defer watchdog.Stop()
			err = d.login.Cancel(ctx, waiting...)
		}
		cancelled <- err
	}()

	// Ask the running pilots to exit, and do not cancel their jobs yet, so that they can remove their own
	// files.
	leaving, stop := timing.WithTimeout(ctx, leaveTimeout)
	defer stop()
	d.retire(leaving)
	select {
	case <-left:
	case <-leaving.Done():
	}

	var hours float64
	var estimated bool
	d.call(func(l *queueLoop) {
		l.estimateSleep()
		hours = max(l.coreHours(time.Now()), hubHours)
		estimated = l.queue.Meter.Estimated() || d.earlier != nil
	})
	d.status.change(func(c *record.SiteChanged) {
		c.Queued = 0
		c.Held = 0
		c.CoreHours = hours
		c.Estimated = estimated
	})

	if err := <-cancelled; err != nil {
		return err
	}
	open := d.ledger.openJobs()
	if len(open) == 0 {
		return nil
	}

	var up, idle []gat.JobID
	d.call(func(l *queueLoop) {
		up = l.queue.Unfinished()
		idle = l.queue.Idle()
	})
	up = slices.DeleteFunc(up, func(id gat.JobID) bool { return slices.Contains(idle, id) })
	if deployed && len(up) == 0 && d.head.shared() == nil { // otherwise a job may still use files on the head node
		release()
	}

	options := cleanup.CancelOptions{Silence: silence, Exiting: func(id gat.JobID) bool { return !slices.Contains(up, id) }}
	if err := cleanup.CancelQueued(ctx, d.login.Site, d.deps.Polls, open, options); err != nil {
		return err
	}
	return d.ledger.removeAll(open, "no longer in the queue")
}

// offlineLoginTimeout limits [queueDriver.loginBriefly].
const offlineLoginTimeout = 5 * time.Second

// loginBriefly checks whether the network has returned. Without it, each step of the drain would wait for its own timeout.
func (d *queueDriver) loginBriefly(ctx context.Context) error {
	ctx, watchdog := host.WithWatchdog(ctx, offlineLoginTimeout, scriptSilence)
	defer watchdog.Stop()
	_, err := d.head.host.Script(ctx, probeScript, nil)
	return err
}

// drainSilence returns how long the scheduler may be unresponsive during the cleanup.
func (d *queueDriver) drainSilence() time.Duration {
	switch {
	case !d.traits.Shell:
		return drainSilenceNoShell
	case isClosed(d.login.Broken()):
		return cleanSilence // the head node is unreachable, so the scheduler's speed does not matter
	}
	return drainSilence
}

// superviseDrain tells the user about a slow scheduler, and calls cancel if the user stops waiting. It
// returns when ctx ends.
func (d *queueDriver) superviseDrain(ctx context.Context, cancel context.CancelCauseFunc) {
	slow := timing.AfterFunc(ctx, cleanup.SlowQueue, func() {
		d.status.note(d.stopWaitingHint(cleanup.SlowQueueText(d.login.Site)))
	})
	defer slow.Stop()

	if !backoff.Sleep(ctx, minDrain) {
		return
	}
	select {
	case <-d.owner.hurried:
		cancel(errHurried)
	case <-ctx.Done():
	}
}
