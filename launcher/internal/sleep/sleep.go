// Package sleep detects that the launcher has slept.
//
// A sleep is a suspension of the machine, or a stop of the process as by SIGSTOP. Go's timers and its monotonic clock
// may stand still during a suspension, but the clock of package pilot/host/system advances during both. A [Detector]
// reads that clock every second in a goroutine that does nothing else. A long gap between two readings is therefore a
// sleep, and a loop that is merely busy or blocked causes none.
//
// That clock stands still in a paused virtual machine, such as WSL 2 on a sleeping host. Only the wall clock jumps
// there, so a Detector reads both and takes the larger gap. A wall clock that is set forward also counts as a sleep.
//
// There is no notification, because a loop's own timer could fire first. A loop instead asks its [Watcher] after it
// has gathered the facts for a decision, and before it acts on them.
//
// The pure cores do not use this package. They also run in hubs, pilots and simulations, get the same clock with every
// input, and measure gaps against the heartbeat period of their job or neighbour.
package sleep

import (
	"context"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

const (
	readInterval = time.Second      // how often a Detector reads the clock by itself
	minSleep     = 10 * time.Second // the shortest gap between two readings that counts as a sleep
)

// A Detector measures how long its process has slept. It is safe for concurrent use.
type Detector struct {
	clock func() mono.Instant

	mu     sync.Mutex
	readAt mono.Instant  // the latest reading of the clock
	wallAt time.Time     // the latest reading of the wall clock
	total  time.Duration // the length of all sleeps so far
}

// NewDetector returns a Detector that works until ctx ends. The clock must advance while the machine is suspended.
func NewDetector(ctx context.Context, clock func() mono.Instant) *Detector {
	d := &Detector{clock: clock, readAt: clock(), wallAt: time.Now().Round(0)}
	go func() {
		for backoff.Sleep(ctx, readInterval) {
			d.read()
		}
	}()
	return d
}

// read reads the clocks, and returns the length of all sleeps so far.
func (d *Detector) read() time.Duration {
	now := d.clock()

	d.mu.Lock()
	defer d.mu.Unlock()
	wall := time.Now().Round(0)
	if gap := max(now.Sub(d.readAt), wall.Sub(d.wallAt)); gap >= minSleep {
		d.total += gap
	}
	d.wallAt = wall
	d.readAt = max(d.readAt, now) // another goroutine may have stored a later reading
	return d.total
}

// Watch returns a Watcher for the sleeps that the Detector has not noticed yet.
func (d *Detector) Watch() *Watcher {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &Watcher{detector: d, reported: d.total}
}

// A Watcher reports each sleep once to one loop. It is not safe for concurrent use.
type Watcher struct {
	detector *Detector
	reported time.Duration
}

// Slept returns how long the process has slept since the previous call, or 0 if it has not. Slept reads the clock
// itself, so it is right even if its caller is the first goroutine that runs after a sleep.
func (w *Watcher) Slept() time.Duration {
	total := w.detector.read()
	slept := total - w.reported
	w.reported = total
	return slept
}
