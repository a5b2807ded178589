package member_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// clusters returns a mesh with a launcher, and a hub with pilots for each site in parents. The value in
// parents names the node that the site's hub is linked to.
func clusters(t *testing.T, pilots int, parents map[string]string) *mesh {
	w := newMesh(t)
	w.add("L", wire.RoleLauncher, "home", nil)
	var sites []string
	for site := range parents {
		sites = append(sites, site)
	}
	slices.Sort(sites)
	for _, site := range sites {
		w.add("hub-"+site, wire.RoleHub, site, nil)
	}
	for _, site := range sites {
		w.link("hub-"+site, parents[site], 10*time.Millisecond)
		for i := range pilots {
			name := fmt.Sprintf("%s%d", site, i)
			w.add(name, wire.RolePilot, site, nil)
			w.link(name, "hub-"+site, 200*time.Microsecond)
		}
	}
	return w
}

// A hub knows the pilots that it serves. A launcher knows all pilots, including those of a hub behind
// another hub. Datagrams are routed over three hubs.
func TestPeersKnownByRole(t *testing.T) {
	t.Parallel()
	w := clusters(t, 3, map[string]string{"a": "L", "b": "L", "c": "hub-b"})
	w.run(time.Minute)
	names := func(name string) (list []string) {
		for _, p := range w.node(name).Peers() {
			list = append(list, w.names[p.ID])
		}
		slices.Sort(list)
		return list
	}
	for name, want := range map[string][]string{
		"L":     {"a0", "a1", "a2", "b0", "b1", "b2", "c0", "c1", "c2", "hub-a", "hub-b", "hub-c"},
		"hub-a": {"L", "a0", "a1", "a2"},
		"hub-b": {"L", "b0", "b1", "b2", "hub-c"},
		"hub-c": {"L", "c0", "c1", "c2", "hub-b"},
	} {
		if got := names(name); !slices.Equal(got, want) {
			t.Errorf("%s knows %v, want %v", name, got, want)
		}
	}
	w.run(time.Minute)
	for _, name := range []string{"a0", "c2"} {
		if got := w.node(name).Stats().View; got != len(w.nodes)-1 {
			t.Errorf("%s has %d of %d other nodes in its view", name, got, len(w.nodes)-1)
		}
	}
}

// Pilots with a second hub survive the death of their first. Pilots connect to a second hub if they can,
// and hubs open links that bypass the launcher.
func TestSecondHub(t *testing.T) {
	t.Parallel()
	w := clusters(t, 2, map[string]string{"a": "L", "b": "L", "c": "L"})
	w.direct = func(a, b string) (time.Duration, bool) {
		return 8 * time.Millisecond, a != "L" && b != "L" && (strings.HasPrefix(a, "hub") || strings.HasPrefix(b, "hub"))
	}
	w.run(time.Minute)
	for _, p := range [][2]string{{"hub-a", "hub-b"}, {"hub-a", "hub-c"}, {"hub-b", "hub-c"}} {
		if _, ok := w.delays[p]; !ok {
			t.Errorf("%s and %s have no link", p[0], p[1])
		}
	}
	before := len(w.events["L"])
	w.kill("hub-a")
	w.run(3 * time.Minute)
	for _, e := range w.events["L"][before:] {
		if d, ok := e.(member.PeersDown); ok && d.Peers[0].Role == wire.RolePilot {
			t.Errorf("%s was declared dead (%s), but only its hub died", w.names[d.Peers[0].ID], d.Reason)
		}
	}
	// The dead hub's pilots are still reachable through their second hub.
	got := 0
	w.lose = func(_, to string, m wire.Message) bool {
		if x, ok := m.(*wire.Placed); ok && to == "a1" && x.Seq == 77 {
			got++
		}
		if d, ok := m.(*wire.Datagram); ok && to == "a1" && d.Src == w.peers["b0"].ID {
			got++
		}
		return false
	}
	w.run(3 * time.Minute)
	if got == 0 {
		t.Error("no message reached the pilot through its second hub")
	}
}

