package provision

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Bounds on following jobs.
const (
	cancelTimeout = time.Minute
	cancelAgain   = 10 * time.Second // after it failed
	slowAnswer    = 10 * time.Second // without an answer, until the user is told
	firstLook     = 5 * time.Second  // from a submission to the first question about it: a free queue has started it by then
)

// follow counts new jobs of so many pilots each, and starts to watch them.
func (l *queueLoop) follow(ids []gat.JobID, each int) {
	if len(ids) == 0 {
		return
	}
	b, r := l.b, l.r
	r.change(func(c *record.SiteChanged) { c.Submitted += each * len(ids) })
	r.wg.Go(func() { b.watch(r.p.life, ids) })
}

// watch passes the states that the scheduler reports for jobs to the loop.
func (b *queueSite) watch(ctx context.Context, ids []gat.JobID) {
	if b.r.cfg.Poll == 0 {
		// The next question may be a minute later.
		if !backoff.Sleep(ctx, firstLook) {
			return
		}
	}
	silent := false
	for st, err := range b.r.gat.Watch(ctx, ids...) {
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			b.call(func(l *queueLoop) { l.queue.Told(time.Now(), st) })
		case !silent:
			b.r.deps.Log.Info("the queue does not answer", "site", b.r.site.Name, "error", err)
			b.unanswered("the scheduler does not answer, and is asked again: " + format.Shortened(format.OneLine(err), maxReason))
		}
		silent = err != nil
	}
}

// expectAnswer tells the user when the scheduler takes long for an answer. The function that it
// returns is to be called when the answer is there.
func (b *queueSite) expectAnswer() (answered func()) {
	timer := time.AfterFunc(slowAnswer, func() {
		b.unanswered(fmt.Sprintf("the scheduler has not answered for %v; waiting for it", slowAnswer))
	})
	return func() { timer.Stop() }
}

// unanswered tells the user, once, that the scheduler does not answer.
func (b *queueSite) unanswered(text string) {
	b.call(func(l *queueLoop) {
		if !l.toldSilence && !l.r.ending() {
			l.r.warn(text)
		}
		l.toldSilence = true
	})
}

// failed handles jobs that brought no pilot. Symptom describes what was seen of each.
func (b *queueSite) failed(ctx context.Context, ids []gat.JobID, symptom func(gat.JobID) error) {
	output := b.lastOutput(ctx)
	var denied error
	b.call(func(l *queueLoop) {
		for _, id := range ids {
			st := l.queue.Status(id)
			err := b.explain(symptom(id), st, output.Text)
			l.r.deps.Log.Info("no pilot", "site", l.r.site.Name, "error", err)
			denied = cmp.Or(denied, host.Denied(l.r.site.Name, "the node of job "+string(id), output.Reason, st.Exit))
			if denied != nil && l.queue.Counts().Up == 0 {
				l.queue.GiveUp(denied) // it explains more than a count of failed jobs
			}
			l.queue.Fail(time.Now(), id, err)
		}
	})
	if denied != nil {
		b.denied(denied)
	}
}

// explain adds a job's exit status, the scheduler's reason and the pilot's last output to err.
func (b *queueSite) explain(err error, st gat.JobStatus, output string) error {
	if st.Exit == host.ExitNoProgram && b.shared == nil {
		err = fmt.Errorf("%w: it could not fetch the pilot from the hub (%s)", err, b.hubText())
	} else if st.Exit > 0 {
		err = fmt.Errorf("%w, with exit status %d", err, st.Exit)
	}
	if st.Reason != "" {
		err = fmt.Errorf("%w (%s)", err, st.Reason)
	}
	if output != "" {
		err = fmt.Errorf("%w: %s", err, output)
	}
	return b.r.request.Located(err)
}

// cancel ends jobs that are not wanted any more. It tries until it succeeds or ctx ends.
func (b *queueSite) cancel(ctx context.Context, ids []gat.JobID) {
	for ctx.Err() == nil {
		cctx, done := context.WithTimeout(ctx, cancelTimeout)
		err := b.r.gat.Cancel(cctx, ids...)
		done()
		if err == nil {
			return
		}
		b.r.deps.Log.Info("not cancelled", "site", b.r.site.Name, "error", err)
		backoff.Sleep(ctx, cancelAgain)
	}
}
