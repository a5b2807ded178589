package host

import (
	"context"
	"fmt"
	"time"
)

// A Watchdog cancels a context when the hosts of a site have not responded for too long. The context
// remains valid while they respond, however slowly.
type Watchdog struct {
	silence       time.Duration // how long the hosts may be unresponsive
	scriptSilence time.Duration // how long the hosts may be unresponsive while [Host.Script] runs a script
	cancel        context.CancelCauseFunc
	timer         *time.Timer
}

type watchdogKey struct{}

// WithWatchdog returns a context that ends after the given time without an answer. While a script
// of [Host.Script] runs, scriptSilence applies if it is longer.
func WithWatchdog(ctx context.Context, silence, scriptSilence time.Duration) (context.Context, *Watchdog) {
	w := &Watchdog{silence: silence, scriptSilence: scriptSilence}
	ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(silence, func() { w.cancel(fmt.Errorf("no response for %v", silence.Round(time.Second))) })
	return context.WithValue(ctx, watchdogKey{}, w), w
}

// noteScriptProgress notifies the context's watchdog, if any, that a script has started or made progress.
func noteScriptProgress(ctx context.Context) {
	if w, ok := ctx.Value(watchdogKey{}).(*Watchdog); ok {
		w.timer.Reset(max(w.silence, w.scriptSilence))
	}
}

// Answered restarts the timeout. Call it when an operation on a host has finished.
func (w *Watchdog) Answered() { w.timer.Reset(w.silence) }

// Stop ends the context, and reports whether it had already timed out.
func (w *Watchdog) Stop() (timedOut bool) {
	timedOut = !w.timer.Stop()
	w.cancel(nil)
	return timedOut
}
