package sweep

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// tickInterval is the interval between the periodic calls of a queue.
const tickInterval = time.Second

// A queue passes the primary's events to a goroutine that may wait for the disk. It is safe for concurrent use.
type queue struct {
	wake    chan struct{} // signals that waiting is not empty; capacity 1
	calls   chan func()   // see [queue.do]
	over    chan struct{}
	running sync.WaitGroup

	mu       sync.Mutex
	waiting  []core.Event
	applying []core.Event // the events that the goroutine has taken from waiting
}

// newQueue starts a goroutine that calls apply with each batch of events, and tick periodically. The caller must finally
// call close. The queue takes only its clock from ctx.
func newQueue(ctx context.Context, apply func([]core.Event), tick func()) *queue {
	q := &queue{wake: make(chan struct{}, 1), calls: make(chan func()), over: make(chan struct{})}
	q.running.Go(func() { q.run(ctx, apply, tick) })
	return q
}

// add queues an event. It does not block.
func (q *queue) add(e core.Event) {
	q.mu.Lock()
	q.waiting = append(q.waiting, e)
	q.mu.Unlock()

	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *queue) run(ctx context.Context, apply func([]core.Event), tick func()) {
	ticker := timing.NewTicker(ctx, tickInterval)
	defer ticker.Stop()
	var pace commitPace
	var resume <-chan time.Time // not nil during a pause

	for over := false; !over; {
		wake := q.wake
		if resume != nil {
			wake = nil
		}

		var call func()
		select {
		case <-wake:
		case <-resume:
			resume = nil
		case call = <-q.calls:
		case <-ticker.C:
			tick()
		case <-q.over:
			over = true
		}

		q.mu.Lock()
		batch := q.waiting
		q.waiting = nil
		q.applying = batch
		q.mu.Unlock()

		if len(batch) > 0 {
			if pause := pace.next(time.Now()); pause > 0 {
				resume = timing.After(ctx, pause)
			}
			apply(batch)
		}

		q.mu.Lock()
		q.applying = nil
		q.mu.Unlock()
		if call != nil {
			call()
		}
	}
}

// flush waits until the queued events are applied, or ctx ends.
func (q *queue) flush(ctx context.Context) { q.do(ctx, func() {}) }

// do calls f on the queue's goroutine after the queued events are applied, and waits for it. It does not call f if ctx ends
// or the queue is closed first.
func (q *queue) do(ctx context.Context, f func()) {
	done := make(chan struct{})
	call := func() {
		f()
		close(done)
	}

	select {
	case q.calls <- call:
		<-done
	case <-q.over:
	case <-ctx.Done():
	}
}

// close applies the remaining events, and ends the goroutine.
func (q *queue) close() {
	close(q.over)
	q.running.Wait()
}

// unrecorded returns the pilot of each attempt whose results have arrived, but whose event has not been applied.
func (q *queue) unrecorded() map[taskAttempt]wire.NodeID {
	q.mu.Lock()
	events := slices.Concat(q.applying, q.waiting)
	q.mu.Unlock()

	pilots := make(map[taskAttempt]wire.NodeID)
	for _, e := range events {
		done, ok := e.(core.TasksDone)
		if !ok {
			continue
		}

		pilot := done.Bundle.Of
		if pilot.IsZero() {
			pilot = done.Peer.ID
		}
		for _, t := range done.Bundle.Ended {
			pilots[taskAttempt{t.Index, t.Attempt}] = pilot
		}
	}
	return pilots
}

// A commit syncs the disk, which costs much more than a task's result. While bundles keep arriving, the commits are
// therefore commitInterval apart. A burst of commits is not delayed, so that a short sweep ends no later.
const (
	commitInterval = 100 * time.Millisecond
	commitBurst    = 40
)

// A commitPace limits the rate of commits. The zero value allows a whole burst.
type commitPace struct {
	rested time.Time // when a whole burst is allowed again
}

// next counts a commit that begins now, and returns the time until the next one is allowed.
func (p *commitPace) next(now time.Time) time.Duration {
	debt := min(max(p.rested.Sub(now), 0)+commitInterval, (commitBurst+1)*commitInterval)
	p.rested = now.Add(debt)
	return debt - commitBurst*commitInterval
}
