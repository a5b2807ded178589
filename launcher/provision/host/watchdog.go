package host

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// A Watchdog cancels a context when the hosts of a site have not responded for too long. The context
// remains valid while they respond, however slowly.
type Watchdog struct {
	silence time.Duration // how long the hosts may be unresponsive
	cancel  context.CancelCauseFunc

	mu        sync.Mutex
	timer     timing.Timer
	heardAt   time.Time
	limit     time.Duration // see [Watchdog.Extend]
	connected func() bool
	timedOut  bool
}

// WithWatchdog returns a context that ends after the given time without an answer. After a sign of progress, such as
// the start of a script of [Host.Script], scriptSilence applies if it is longer; see [gat.WithProgress].
func WithWatchdog(ctx context.Context, silence, scriptSilence time.Duration) (context.Context, *Watchdog) {
	w := &Watchdog{silence: silence, heardAt: time.Now()}
	ctx, w.cancel = context.WithCancelCause(ctx)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = timing.AfterFunc(ctx, silence, w.expire)
	return gat.WithProgress(ctx, func() { w.restart(max(silence, scriptSilence)) }), w
}

// Extend allows a silence of up to limit while connected reports true. A host whose login still works is only slow,
// because the login's keepalive messages detect a dead connection.
func (w *Watchdog) Extend(limit time.Duration, connected func() bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limit = limit
	w.connected = connected
}

func (w *Watchdog) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	silent := time.Since(w.heardAt)
	if silent < w.limit && w.connected() {
		w.timer.Reset(time.Second)
		return
	}

	w.timedOut = true
	w.cancel(fmt.Errorf("no response for %v", silent.Round(time.Second)))
}

func (w *Watchdog) restart(timeout time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.heardAt = time.Now()
	w.timer.Reset(timeout)
}

// Answered restarts the timeout. Call it when an operation on a host has finished.
func (w *Watchdog) Answered() { w.restart(w.silence) }

// Stop ends the context, and reports whether it had already timed out.
func (w *Watchdog) Stop() (timedOut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.limit = 0
	w.cancel(nil)
	return w.timedOut
}
