package transport

import (
	"context"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// A taskGroup is the lifetime of an endpoint, and owns the goroutines that must end with it. It is safe for
// concurrent use.
type taskGroup struct {
	ctx    context.Context // ends with stop
	cancel context.CancelFunc

	mu sync.Mutex // orders spawn and stop, so that no goroutine starts during wait
	wg sync.WaitGroup
}

// newTaskGroup returns a group whose context carries the given clock, which may be nil.
func newTaskGroup(timers timing.Clock) *taskGroup {
	ctx, cancel := context.WithCancel(timing.Background(timers))
	return &taskGroup{ctx: ctx, cancel: cancel}
}

// spawn runs f in a goroutine of the group. It returns false without running f if the group has stopped. The
// caller may hold any lock.
func (g *taskGroup) spawn(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.ctx.Err() != nil {
		return false
	}
	g.wg.Go(f)
	return true
}

// await blocks until c is closed or the group has stopped.
func (g *taskGroup) await(c <-chan struct{}) {
	select {
	case <-c:
	case <-g.ctx.Done():
	}
}

// stop ends the group's context.
func (g *taskGroup) stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel()
}

// wait waits for the goroutines. It must follow stop.
func (g *taskGroup) wait() { g.wg.Wait() }
