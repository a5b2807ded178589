package host

import (
	"context"
	"fmt"
	"time"
)

// A Patience bounds a look at a site: its context lasts as long as hosts there answer, however
// busy they are, and ends when nothing was heard of them for a while.
type Patience struct {
	silence time.Duration // borne before an answer
	work    time.Duration // borne of a script of ours that has begun
	cancel  context.CancelCauseFunc
	timer   *time.Timer
}

type patienceKey struct{}

// WithPatience returns a context that ends when nothing was heard for silence, or for work
// while a script of ours runs.
func WithPatience(ctx context.Context, silence, work time.Duration) (context.Context, *Patience) {
	p := &Patience{silence: silence, work: work}
	ctx, p.cancel = context.WithCancelCause(ctx)
	p.timer = time.AfterFunc(silence, func() { p.cancel(fmt.Errorf("nothing was heard of it for %v", silence.Round(time.Second))) })
	return context.WithValue(ctx, patienceKey{}, p), p
}

// begun notes that a script of ours has begun at a host, or gets on there.
func begun(ctx context.Context) {
	if p, ok := ctx.Value(patienceKey{}).(*Patience); ok {
		p.timer.Reset(max(p.silence, p.work))
	}
}

// Answered notes that a host is done.
func (p *Patience) Answered() { p.timer.Reset(p.silence) }

// End gives up what the context holds, and reports whether it had ended by itself.
func (p *Patience) End() (ended bool) {
	ended = !p.timer.Stop()
	p.cancel(nil)
	return ended
}
