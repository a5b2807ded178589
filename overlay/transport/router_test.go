package transport_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A line is a chain of hubs, with a pilot at each end.
type line struct {
	authority *ca.Authority
	hubs      []*testNode
	near, far *testNode
}

// newLine creates a line of n hubs that have complete routing tables.
func newLine(t *testing.T, n int) *line {
	t.Helper()
	l := &line{authority: authority(t)}
	c := func(role wire.Role, site string) transport.Config {
		return transport.Config{Identity: identity(t, l.authority, role, site), Handlers: handle(wire.StreamFetch, echo)}
	}
	for i := range n {
		l.hubs = append(l.hubs, start(t, c(wire.RoleHub, fmt.Sprintf("site%d", i))))
		if i > 0 {
			connect(t, l.hubs[i-1], listen(t, l.hubs[i], transport.TCP)(), transport.TCP, transport.Options{})
		}
	}
	for i := range l.hubs {
		l.routes(i)
	}
	l.near = start(t, c(wire.RolePilot, "site0"))
	l.far = start(t, c(wire.RolePilot, fmt.Sprintf("site%d", n-1)))
	for _, end := range []struct{ pilot, hub *testNode }{{l.near, l.hubs[0]}, {l.far, l.hubs[n-1]}} {
		connect(t, end.pilot, listen(t, end.hub, transport.TCP)(), transport.TCP, transport.Options{})
		end.pilot.SetDefaultRoute(end.hub.ID())
	}
	return l
}

// routes sets the routing table of hub i.
func (l *line) routes(i int) {
	all := make(map[wire.NodeID][]wire.NodeID)
	for j, to := range l.hubs {
		var route []wire.NodeID
		for k := i; k != j; {
			if k++; j < i {
				k -= 2
			}
			route = append(route, l.hubs[k].ID())
		}
		if route != nil {
			all[to.ID()] = route
		}
	}
	l.hubs[i].SetRoutes(all)
}

// A stream crosses four hubs, of which only the first and the last are connected to the pilots.
func TestSourceRoute(t *testing.T) {
	t.Parallel()
	l := newLine(t, 4)
	if _, err := l.near.OpenStream(t.Context(), l.far.ID(), wire.StreamFetch); !errors.Is(err, transport.ErrRefused) {
		t.Fatalf("stream to a pilot with unknown hubs: got error %v, want ErrRefused", err)
	}
	l.near.SetHubs(l.far.ID(), []wire.NodeID{l.hubs[3].ID()})
	checkRoutedEcho(t, l.near, l.far)
	if err := l.near.Send(l.far.ID(), message(1)); err != nil {
		t.Fatal(err)
	}
	l.far.waitMessage(l.near.ID(), 1)
	if up := l.near.waitUp(l.far.ID()); up.Direct {
		t.Errorf("linked to %+v, want it through hubs", up)
	}
	// It is enough that the opener's hub knows the hubs of the destination.
	l.hubs[3].SetHubs(l.near.ID(), []wire.NodeID{l.hubs[0].ID()})
	checkRoutedEcho(t, l.far, l.near)
	// A distant hub can be the destination.
	checkRoutedEcho(t, l.hubs[0], l.hubs[3])
	l.near.SetHubs(l.hubs[3].ID(), []wire.NodeID{l.hubs[2].ID()})
	checkRoutedEcho(t, l.near, l.hubs[3])
	// A distant hub can also be the default route.
	l.hubs[0].SetDefaultRoute(l.hubs[3].ID())
	l.near.SetHubs(l.far.ID(), nil)
	checkRoutedEcho(t, l.near, l.far)
}

// checkRoutedEcho checks that a stream goes through hubs and echoes its data.
func checkRoutedEcho(t *testing.T, from, to *testNode) {
	t.Helper()
	s := open(t, from, to.ID(), wire.StreamFetch)
	defer s.Close()
	if s.Peer().ID != to.ID() || s.Peer().Direct {
		t.Errorf("stream to %+v, want one through hubs to %v", s.Peer(), to.ID())
	}
	_, err := s.Write([]byte("hello"))
	if err := errors.Join(err, s.CloseWrite()); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(s); err != nil || string(got) != "hello" {
		t.Errorf("echo = %q, %v", got, err)
	}
}

