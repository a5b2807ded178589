package executor

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// PreemptionTime is how long the pilot waits, after a worker has ended, for a signal that explains why. A
// scheduler signals the processes of a job one after another, milliseconds apart. The rest of the time is
// a margin for busy hosts.
const PreemptionTime = 500 * time.Millisecond

// minPreemptionTime is the least that a pilot waits for a signal that its scheduler would normally have announced.
const minPreemptionTime = 50 * time.Millisecond

// expectTime is how long a preemption may follow the signal that announces it.
const expectTime = 3 * time.Second

// A Preemption records a scheduler's decision to take back the batch job in which this pilot runs. The
// scheduler announces it with a signal to every process of the job, including the workers. A program that
// does not handle the signal exits. That is not a failure of the program, and another worker should
// replace it. Only a pilot that a scheduler has started has a Preemption.
type Preemption struct {
	once     sync.Once
	occurred chan struct{} // closed when reason is set
	reason   wire.Reason
	began    time.Time // of the first signal; set together with reason

	announced bool
	expected  atomic.Pointer[announcement] // nil until Expect is called
}

// An announcement is the time during which a preemption is expected.
type announcement struct{ from, until time.Time }

// covers reports whether a preemption at time t is the expected one. The receiver may be nil.
func (a *announcement) covers(t time.Time) bool { return a != nil && !t.After(a.until) }

// NewPreemption returns a Preemption that has not happened yet. If announced is set, the scheduler sends SIGCONT
// before it ends a job; see [Preemption.Expect].
func NewPreemption(announced bool) *Preemption {
	return &Preemption{occurred: make(chan struct{}), announced: announced}
}

// Record records the preemption and its reason. Only the first call has an effect.
func (p *Preemption) Record(reason wire.Reason) {
	p.once.Do(func() {
		p.reason = reason
		p.began = time.Now()
		if a := p.expected.Load(); a.covers(p.began) {
			p.began = a.from
		}
		close(p.occurred)
	})
}

// Expect records that the pilot has received SIGCONT. Slurm sends that signal to all processes of a job before
// it sends SIGTERM to the first of them, so the pilot gets it before any worker is stopped. A repeated
// signal prolongs the announcement.
func (p *Preemption) Expect() {
	now := time.Now()
	a := &announcement{from: now, until: now.Add(expectTime)}
	if earlier := p.expected.Load(); earlier.covers(now) {
		a.from = earlier.from
	}
	p.expected.Store(a)
}

// detectPreemption reports an exit that the scheduler has caused as [wire.ExitDrained], not as a failure
// of the program.
func detectPreemption(_ context.Context, _ workerSettings, l *launch) (func(), error) {
	if preemption := l.x.Preemption; preemption != nil {
		l.onExit(func(o *outcome) { o.Exit = preemption.classify(l.attempt.ctx, o.Exit, o.ended, o.ran) })
	}
	return nil, nil
}

// classify returns e, changed to [wire.ExitDrained] if the preemption caused it. The worker's process
// exited at time ended, after running for ran.
//
// An exit counts as caused by the preemption if it came after the preemption, or less than
// [PreemptionTime] before it. The exit status does not matter, because a program that saves its state on a
// signal exits with 0. classify blocks until that time has passed or ctx ends.
//
// If preemptions are announced, only a warning or a signal that the user sends comes unexpectedly. A program that succeeds
// within a second then waits less, because the wait would be a large part of its run.
func (p *Preemption) classify(ctx context.Context, e wire.Exit, ended time.Time, ran time.Duration) wire.Exit {
	wait := PreemptionTime
	if p.announced && e.OK() {
		wait = min(wait, max(ran/2, minPreemptionTime))
	}
	return p.classifyAfter(ctx, e, ended, wait)
}

// classifyEarly is like classify, for a task that has just exited, and whose last checkpoint must be saved before the
// next task can start. After a success it waits at most ran/50. A mistake costs only the work of a short attempt, because
// classify examines the task again. A task that has resumed gets the full time, because a mistake would delete the
// checkpoint of all its earlier attempts. See TestShortLastAttemptKeepsCheckpoint.
func (p *Preemption) classifyEarly(ctx context.Context, e wire.Exit, ran time.Duration, resumed bool) wire.Exit {
	wait := PreemptionTime
	if e.OK() && !resumed {
		wait = min(wait, ran/50)
	}
	return p.classifyAfter(ctx, e, time.Now(), wait)
}

// classifyAfter is like classify. It waits for the preemption until wait after the exit, and while one is expected.
func (p *Preemption) classifyAfter(ctx context.Context, e wire.Exit, ended time.Time, wait time.Duration) wire.Exit {
	if e.Reason != wire.ExitProgram {
		return e
	}

	p.await(ctx, ended.Add(wait))
	if a := p.expected.Load(); a != nil {
		p.await(ctx, a.until)
	}

	select {
	case <-p.occurred:
	default:
		return e
	}

	// A task is classified only when its bundle closes, which may be seconds after its exit. If a preemption in between
	// counted, the finished task would run again, and without the checkpoint that its success has deleted.
	if p.began.Sub(ended) <= PreemptionTime {
		e.Reason = wire.ExitDrained
		e.Why = p.reason
	}
	return e
}

// await waits for the preemption until the deadline, or until ctx ends.
func (p *Preemption) await(ctx context.Context, deadline time.Time) {
	late := time.NewTimer(time.Until(deadline))
	defer late.Stop()
	select {
	case <-p.occurred:
	case <-late.C:
	case <-ctx.Done():
	}
}
