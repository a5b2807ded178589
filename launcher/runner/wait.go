package runner

import (
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Bounds on the end of a job.
const (
	haltPatience = 4 * time.Second  // for a job that was cancelled at once to end
	stopPatience = 30 * time.Second // for a job that was cancelled gracefully to end
	stayPatience = 5 * time.Second  // after it, for results that are not home to be left where they are
)

// interrupted is the end of a job that the user wanted ended at once.
var interrupted = core.JobEnded{Outcome: job.Interrupted, Exit: record.ExitInterrupted}

// wait waits for the end of the job, by itself or by the user's wish.
func (j *jobRun) wait(ctx context.Context, stop Stopper) (core.JobEnded, error) {
	var patience <-chan time.Time
	late := false
	graceful, asked := stop.Graceful, j.wishes.graceful
	end := func() {
		if patience == nil {
			patience = time.After(stopPatience)
			j.stop(job.Interrupted, true)
			j.sink.Fault.StayNow()
		}
	}
	for {
		select {
		case over := <-j.ended:
			return over, j.demand.Why(over)
		case <-graceful:
			graceful = nil
			end()
		case <-asked:
			asked = nil
			end()
		case <-patience:
			if !late || j.sink.Parking() {
				late = true
				j.sink.Stay()
				patience = time.After(stayPatience)
				continue
			}
			j.stop(job.Interrupted, false)
		case <-stop.Now:
			return interrupted, nil
		case <-j.wishes.now:
			return interrupted, nil
		case <-ctx.Done():
			return interrupted, nil
		}
	}
}

// During runs f with a context that ends with either wish to stop. If f fails then, the error matches
// [context.Canceled].
func (stop Stopper) During(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-stop.Graceful:
		case <-stop.Now:
		case <-ctx.Done():
		}
		cancel()
	}()
	err := f(ctx)
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	return err
}

// interruptible runs f with a context that ends with any wish to stop: there
// are no workers yet that could be stopped gracefully.
func (j *jobRun) interruptible(ctx context.Context, stop Stopper, f func(context.Context) error) error {
	return stop.During(ctx, func(ctx context.Context) error { return Stopper{j.wishes.graceful, j.wishes.now}.During(ctx, f) })
}

var errInterrupted = fmt.Errorf("interrupted: %w", context.Canceled)

// stop ends the job with an outcome.
func (j *jobRun) stop(outcome job.Outcome, graceful bool) {
	j.session.Agent.Do(func(now time.Duration, n *core.Node) { n.Cancel(now, j.jobID, outcome, graceful) })
}

// wishes are what others want over the control socket: channels that are
// closed once.
type wishes struct{ graceful, now chan struct{} }

func newWishes() *wishes { return &wishes{make(chan struct{}), make(chan struct{})} }

// make closes one of the channels. The session's lock is held.
func (w *wishes) make(now bool) {
	wish := w.graceful
	if now {
		wish = w.now
	}
	if !closed(wish) {
		close(wish)
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// cancel has the job end.
func (j *jobRun) cancel(now bool) {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	j.wishes.make(now)
}
