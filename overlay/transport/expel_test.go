package transport_test

import (
	"io"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An expelled node still has a valid certificate. A pilot refuses its streams even if a hub relays them. A
// hub ends its connections, and refuses new ones. The guest's valid node is not affected.
func TestExpelledGuestIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetworkOn(t, listenInMemory, transport.Config{}, transport.Config{}, nil)
		pilot := w.pilot(t, transport.Config{Handlers: handle(wire.StreamFetch, echo)})
		dial := listenInMemory(t, w.hub, transport.Public)
		node := func() *testNode {
			n := start(t, transport.Config{Identity: identity(t, w.authority, wire.RolePilot, "guest-1")})
			connect(t, n, dial(), transport.TCP, transport.Options{})
			n.SetDefaultRoute(w.hub.ID())
			return n
		}
		echoes := func(s *transport.Stream) bool {
			_, _ = s.Write([]byte{1})
			_, err := io.ReadFull(s, make([]byte, 1))
			return err == nil
		}
		isServed := func(n *testNode) bool {
			s, err := n.OpenStream(t.Context(), pilot.ID(), wire.StreamFetch)
			if err != nil {
				return false
			}
			defer s.Reset()
			return echoes(s)
		}
		old := node()
		valid := node()
		earlier := open(t, old, pilot.ID(), wire.StreamFetch)
		if !echoes(earlier) {
			t.Fatal("the pilot does not serve the guest")
		}
		list := []wire.Expulsion{{Site: "guest-1", Except: valid.ID(), Serial: 1}}

		pilot.Expel(list)
		if isServed(old) {
			t.Error("the pilot serves the expelled node")
		}
		w.hub.Expel(list)
		old.waitDown(w.hub.ID(), 0)
		if echoes(earlier) {
			t.Error("the hub still relays a stream of the expelled node")
		}
		if _, err := old.Connect(t.Context(), dial(), transport.TCP, transport.Options{}); err == nil {
			t.Error("the hub accepts the expelled node again")
		}
		if !isServed(valid) {
			t.Error("the pilot does not serve the guest's valid node")
		}
	})
}
