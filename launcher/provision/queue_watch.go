package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// follow counts the pilots of new jobs, and starts to watch the jobs.
func (l *queueLoop) follow(ids []gat.JobID, each int) {
	if len(ids) == 0 {
		return
	}
	d := l.d
	d.status.change(func(c *record.SiteChanged) { c.Submitted += each * len(ids) })
	d.wg.Go(func() {
		d.scheduler.watch(d.owner.life, ids, func(st gat.JobStatus) {
			d.call(func(l *queueLoop) { l.queue.UpdateStatus(time.Now(), st) })
		})
	})
}

// handleFailed handles jobs that produced no pilot. The function symptom returns the error for each job.
func (d *queueDriver) handleFailed(ctx context.Context, ids []gat.JobID, symptom func(gat.JobID) error) {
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

// handleSlow handles running jobs whose pilots have not joined yet, possibly because of their setup commands.
func (d *queueDriver) handleSlow(ctx context.Context, ids []gat.JobID, reached bool) {
	if reached || !d.tryInside(ctx, ids, "! "+loginenv.SetupRuns) {
		d.noteSlowSetup()
	}
}

var errNotConnected = errors.New("did not connect to the hub")

// handleLate handles running jobs whose pilots have not joined in time.
func (d *queueDriver) handleLate(ctx context.Context, ids []gat.JobID, reached bool) {
	if reached || !d.tryInside(ctx, ids, "exit 0") {
		d.handleFailed(ctx, ids, func(id gat.JobID) error {
			return fmt.Errorf("job %s is running, but its pilot %w (%s) within %v", id, errNotConnected, d.head.hubText(), joinTimeout+setupTimeout(d.config))
		})
	}
}

// tryInside handles the case that no pilot has ever reached the hub, which suggests a firewall. It runs
// script inside the first of the batch jobs. If that succeeds, the launcher from then on connects to
// pilots by running commands inside their jobs.
func (d *queueDriver) tryInside(ctx context.Context, ids []gat.JobID, script string) (switched bool) {
	if d.traits.NeedsPublicHub {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	if err := d.link.run(ctx, ids[0], 0, gat.Command{Argv: []string{"/bin/sh", "-c", script}}, nil); err != nil {
		d.log.Info("cannot run commands inside a job", "error", err)
		return false
	}

	d.call(func(l *queueLoop) {
		switched = !l.reached
		if switched {
			l.switchToInside(ids)
		}
	})
	return switched
}

// switchToInside makes the launcher connect to pilots by running commands inside their batch jobs. Jobs
// that are already running cannot be reached that way, so they are cancelled and do not count as failures.
func (l *queueLoop) switchToInside(running []gat.JobID) {
	if !l.inside {
		l.d.status.warnWithCode(record.WarnHubUnreachable, "the compute nodes cannot reach the head node, so pilots are resubmitted and reached through the scheduler; "+noHubWarning)
	}
	l.inside = true
	l.queue.Drop(running)
	l.queue.SetJoin(insideConnectDelay)
	l.unwanted = append(l.unwanted, running...)
}

// connectInside maintains a connection through the scheduler to the pilot on a node of a job. If it never connects, it
// reports the job as failed.
func (d *queueDriver) connectInside(ctx context.Context, id gat.JobID, node int) {
	err := d.link.maintain(ctx, id, node)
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
