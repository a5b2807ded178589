package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/staging"
)

// Patience returns how long a pilot waits for a program of its host, or for another node. It is at least a
// minute, because a site may have a shorter node timeout only to replace silent pilots quickly.
func Patience(rec *boot.Record) time.Duration {
	return max(cmp.Or(time.Duration(rec.NodeTimeout), liveness.DefaultTimeout), time.Minute)
}

// ErrNoAnswer is wrapped by the error for a program of the host that has not answered within the pilot's [Patience].
// The work that needs the answer fails, because a guess could select another program or another user's GPU.
var ErrNoAnswer = errors.New("did not answer")

// WithPatience returns the context for a question to the named program. Its cause wraps [ErrNoAnswer].
func WithPatience(ctx context.Context, patience time.Duration, program string) (context.Context, context.CancelFunc) {
	err := fmt.Errorf("%s %w within %v", program, ErrNoAnswer, patience)
	return context.WithTimeoutCause(ctx, patience, hint.Errorf(err, "if it is only slow, wait longer with --set node_timeout=TIME"))
}

// slowAnswer is how long the pilot waits for an answer before it tells the user.
const slowAnswer = 10 * time.Second

// Question is like [WithPatience], and also reports the wait to the user if the answer is slow. The caller must call
// answered.
func (e *Executor) Question(ctx context.Context, wait wire.Limit, program string) (_ context.Context, answered func()) {
	ctx, cancel := WithPatience(ctx, e.Patience, program)
	stop := e.reportIfSlow(wait)
	return ctx, func() {
		stop()
		cancel()
	}
}

// reportIfSlow reports a wait to the user, unless stop is called soon.
func (e *Executor) reportIfSlow(wait wire.Limit) (stop func() bool) {
	reached := wire.LimitReached{Limit: wait, Max: int64(e.Patience / time.Second)}
	return time.AfterFunc(slowAnswer, func() { e.Agent.ReportLimit(reached) }).Stop
}

// errNoReply is wrapped by the error of a request that the job's primary has not answered.
var errNoReply = errors.New("no reply from the launcher")

// isLostConnection reports whether err only means that another node cannot be reached. Such an error says nothing
// about this host.
func isLostConnection(err error) bool {
	return errors.Is(err, errNoReply) || errors.Is(err, staging.ErrStalled)
}
