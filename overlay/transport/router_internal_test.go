package transport

import (
	"net"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A hub refuses to forward a stream whose first frame has an invalid source, route or hop limit.
func TestHostileRoute(t *testing.T) {
	a, err := ca.NewAuthority("abcdefgh", 0)
	if err != nil {
		t.Fatal(err)
	}
	node := func(role wire.Role) *Endpoint {
		id, err := a.Identity(role, "das5")
		if err != nil {
			t.Fatal(err)
		}
		e, err := New(Config{Identity: id})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for range e.Events() {
			}
		}()
		t.Cleanup(func() { e.Close() })
		return e
	}
	hub := node(wire.RoleHub)
	pilot := node(wire.RolePilot)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- hub.Serve(t.Context(), l, TCP) }()
	t.Cleanup(func() { hub.Close(); <-served })
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pilot.Connect(t.Context(), conn, TCP, Options{}); err != nil {
		t.Fatal(err)
	}
	w, ok := pilot.router.find(hub.ID(), wire.StreamFetch)
	if !ok {
		t.Fatal("no route to the neighbouring hub")
	}
	id, _ := pilot.self.get()
	for _, test := range []struct {
		name, want string
		src        wire.NodeID
		hops       uint8
		route      []wire.NodeID
	}{
		{"route through the hub itself", errRouteLoop.Error(), pilot.ID(), 8, []wire.NodeID{{7}, hub.ID()}},
		{"route through the previous node", errRouteLoop.Error(), wire.NodeID{5}, 8, []wire.NodeID{{7}, pilot.ID()}},
		{"route through an unknown node", ErrNoRoute.Error(), pilot.ID(), 8, []wire.NodeID{{7}}},
		{"hub as the source", errBadSource.Error(), hub.ID(), 8, nil},
		{"without a hop left", errHopLimit.Error(), pilot.ID(), 0, nil},
	} {
		_, err := pilot.streams.open(t.Context(), w.carrier, id, &wire.Open{Dst: wire.NodeID{9}, Src: test.src, Stream: wire.StreamFetch, Hops: test.hops, Route: test.route})
		if text := reason(err); !strings.Contains(text, test.want) {
			t.Errorf("%s: got error %q, want %q", test.name, text, test.want)
		}
	}
}

// A hubTable has a bounded size, and does not evict entries that are in use.
func TestHubTableEviction(t *testing.T) {
	name := func(i int) wire.NodeID { return wire.NodeID{1, byte(i), byte(i >> 8), byte(i >> 16)} }
	var h hubTable
	for i := range 5 * hubTableSize {
		h.put(name(i), []wire.NodeID{name(i + 1)})
		if got := h.get(name(0)); len(got) != 1 || got[0] != name(1) {
			t.Fatalf("after %d insertions, the entry in constant use has hubs %v", i, got)
		}
		if n := len(h.current) + len(h.old); n > 2*hubTableSize {
			t.Fatalf("the table has %d entries, want at most %d", n, 2*hubTableSize)
		}
	}
	if got := h.get(name(1)); got != nil {
		t.Errorf("an unused entry was not evicted: %v", got)
	}
	if got := h.get(name(4*hubTableSize + 5)); len(got) != 1 {
		t.Error("a recent entry was evicted")
	}
	h.drop(name(0))
	if got := h.get(name(0)); got != nil {
		t.Errorf("a dropped entry still has hubs %v", got)
	}
}