// If the hub of a site dies, a pilot with a link to another site relays for the pilots that have no other
// hub.
func TestFailover(t *testing.T) {
	t.Parallel()
	w := clusters(t, 4, map[string]string{"a": "L", "b": "L"})
	w.direct = func(a, b string) (time.Duration, bool) {
		inside := a[0] == 'a' && b[0] == 'a'
		out := pair(a, b) == pair("a2", "hub-b") // only a2 can reach the other site
		return time.Millisecond, inside || out
	}
	w.run(time.Minute)
	if _, ok := w.delays[pair("a2", "hub-b")]; !ok {
		t.Fatal("a2 did not connect to a second hub")
	}
	w.kill("hub-a")
	w.run(30 * time.Second)
	relays := 0
	for _, name := range []string{"a0", "a1", "a2", "a3"} {
		if w.node(name) == nil {
			t.Fatalf("%s is gone", name)
		}
		if w.node(name).Stats().Relays {
			relays++
		}
	}
	if !w.node("a2").Stats().Relays || relays != 1 {
		t.Errorf("%d pilots relay, a2 relays: %v; want only a2", relays, w.node("a2").Stats().Relays)
	}
	for _, name := range []string{"a0", "a1", "a3"} {
		if _, ok := w.path(name, "L"); !ok {
			t.Errorf("%s cannot reach the launcher", name)
		}
	}
	got := 0
	w.lose = func(_, to string, m wire.Message) bool {
		if d, ok := m.(*wire.Datagram); ok && to[0] == 'b' && d.Src == w.peers["a0"].ID {
			got++
		}
		return false
	}
	w.run(2 * time.Minute)
	if got == 0 {
		t.Error("no datagram of a pilot without a hub reached the other site")
	}
	for name := range w.peers {
		if n := w.violations(name); n != 0 {
			t.Errorf("%s reported %d protocol violations, want none", name, n)
		}
	}
	// The hub's successor takes over.
	w.add("hub-a2", wire.RoleHub, "a", nil)
	w.link("hub-a2", "L", 10*time.Millisecond)
	for i := range 4 {
		w.link(fmt.Sprintf("a%d", i), "hub-a2", 200*time.Microsecond)
	}
	w.run(time.Minute)
	if w.node("a2").Stats().Relays {
		t.Error("a2 still relays although the site has a hub again")
	}
}

// A hub's report that a pilot has left is ignored if another hub serves the pilot, because the reporting
// hub may have been cut off. The report of the serving hub is accepted.
func TestStaleDepartureIsIgnored(t *testing.T) {
	t.Parallel()
	w := clusters(t, 1, map[string]string{"a": "L", "b": "L"})
	w.run(time.Minute)
	a0 := w.peers["a0"].ID
	gone := func() (n int) {
		for _, e := range w.events["L"] {
			if d, ok := e.(member.PeersDown); ok && slices.ContainsFunc(d.Peers, func(p wire.Peer) bool { return p.ID == a0 }) {
				n++
			}
		}
		return n
	}
	for i, hub := range []string{"hub-b", "hub-a"} {
		w.do("L", func(n *node) { n.receive(w.now, w.peers[hub].ID, &wire.Welcome{Down: []wire.NodeID{a0}}) })
		if got := gone(); got != i {
			t.Errorf("after the report of %s, the launcher has declared the pilot dead %d times, want %d", hub, got, i)
		}
	}
}

func TestNearHubIsPreferred(t *testing.T) {
	t.Parallel()
	for near, far := range map[string]string{"hub-a": "hub-b", "hub-b": "hub-a"} {
		w := clusters(t, 0, map[string]string{"a": "L", "b": "L"})
		w.add("p", wire.RolePilot, "without a hub", nil)
		w.link("p", near, time.Millisecond)
		w.run(time.Second)
		w.link("p", far, 50*time.Millisecond)
		w.run(30 * time.Second)
		if hubs := w.node("p").Hubs(); len(hubs) != 2 || w.names[hubs[0]] != near {
			t.Errorf("the pilot has the hubs %v, want %s first", hubs, near)
		}
	}
}

// The launcher shows the link between a hub and a pilot as the hub has reported it, before the first ping.
// The launcher's own link to the pilot does not change that.
func TestOverviewOfHubLink(t *testing.T) {
	t.Parallel()
	w := clusters(t, 0, map[string]string{"a": "L"})
	w.run(time.Second)
	w.add("a0", wire.RolePilot, "a", nil)
	pilot := w.peers["a0"]
	pilot.Path = wire.PathReverse
	w.peers["a0"] = pilot
	w.link("a0", "hub-a", 200*time.Microsecond)
	w.do("hub-a", func(n *node) { n.Measured(pilot.ID, 450*time.Microsecond) })
	w.run(200 * time.Millisecond)
	pilot.Path = wire.PathRouted
	w.peers["a0"] = pilot
	w.linkThroughHubs("L", "a0")
	w.run(200 * time.Millisecond)

	links := w.node("L").Overview().Links
	for _, want := range []member.LinkView{
		{A: nodeID("L"), B: pilot.ID, Path: wire.PathRouted},
		{A: pilot.ID, B: nodeID("hub-a"), Path: wire.PathReverse, RTT: 450 * time.Microsecond},
	} {
		if !slices.Contains(links, want) {
			t.Errorf("links %+v lack %+v", links, want)
		}
	}
}

// A pilot uses its second hub while its own is silent. It returns to its own hub when that connects again.
func TestPilotReturnsToOwnHub(t *testing.T) {
	t.Parallel()
	w := clusters(t, 1, map[string]string{"a": "L", "b": "L"})
	w.link("a0", "hub-b", 8*time.Millisecond)
	w.run(time.Minute)
	wantFirst := func(when, want string) {
		t.Helper()
		if got := w.names[w.node("a0").Hubs()[0]]; got != want {
			t.Errorf("%s, the pilot's first hub is %s, want %s", when, got, want)
		}
	}

	w.isolate("hub-a")
	w.run(20 * time.Second)
	w.unlink("a0", "hub-a")
	wantFirst("during the silence", "hub-b")

	w.lose = nil
	w.link("a0", "hub-a", 200*time.Microsecond)
	w.run(time.Minute)
	wantFirst("after the silence", "hub-a")
}
