package transport_test

import (
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Streams through a hub leak no goroutines, however they end. Closed endpoints leave no goroutines at all.
func TestNoGoroutineLeaks(t *testing.T) {
	count := func() int {
		buf := make([]byte, 4<<20)
		all := string(buf[:runtime.Stack(buf, true)])
		// Do not count the package's internal tests that are waiting to run in parallel.
		return strings.Count(all, "overlay/transport.") - strings.Count(all, "overlay/transport.Test")
	}
	until := func(what string, limit int) {
		t.Helper()
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		deadline := time.After(testTimeout)
		for count() > limit {
			select {
			case <-tick.C:
			case <-deadline:
				buf := make([]byte, 1<<20)
				t.Fatalf("%s: %d stack frames in package transport, want at most %d:\n%s", what, count(), limit, buf[:runtime.Stack(buf, true)])
			}
		}
	}
	until("before the test", 0)
	t.Run("", func(t *testing.T) {
		w := newNetwork(t, transport.Config{}, transport.Config{}, nil)
		p := w.pilot(t, transport.Config{Handlers: handle(wire.StreamFetch, echo)})
		report(t, w.launcher.Link(t.Context(), p.ID()))
		p.waitUp(w.launcher.ID())
		idle := count()
		for i := range 30 {
			s := open(t, w.launcher, p.ID(), wire.StreamFetch)
			if _, err := s.Write([]byte("hello")); err != nil {
				t.Fatal(err)
			}
			switch i % 3 {
			case 0:
				report(t, s.CloseWrite())
				_, err := io.ReadAll(s)
				report(t, err)
				s.Close()
			case 1:
				s.Close()
			case 2:
				s.Reset()
			}
		}
		until("after the streams", idle+20) // allow for pings in progress
	})
	until("after closing the endpoints", 0)
}
