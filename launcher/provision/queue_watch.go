package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// The timing of queries to the scheduler, and of cancelling batch jobs.
const (
	cancelTimeout    = time.Minute
	cancelRetryDelay = 10 * time.Second // the delay after a failed cancellation
	slowAnswer       = 10 * time.Second // the user is warned if the scheduler has not answered for this long
	firstQueryDelay  = 5 * time.Second  // delay before the first query for a job's state; an idle scheduler has started the job by then
)

// follow counts the pilots of new jobs, and starts to watch the jobs.
func (l *queueLoop) follow(ids []gat.JobID, each int) {
	if len(ids) == 0 {
		return
	}
	d := l.d
	d.status.change(func(c *record.SiteChanged) { c.Submitted += each * len(ids) })
	d.wg.Go(func() { d.watch(d.owner.life, ids) })
}

// watch passes the states that the scheduler reports for jobs to the loop.
func (d *queueDriver) watch(ctx context.Context, ids []gat.JobID) {
	if d.cfg.Poll == 0 && !d.config.Kind.Containers {
		// Delay the first query until the job has probably started, because the second may come only a
		// minute later.
		if !backoff.Sleep(ctx, firstQueryDelay) {
			return
		}
	}
	silent := false
	for st, err := range d.login.Watch(ctx, ids...) {
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			d.call(func(l *queueLoop) { l.queue.UpdateStatus(time.Now(), st) })
		case !silent:
			d.log.Info("the scheduler does not respond", "error", err)
			d.unanswered("the scheduler does not respond, retrying: " + shortText(err))
		}
		silent = err != nil
	}
}

// expectAnswer warns the user if the scheduler is slow. The caller calls the returned function when
// the answer has arrived.
func (d *queueDriver) expectAnswer() (answered func()) {
	timer := time.AfterFunc(slowAnswer, func() {
		d.unanswered(fmt.Sprintf("the scheduler has not responded for %v; still waiting", slowAnswer))
	})
	return func() { timer.Stop() }
}

// unanswered warns the user, once, that the scheduler does not answer.
func (d *queueDriver) unanswered(text string) {
	d.call(func(l *queueLoop) {
		if !l.reportedSilence && !d.ending() {
			d.status.warn(text)
		}
		l.reportedSilence = true
	})
}

// handleFailed handles jobs that produced no pilot. The function symptom returns the error for each job.
func (d *queueDriver) handleFailed(ctx context.Context, ids []gat.JobID, symptom func(gat.JobID) error) {
	output := d.lastOutput(ctx)
	var denied error
	d.call(func(l *queueLoop) {
		for _, id := range ids {
			st := l.queue.Status(id)
			err := d.explain(symptom(id), st, output.Text)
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

// explain adds a job's exit status, the scheduler's reason and the pilot's last output to err.
func (d *queueDriver) explain(err error, st gat.JobStatus, output string) error {
	if st.Exit == host.ExitNoProgram && d.shared == nil && !d.config.Kind.Containers {
		err = fmt.Errorf("%w: the job could not download the pilot from the hub (%s)", err, d.hubText())
	} else if st.Exit > 0 {
		err = fmt.Errorf("%w, with exit status %d", err, st.Exit)
	}
	if st.Reason != "" {
		err = fmt.Errorf("%w (%s)", err, st.Reason)
	}
	if output != "" {
		err = fmt.Errorf("%w: %s", err, output)
	}
	unreachable := st.Exit == host.ExitNoProgram || errors.Is(err, errNotConnected)
	if unreachable && d.traits.NeedsPublicHub && d.cfg.Listen != "" {
		err = hint.Errorf(err, "check that the firewalls of this machine and of its router let the site's nodes connect to %s", d.cfg.Listen)
	}
	return d.sized().Located(err)
}

// cancel cancels jobs that are no longer wanted. It retries until it succeeds or ctx ends.
func (d *queueDriver) cancel(ctx context.Context, ids []gat.JobID) {
	for ctx.Err() == nil {
		cctx, done := context.WithTimeout(ctx, cancelTimeout)
		err := d.login.Cancel(cctx, ids...)
		done()
		if err == nil {
			return
		}
		d.log.Info("cannot cancel jobs", "error", err)
		backoff.Sleep(ctx, cancelRetryDelay)
	}
}
