package shell_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// watched returns a context that ends after three seconds without progress.
func watched(t *testing.T) context.Context {
	const silence = 3 * time.Second
	ctx, cancel := context.WithCancel(t.Context())
	timer := time.AfterFunc(silence, cancel)
	t.Cleanup(func() { timer.Stop() })
	return gat.WithProgress(ctx, func() { timer.Reset(silence) })
}

// A login that waits for its turn makes progress while the server serves the other logins.
func TestHandshakeQueueIsProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var handshakes shell.Handshakes
		var logins sync.WaitGroup
		for range 40 {
			ctx := watched(t)
			logins.Go(func() {
				end, err := handshakes.Begin(ctx, "server:22", nil)
				if err != nil {
					t.Error(err)
					return
				}
				backoff.Sleep(t.Context(), time.Second)
				end(nil)
			})
		}
		logins.Wait()
	})
}