// A node with two hubs remains reachable after its preferred hub has closed.
func TestSecondHub(t *testing.T) {
	t.Parallel()
	l := newLine(t, 4)
	connect(t, l.far, listen(t, l.hubs[2], transport.TCP)(), transport.TCP, transport.Options{})
	l.near.SetHubs(l.far.ID(), []wire.NodeID{l.hubs[3].ID(), l.hubs[2].ID()})
	checkRoutedEcho(t, l.near, l.far)
	far := l.hubs[3].ID()
	if err := l.hubs[3].Close(); err != nil {
		t.Fatal(err)
	}
	l.hubs[2].waitDown(far, 0)
	l.far.waitDown(far, 0)
	checkRoutedEcho(t, l.near, l.far) // the outdated routes still lead to the second hub
}

// If the route that the first hub chose is broken, the hub before the gap uses another route.
func TestBrokenRouteIsReplaced(t *testing.T) {
	t.Parallel()
	l := newLine(t, 4)
	h := l.hubs
	connect(t, h[1], listen(t, h[3], transport.TCP)(), transport.TCP, transport.Options{})
	l.near.SetHubs(l.far.ID(), []wire.NodeID{h[3].ID()})
	gone := h[2].ID()
	if err := h[2].Close(); err != nil {
		t.Fatal(err)
	}
	h[1].waitDown(gone, 0)
	checkRoutedEcho(t, l.near, l.far)
	// A route back to the previous node is not used.
	last := h[3].ID()
	h[1].SetRoutes(map[wire.NodeID][]wire.NodeID{last: {h[0].ID(), last}})
	h[3].Close()
	h[1].waitDown(last, 0)
	_, err := l.near.OpenStream(t.Context(), l.far.ID(), wire.StreamFetch)
	wantError(t, err, transport.ErrRefused, "")
}

// A stream does not loop between hubs that each list the other as a hub of the destination.
func TestNoLoop(t *testing.T) {
	t.Parallel()
	l := newLine(t, 4)
	gone := wire.NodeID{9}
	hubs := []wire.NodeID{l.hubs[0].ID(), l.hubs[3].ID()}
	for _, h := range l.hubs {
		h.SetHubs(gone, hubs)
	}
	l.near.SetHubs(gone, hubs)
	_, err := l.near.OpenStream(t.Context(), gone, wire.StreamFetch)
	wantError(t, err, transport.ErrRefused, transport.ErrNoRoute.Error())
	wantError(t, err, transport.ErrRefused, l.hubs[3].ID().Short()) // the last hub refuses, so each hub was tried once
	// Invalid entries in the routing table are not used either.
	a := l.hubs[1].ID()
	b := l.hubs[2].ID()
	for name, route := range map[string][]wire.NodeID{
		"with a loop": {a, b, a, gone}, "through the hub itself": {a, l.hubs[0].ID(), gone}, "through the zero ID": {a, {}, gone},
		"too long": {a, b, {3}, {4}, {5}, {6}, {7}, {8}, {10}, gone}, "to another node": {a, b}, "nowhere": {}, "with only the destination": {gone},
	} {
		l.hubs[0].SetHubs(gone, nil)
		l.hubs[0].SetRoutes(map[wire.NodeID][]wire.NodeID{gone: route})
		_, err := l.hubs[0].OpenStream(t.Context(), gone, wire.StreamFetch)
		if !errors.Is(err, transport.ErrNoRoute) {
			t.Errorf("route %s: got error %v, want ErrNoRoute", name, err)
		}
	}
}

// A launcher admits a pilot that is four hubs away.
func TestJoinOverRoute(t *testing.T) {
	t.Parallel()
	l := newLine(t, 4)
	id := identity(t, l.authority, wire.RoleLauncher, "home")
	signer := l.authority.Signer(id)
	addToken(t, signer, ca.Token{Name: "p", Role: wire.RolePilot, Site: "site3", Joins: 1})
	launcher := start(t, transport.Config{Identity: id, Signer: signer})
	connect(t, launcher, listen(t, l.hubs[0], transport.TCP)(), transport.TCP, transport.Options{})
	l.hubs[3].SetHubs(id.ID, []wire.NodeID{l.hubs[0].ID()})
	l.hubs[3].SetDefaultRoute(id.ID)
	got, _, err := transport.Join(t.Context(), listen(t, l.hubs[3], transport.TCP)(), transport.TCP,
		ca.JoinRequest{Pin: l.authority.Pin(), Token: "p", Secret: secret})
	if err != nil || got.Site != "site3" {
		t.Fatalf("joined as %+v, %v", got, err)
	}
}
