package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// handleFailed handles jobs that produced no pilot. The function symptom returns the error for each job.
func (d *queueDriver) handleFailed(ctx context.Context, ids []gat.JobID, symptom func(gat.JobID) error) {
	if d.head.startsFromShared() || d.head.usesTokenFile() {
		// If the shared directory is gone, this excuses the jobs, so that they do not count as failures.
		if err := d.head.restore(ctx); err != nil {
			d.log.Info("cannot restore the shared directory", "error", err)
		}
	}

	output := d.head.lastOutput(ctx)
	var denied error
	d.call(func(l *queueLoop) {
		for _, id := range ids {
			st := l.queue.Status(id)
			err := d.head.explain(symptom(id), st, output.Text)
			d.log.Info("a job produced no pilot", "error", err)
			denied = cmp.Or(denied, host.Denied(d.Name(), "the node of job "+string(id), output.Reason, st.Exit))
			if denied != nil && l.queue.Counts().Up == 0 {
				l.queue.GiveUp(denied) // this error is more useful than a count of failed jobs
			}
			l.queue.Fail(time.Now(), id, err)
		}
	})

	if denied != nil {
		d.handleDenied(denied)
	}
}

// handleSlow handles running jobs whose pilots have not joined yet. If no pilot has ever reached the hub, it checks
// for a firewall.
func (d *queueDriver) handleSlow(ctx context.Context, ids []gat.JobID, reached bool) {
	d.noteSlowJoin()
	if !reached && !d.traits.NeedsPublicHub && d.tryingInside.CompareAndSwap(false, true) {
		defer d.tryingInside.Store(false)
		d.tryInside(ctx, ids)
	}
}

var errNotConnected = errors.New("did not connect to the hub")

// handleLate handles running jobs whose pilots have not joined in time.
func (d *queueDriver) handleLate(ctx context.Context, ids []gat.JobID) {
	d.handleFailed(ctx, ids, func(id gat.JobID) error {
		return fmt.Errorf("job %s is running, but its pilot %w (%s) within %v", id, errNotConnected, d.head.hubText(), joinTimeout(d.config))
	})
}

// insideGrace is how long a pilot has to reach the hub after its node is known to be ready.
const insideGrace = 20 * time.Second

// tryInside finds out whether a firewall keeps the pilot of the first job from the hub. If so, the launcher from then on
// connects to pilots by running commands inside their jobs.
//
// The job's node is ready when the pilot or its start script runs there, so the prolog is over, and no setup commands
// run. That may have become true only just now, so the pilot gets insideGrace from then on.
func (d *queueDriver) tryInside(ctx context.Context, ids []gat.JobID) {
	script := fmt.Sprintf(`cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\0' ' ' | grep -q ' agen[t] %s ' && ! %s`, d.cfg.Session, loginenv.SetupRuns)
	isReady := func() bool {
		ctx, cancel := d.login.WithTimeout(ctx)
		defer cancel()
		err := d.link.run(ctx, ids[0], 0, gat.Command{Argv: []string{"/bin/sh", "-c", script}}, nil)
		if err != nil {
			d.log.Info("the node of a job is not ready, or cannot run commands inside the job", "error", err)
		}
		return err == nil
	}
	if !isReady() || !backoff.Sleep(ctx, insideGrace) {
		return
	}

	reached := false
	d.call(func(l *queueLoop) { reached = l.route == routeNetwork })
	if !reached && isReady() { // the setup commands may have begun meanwhile
		d.call((*queueLoop).switchToInside)
	}
}

// connectInside maintains a connection through the scheduler to the pilot on a node of a job. If it never connects, it
// reports the job as failed.
func (d *queueDriver) connectInside(ctx context.Context, id gat.JobID, node int) {
	ended := func() (ended bool) {
		d.call(func(l *queueLoop) { ended = l.queue.Status(id).State.Final() || l.queue.Dropped(id) })
		return ended
	}
	err := d.link.maintain(ctx, id, node, ended)
	if err == nil {
		return
	}

	if d.link.isGone(err) {
		// Do not wait for the next poll, so that the error can say how the job ended.
		if all, err := d.login.Status(ctx, id); err == nil {
			d.call(func(l *queueLoop) { l.queue.UpdateStatus(time.Now(), all[0]) })
		}
	}
	d.handleFailed(ctx, []gat.JobID{id}, func(id gat.JobID) error {
		return fmt.Errorf("cannot reach the pilot of job %s through the scheduler: %w", id, err)
	})
}
