//go:build !linux

package snapshot

import (
	"context"
	"io/fs"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// A notifier gets no events on this system, and only polls.
type notifier struct{ history }

func (n *notifier) open()           {}
func (n *notifier) add(_, _ string) {}
func (n *notifier) drain()          {}
func (n *notifier) close()          {}

func (n *notifier) wait(ctx context.Context, timeout time.Duration) {
	backoff.Sleep(ctx, min(timeout, pollEvery))
}

// BeingWritten returns a function that treats a file as open if it was modified in the last two seconds.
// This system gives no better information.
func BeingWritten(string, []string, []int) func(fs.FileInfo) bool {
	return func(info fs.FileInfo) bool { return time.Since(info.ModTime()).Abs() < 2*time.Second }
}
