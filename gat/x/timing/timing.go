// Package timing starts timers on the clock that a context carries.
//
// The functions behave like those of the same name in packages time and context, and normally just call them. A test
// that runs several processes in one can give each its own [Clock], and stop the timers of one process while the
// others run. That is how package launcher/internal/world puts a laptop to sleep.
//
// Except for a timeout, a timer takes only the clock from its context. It still fires after the context has ended.
package timing

import (
	"context"
	"time"
)

// A Clock starts timers. Its methods are safe for concurrent use.
type Clock interface {
	After(d time.Duration) <-chan time.Time
	AfterFunc(d time.Duration, f func()) Timer
	NewTicker(d time.Duration) Ticker
	WithTimeoutCause(ctx context.Context, d time.Duration, cause error) (context.Context, context.CancelFunc)
}

// A Timer is like a [time.Timer] from [time.AfterFunc].
type Timer interface {
	Stop() bool
	Reset(d time.Duration) bool
}

// A Ticker is like a [time.Ticker].
type Ticker struct {
	C    <-chan time.Time
	Stop func()
}

// Real is the clock of the Go runtime.
type Real struct{}

// After implements [Clock].
func (Real) After(d time.Duration) <-chan time.Time { return time.After(d) }

// AfterFunc implements [Clock].
func (Real) AfterFunc(d time.Duration, f func()) Timer { return time.AfterFunc(d, f) }

// NewTicker implements [Clock].
func (Real) NewTicker(d time.Duration) Ticker {
	t := time.NewTicker(d)
	return Ticker{C: t.C, Stop: t.Stop}
}

// WithTimeoutCause implements [Clock].
func (Real) WithTimeoutCause(ctx context.Context, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, d, cause)
}

type clockKey struct{}

// WithClock returns a context that carries c. Nil means [Real].
func WithClock(ctx context.Context, c Clock) context.Context {
	return context.WithValue(ctx, clockKey{}, c)
}

// Background returns a context that carries c and never ends. Nil means [Real].
func Background(c Clock) context.Context { return WithClock(context.Background(), c) }

// ClockOf returns the clock that ctx carries, or [Real] if it has none.
func ClockOf(ctx context.Context) Clock {
	if c, ok := ctx.Value(clockKey{}).(Clock); ok {
		return c
	}
	return Real{}
}

// After is like [time.After].
func After(ctx context.Context, d time.Duration) <-chan time.Time { return ClockOf(ctx).After(d) }

// AfterFunc is like [time.AfterFunc].
func AfterFunc(ctx context.Context, d time.Duration, f func()) Timer {
	return ClockOf(ctx).AfterFunc(d, f)
}

// NewTicker is like [time.NewTicker].
func NewTicker(ctx context.Context, d time.Duration) Ticker { return ClockOf(ctx).NewTicker(d) }

// WithTimeout is like [context.WithTimeout].
func WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return WithTimeoutCause(ctx, d, nil)
}

// WithTimeoutCause is like [context.WithTimeoutCause].
func WithTimeoutCause(ctx context.Context, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	return ClockOf(ctx).WithTimeoutCause(ctx, d, cause)
}
