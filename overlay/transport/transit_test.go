package transport_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A link and a stream run through the launcher before two hubs connect. They are reset when routes stop using
// the launcher, although its connections stay open. The launcher's own link is not.
func TestTransitEnds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := authority(t)
		node := func(role wire.Role, site string) *testNode {
			return start(t, transport.Config{Identity: identity(t, a, role, site), Handlers: handle(wire.StreamNetwork, echo)})
		}
		join := func(from, to *testNode) {
			connect(t, from, listenInMemory(t, to, transport.TCP)(), transport.TCP, transport.Options{})
		}
		type routes = map[wire.NodeID][]wire.NodeID

		launcher := node(wire.RoleLauncher, "home")
		hubA := node(wire.RoleHub, "a")
		hubB := node(wire.RoleHub, "b")
		pilotA := node(wire.RolePilot, "a")
		pilotB := node(wire.RolePilot, "b")
		join(launcher, hubA)
		join(launcher, hubB)
		join(pilotA, hubA)
		join(pilotB, hubB)
		l := launcher.ID()
		b := hubB.ID()
		pilotA.SetDefaultRoute(hubA.ID())
		pilotA.SetHubs(pilotB.ID(), []wire.NodeID{b})
		hubA.SetHubs(pilotB.ID(), []wire.NodeID{b})
		hubA.SetRoutes(routes{l: {l}, b: {l, b}})

		stream := open(t, pilotA, pilotB.ID(), wire.StreamNetwork)
		for _, link := range [][2]*testNode{{hubA, pilotB}, {pilotA, launcher}} {
			if err := link[0].Link(t.Context(), link[1].ID()); err != nil {
				t.Fatal(err)
			}
		}
		join(hubA, hubB)
		hubA.SetRoutes(routes{l: {l}, b: {b}})
		sleep(time.Second)
		if _, err := stream.Write([]byte("x")); err != nil {
			t.Fatalf("the stream ended while the launcher was reachable: %v", err)
		}
		if _, err := stream.Read(make([]byte, 1)); err != nil {
			t.Fatalf("the stream ended while the launcher was reachable: %v", err)
		}

		hubA.SetRoutes(routes{b: {b}})
		_ = stream.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := stream.Read(make([]byte, 1)); !errors.Is(err, transport.ErrReset) {
			t.Errorf("reading the stream: got the error %v, want a reset", err)
		}
		hubA.waitDown(pilotB.ID(), 0)
		sleep(time.Second)
		for _, e := range pilotA.eventsSeen() {
			if down, ok := e.(transport.LinkDown); ok {
				t.Errorf("the pilot lost a link: %v", down.Err)
			}
		}

		// A new link avoids the launcher, even if the destination names it as its first hub.
		hubA.SetHubs(pilotB.ID(), []wire.NodeID{l, b})
		if err := hubA.Send(pilotB.ID(), message(1)); err != nil {
			t.Fatal(err)
		}
		pilotB.waitMessage(hubA.ID(), 1)
		launcher.Close()
		sleep(time.Second)
		if !slices.ContainsFunc(hubA.Peers(), func(p transport.Peer) bool { return p.ID == pilotB.ID() }) {
			t.Error("the new link ended with the launcher")
		}
	})
}
