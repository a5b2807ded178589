package tool

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
)

// ErrTimeout is wrapped by the error for a tool that has not finished in time. It is no answer: the caller must not
// continue as if the tool had failed, or had printed nothing.
var ErrTimeout = errors.New("timed out")

const (
	questionTimeout = liveness.DefaultTimeout
	slowAnswer      = 10 * time.Second // when the user is told of the wait
)

// A Watch follows the questions of one search; see [Command.IsQuestion]. The code that asks may then treat every
// error alike, because the owner of the search checks [Watch.Err] at its end. After one timeout, further
// questions fail at once. A Watch is safe for concurrent use.
type Watch struct {
	// Waiting receives a message for the user if an answer is slow. It may be nil.
	Waiting func(string)
	// Timeout limits the wait for one answer. 0 means ten minutes.
	Timeout time.Duration

	err atomic.Pointer[error]
}

// Err returns the error of the first question that has timed out, or nil.
func (w *Watch) Err() error {
	if err := w.err.Load(); err != nil {
		return *err
	}
	return nil
}

// ask calls run to put a question to the named tool.
func (w *Watch) ask(name string, run func(timeout time.Duration) (Output, error)) (Output, error) {
	if err := w.Err(); err != nil {
		return Output{}, err
	}

	timeout := cmp.Or(w.Timeout, questionTimeout)
	if w.Waiting != nil {
		text := fmt.Sprintf("waiting for %s, for at most %.0f minutes", name, timeout.Minutes())
		defer time.AfterFunc(min(slowAnswer, timeout/2), func() { w.Waiting(text) }).Stop()
	}

	out, err := run(timeout)
	if errors.Is(err, ErrTimeout) {
		w.err.CompareAndSwap(nil, &err)
	}
	return out, err
}
