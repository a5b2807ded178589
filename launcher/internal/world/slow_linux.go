package world

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
)

// Slowness makes a site slow in ways that a plain batch job tolerates.
type Slowness struct {
	Login     time.Duration // before each command over SSH, as with a slow .bashrc
	Scheduler time.Duration // before the answer to each scheduler command
	Prolog    time.Duration // from the start of a batch job until the start of its script
}

// SlowDown sets the delays of the site's next commands and batch jobs.
func (s *Site) SlowDown(d Slowness) {
	s.w.logFault("%s has the delays %+v", s.Name, d)
	s.w.update(func() { s.slowness = d })
}

func (s *Site) currentSlowness() (d Slowness) {
	s.w.locked(func() { d = s.slowness })
	return d
}

// beginCommand is like [login.begin] for an operation that starts the user's shell.
func (l *login) beginCommand(ctx context.Context, op gat.Op) error {
	return l.beginAfter(ctx, op, l.machine.site.currentSlowness().Login)
}

// beginQuery is like [login.begin] for a command of the scheduler.
func (l queueLogin) beginQuery(ctx context.Context, op gat.Op) error {
	d := l.machine.site.currentSlowness()
	return l.beginAfter(ctx, op, d.Login+d.Scheduler)
}

func (l *login) beginAfter(ctx context.Context, op gat.Op, delay time.Duration) error {
	l.client.checkAwake("sends a request (%s) to %s", op, l.machine.Name)
	if delay > 0 && l.begin(ctx, op) == nil {
		gat.NoteProgress(ctx) // an SSH server opens the session before it starts the shell
		backoff.Sleep(ctx, delay)
	}
	return l.begin(ctx, op)
}

// runProlog lists a job as running for the duration of the prolog. It reports false if the job was ended meanwhile.
func (q *queue) runProlog(j *batchJob) bool {
	w := q.site.w
	prolog := q.site.currentSlowness().Prolog
	if prolog == 0 {
		return true
	}

	w.update(func() { j.status.State = gat.Running })
	ended := w.awaitFor(context.Background(), prolog, func() bool { return j.ending.State.Final() })
	if ended {
		w.update(func() { j.status.State = j.ending.State })
	}
	return !ended
}

// Submitted returns the number of batch jobs that were ever submitted to a cluster.
func (s *Site) Submitted() (n int) {
	s.w.locked(func() { n = len(s.queue.jobs) })
	return n
}

// Receipt returns the receipt of the newest run.
func (l *Launch) Receipt() receipt.Receipt {
	r, err := receipt.Read(l.w.state(), l.Wait().Run)
	check(err)
	return r
}

// LeavesNothing requires that the receipt lists every site as clean, without any reservation.
func (l *Launch) LeavesNothing() {
	for _, s := range l.Receipt().Sites {
		isClean := s.Check == receipt.Clean && len(s.Unchecked)+len(s.Unconfirmed) == 0
		l.w.Require(isClean, "the receipt lists %s as %s, except for %q %q", s.Site, s.Check, s.Unchecked, s.Unconfirmed)
	}
}
