//go:build !linux

package snapshot

import (
	"context"
	"io/fs"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
)

// notifier knows of no events on this system.
type notifier struct{ history }

func (n *notifier) open()           {}
func (n *notifier) add(_, _ string) {}
func (n *notifier) drain()          {}
func (n *notifier) close()          {}

func (n *notifier) wait(ctx context.Context, most time.Duration) {
	backoff.Sleep(ctx, min(most, pollEvery))
}

// beingWritten takes a file for open that was written a moment ago: this system does not tell more.
func beingWritten(string, []int) func(fs.FileInfo) bool {
	return func(info fs.FileInfo) bool { return time.Since(info.ModTime()).Abs() < 2*time.Second }
}
