package hub

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// The launcher's first requests arrive before the hub has restored the state of an earlier hub.
func TestRequestsWaitForStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New(t.Context(), Config{
			Agent:       agent.New(system.Real{}, nil, nil),
			Boot:        new(boot.Record),
			Dir:         &sessiondir.Dir{Path: t.TempDir()},
			Log:         slog.New(slog.DiscardHandler),
			Checkpoints: replica.New(t.TempDir()),
		})

		replies := make(chan *wire.Listening, 1)
		go func() { replies <- h.serveListen(t.Context(), transport.Peer{}, new(wire.Listen)) }()
		go h.serveOrder(t.Context(), transport.Peer{}, new(wire.GrowOrder))
		synctest.Wait()

		if len(replies) > 0 {
			t.Error("a request to listen was served before Start")
		}
		if !h.grower.mu.TryLock() {
			t.Fatal("an order holds the lock that Start needs")
		}
		h.grower.mu.Unlock()

		h.Start(new(ca.Identity), nil)
		if <-replies == nil {
			t.Error("the request to listen got no reply after Start")
		}
	})
}
