package executor

import (
	"context"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// PreemptionTime is how long the pilot waits, after a worker has ended, for a signal that
// explains why. A scheduler signals the processes of a job one after the other, milliseconds
// apart; the rest is for busy hosts.
const PreemptionTime = 500 * time.Millisecond

// A Preemption is a scheduler's decision to take back the job that this pilot runs in. The
// scheduler tells it by a signal to every process of the job, workers included. A program
// that does not expect the signal ends, which is not its own failure: another worker is to
// take its place. A pilot that no scheduler has started has none.
type Preemption struct {
	once   sync.Once
	given  chan struct{} // closed when reason is set
	reason wire.Reason
}

// NewPreemption returns one that has not happened.
func NewPreemption() *Preemption { return &Preemption{given: make(chan struct{})} }

// Give records the preemption and its reason; the first one counts.
func (n *Preemption) Give(reason wire.Reason) {
	n.once.Do(func() {
		n.reason = reason
		close(n.given)
	})
}

// detectPreemption reports an exit that the scheduler has caused as a drain, not as a failure of the program.
func detectPreemption(_ context.Context, l *launch) (func(), error) {
	if preemption := l.x.Preemption; preemption != nil {
		l.onExit(func(o *outcome) { o.Exit = preemption.explain(l.attempt.ctx, o.Exit, o.ended, o.ran) })
	}
	return nil, nil
}

// explain returns the exit of a worker whose process ended at a time, after it had run for
// another. An end that came less than [PreemptionTime] before the preemption, or after it, counts
// as the pilot's leaving, whatever its status: a program that saves its state when it is told
// to stop ends with 0. To find out, explain waits until that time is over or ctx ends; after a
// success no longer than a fiftieth of the time that the worker ran.
func (n *Preemption) explain(ctx context.Context, e wire.Exit, ended time.Time, ran time.Duration) wire.Exit {
	if e.Reason != wire.ExitProgram {
		return e
	}
	wait := PreemptionTime
	if e.OK() {
		wait = min(wait, ran/50)
	}
	late := time.NewTimer(wait - time.Since(ended))
	defer late.Stop()
	select {
	case <-n.given:
	case <-late.C:
	case <-ctx.Done():
	}
	select {
	case <-n.given:
		e.Reason, e.Why = wire.ExitDrained, n.reason
	default:
	}
	return e
}
