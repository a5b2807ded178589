package transport_test

import (
	"io"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestHostileReplies(t *testing.T) {
	t.Parallel()
	for name, r := range transport.Readers {
		t.Run(name, func(t *testing.T) {
			hostile.Refuses(t, func(m wire.Message) error { return r.Read(hostile.NewConn(m)) }, r.Accepts...)
		})
	}
}

// A hub ends a stream that begins with a message of the wrong kind, and continues to work.
func TestHostileRequests(t *testing.T) {
	t.Parallel()
	w := newNetwork(t, transport.Config{}, transport.Config{Handlers: handle(wire.StreamFetch, echo)}, nil)
	dial := listen(t, w.hub, transport.Local)
	for _, m := range hostile.Messages(t, wire.KindOpen, wire.KindReach) {
		session, err := mux.New(dial(), true, mux.SmallWindow) // the hub closes an unauthenticated connection after a while
		if err != nil {
			t.Fatal(err)
		}
		st, err := session.OpenStream()
		if err != nil {
			t.Fatal(err)
		}
		report(t, wire.WriteFrame(st, m))
		if n, _ := io.Copy(io.Discard, st); n > 0 {
			t.Errorf("the hub answered a stream that began with a %T", m)
		}
		session.Close()
		s, err := w.launcher.OpenReach(t.Context(), w.hub.ID())
		if err != nil {
			t.Fatal(err)
		}
		report(t, hostile.Send(s, m))
	}
	w.pilot(t, transport.Config{})
}
