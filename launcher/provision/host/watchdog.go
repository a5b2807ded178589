package host

import (
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// A Watchdog cancels a context when the hosts of a site have not responded for too long. The context
// remains valid while they respond, however slowly.
type Watchdog struct {
	silence time.Duration // how long the hosts may be unresponsive
	cancel  context.CancelCauseFunc
	timer   *time.Timer
}

// WithWatchdog returns a context that ends after the given time without an answer. After a sign of progress, such as
// the start of a script of [Host.Script], scriptSilence applies if it is longer; see [gat.WithProgress].
func WithWatchdog(ctx context.Context, silence, scriptSilence time.Duration) (context.Context, *Watchdog) {
	w := &Watchdog{silence: silence}
	ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(silence, func() { w.cancel(fmt.Errorf("no response for %v", silence.Round(time.Second))) })
	return gat.WithProgress(ctx, func() { w.timer.Reset(max(silence, scriptSilence)) }), w
}

// Answered restarts the timeout. Call it when an operation on a host has finished.
func (w *Watchdog) Answered() { w.timer.Reset(w.silence) }

// Stop ends the context, and reports whether it had already timed out.
func (w *Watchdog) Stop() (timedOut bool) {
	timedOut = !w.timer.Stop()
	w.cancel(nil)
	return timedOut
}
