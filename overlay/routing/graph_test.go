package routing_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/sim"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func hubPeer(n int) routing.Peer {
	return routing.Peer{ID: nodeID(n), Role: wire.RoleHub, Site: fmt.Sprint("site", n)}
}

// state returns the statement of hub n with links to the given hubs.
func state(n int, seq uint64, to ...int) *wire.LinkState {
	s := &wire.LinkState{Origin: nodeID(n), Role: wire.RoleHub, Site: fmt.Sprint("site", n), Seq: seq}
	for _, t := range to {
		s.Links = append(s.Links, wire.HubLink{ID: nodeID(t), RTT: 1000})
	}
	slices.SortFunc(s.Links, func(a, b wire.HubLink) int { return a.ID.Compare(b.ID) })
	return s
}

// line returns the graph of hub 0 in a line of hubs 0-1-2-...-n. All statements arrive from hub 1.
func line(n int) *routing.Graph {
	g := routing.New(trusting(hubPeer(0)), 0)
	g.LinkUp(0, hubPeer(1))
	deliver(g, 0, state(1, 1, 0, 2))
	for i := 2; i < n; i++ {
		deliver(g, 0, state(i, 1, i-1, i+1))
	}
	deliver(g, 0, state(n, 1, n-1))
	g.Tick(mono.At(time.Second))
	g.Ready()
	return g
}

// deliver delivers a statement to g from neighbour 1.
func deliver(g *routing.Graph, now mono.Instant, s *wire.LinkState) {
	g.Receive(now, nodeID(1), &wire.LinkStates{States: []*wire.LinkState{s}})
}

func ids(numbers ...int) (list []wire.NodeID) {
	for _, n := range numbers {
		list = append(list, nodeID(n))
	}
	return list
}

// TestLinkNeedsBothEnds checks that a link counts only if both ends declare it, with the greater of their
// round-trip times. It also checks the limit on the length of routes.
func TestLinkNeedsBothEnds(t *testing.T) {
	t.Parallel()
	g := line(10)
	for n := 1; n <= 10; n++ {
		want := ids(1, 2, 3, 4, 5, 6, 7, 8, 9, 10)[:n]
		if n > wire.MaxHops {
			want = nil
		}
		if got := g.Routes()[nodeID(n)]; !slices.Equal(got, want) {
			t.Errorf("route to %d: %v", n, got)
		}
	}
	now := mono.At(10 * time.Second)
	deliver(g, now, state(5, 2, 4))        // 5 has withdrawn its link to 6, but 6 still declares it
	deliver(g, now, state(12, 1, 3))       // 12 declares a link to 3, but 3 declares none to 12
	deliver(g, now, state(13, 1, 12))      // 13 declares a link to 12, but none to 2
	deliver(g, now, state(2, 2, 1, 3, 13)) // 2 declares a link to 13
	g.Tick(now.Add(time.Second))
	fx := g.Ready()
	if fx.Routes == nil || fx.Routes[nodeID(6)] != nil || fx.Routes[nodeID(7)] != nil || fx.Routes[nodeID(8)] != nil {
		t.Errorf("routes = %v, want none to 6, 7 and 8", fx.Routes)
	}
	if g.Routes()[nodeID(12)] != nil || g.Routes()[nodeID(13)] != nil {
		t.Error("a route uses a link that only one end declares")
	}
	s := state(3, 2, 2, 4, 12)
	for i := range s.Links {
		s.Links[i].RTT = 30_000
	}
	deliver(g, now.Add(time.Second), s)
	g.Tick(now.Add(2 * time.Second))
	if g.Routes()[nodeID(12)] == nil {
		t.Error("no route uses a link that both ends declare")
	}
	if rtt, ok := g.RTT(nodeID(4)); !ok || rtt < 60*time.Millisecond {
		t.Errorf("RTT to 4 = %v, want at least 60ms from the greater of the declared times", rtt)
	}
}

// TestFailover checks that routes are replaced at once when a link closes.
func TestFailover(t *testing.T) {
	t.Parallel()
	g := line(4)
	now := mono.At(5 * time.Second)
	g.LinkUp(now, hubPeer(20))
	g.Receive(now, nodeID(20), &wire.LinkStates{States: []*wire.LinkState{state(20, 1, 0, 3)}})
	deliver(g, now, state(3, 2, 2, 4, 20))
	g.Tick(now.Add(time.Second))
	g.Measured(now.Add(time.Second), nodeID(20), 100*time.Millisecond)
	g.Measured(now.Add(time.Second), nodeID(1), time.Millisecond)
	g.Tick(now.Add(5 * time.Second))
	if got := g.Routes()[nodeID(4)]; !slices.Equal(got, ids(1, 2, 3, 4)) {
		t.Fatalf("route to 4: %v", got)
	}
	g.Ready()
	g.LinkDown(now.Add(5*time.Second), nodeID(1))
	if fx := g.Ready(); !slices.Equal(fx.Routes[nodeID(4)], ids(20, 3, 4)) || !slices.Equal(fx.Routes[nodeID(1)], ids(20, 3, 2, 1)) {
		t.Errorf("routes after the link has ended: %v", fx.Routes)
	}
}

// TestLauncherIsLastResort checks that a route crosses a launcher only if there is no other route.
func TestLauncherIsLastResort(t *testing.T) {
	t.Parallel()
	g := routing.New(trusting(hubPeer(0)), 0)
	launcher := routing.Peer{ID: nodeID(9), Role: wire.RoleLauncher}
	g.LinkUp(0, hubPeer(1))
	g.LinkUp(0, launcher)
	x := state(9, 1, 0, 4)
	x.Role = wire.RoleLauncher
	x.Site = ""
	g.Receive(0, nodeID(9), &wire.LinkStates{States: []*wire.LinkState{x}})
	deliver(g, 0, state(1, 1, 0, 2))
	deliver(g, 0, state(2, 1, 1, 3))
	deliver(g, 0, state(3, 1, 2, 4))
	deliver(g, 0, state(4, 1, 3, 9))
	g.Tick(mono.At(time.Second))
	if got := g.Routes()[nodeID(4)]; !slices.Equal(got, ids(1, 2, 3, 4)) {
		t.Errorf("route to 4: %v", got)
	}
	if got := g.Routes()[nodeID(9)]; !slices.Equal(got, ids(9)) {
		t.Errorf("route to the launcher: %v", got)
	}
	g.LinkDown(mono.At(2*time.Second), nodeID(1))
	if got := g.Routes()[nodeID(4)]; !slices.Equal(got, ids(9, 4)) {
		t.Errorf("route to 4 across the launcher: %v", got)
	}
}

// TestHostileNeighbour checks the defences against a hostile neighbour.
func TestHostileNeighbour(t *testing.T) {
	t.Parallel()
	t.Run("forged statement of the receiver", func(t *testing.T) {
		t.Parallel()
		g := line(3)
		deliver(g, mono.At(2*time.Second), state(0, 1000)) // the forged statement declares no links
		if links, _ := g.Links(nodeID(0)); len(links) != 1 || g.Stats().Forged != 1 {
			t.Errorf("links %v, %d forged; want one link and one forgery", links, g.Stats().Forged)
		}
	})
	t.Run("forged statement of another neighbour", func(t *testing.T) {
		t.Parallel()
		g := line(3)
		g.LinkUp(0, hubPeer(7))
		x := state(7, 1, 0)
		x.Role = wire.RoleLauncher // differs from the role in its certificate
		deliver(g, mono.At(2*time.Second), x)
		if links, _ := g.Links(nodeID(7)); links != nil || g.Stats().Forged != 1 {
			t.Errorf("links %v, %d forged", links, g.Stats().Forged)
		}
	})
	t.Run("statement forwarded by a pilot", func(t *testing.T) {
		t.Parallel()
		g := line(3)
		g.LinkUp(0, routing.Peer{ID: nodeID(7), Role: wire.RolePilot, Site: "site0"})
		g.Receive(0, nodeID(7), &wire.LinkStates{States: []*wire.LinkState{state(3, 9)}})
		g.Receive(0, nodeID(8), &wire.LinkStates{States: []*wire.LinkState{state(3, 9)}}) // there is no link
		g.Tick(mono.At(time.Second))
		if links, _ := g.Links(nodeID(3)); len(links) != 1 {
			t.Error("a statement forwarded by a pilot or without a link was accepted")
		}
	})
	t.Run("flood", func(t *testing.T) {
		t.Parallel()
		g := line(3)
		for i := range 1000 {
			deliver(g, mono.At(2*time.Second), state(2, uint64(2+i), 1, 3))
		}
		if st := g.Stats(); st.Accepted > 30 || st.Limited < 900 {
			t.Errorf("%d of a burst of 1000 statements of one node were accepted, want at most 30", st.Accepted)
		}
		for i := range 5000 {
			deliver(g, mono.At(2*time.Second), state(100+i, 1, 2))
		}
		if n := g.Stats().Accepted; n > routing.MaxVertices+30 {
			t.Errorf("%d statements were accepted, want at most MaxVertices+30", n)
		}
	})
	t.Run("forged signatures", func(t *testing.T) {
		t.Parallel()
		verified := 0
		g := routing.New(routing.Config{Peer: hubPeer(0), Verify: func(s *wire.LinkState) bool {
			verified++
			return len(s.Signature) > 0
		}, Sign: func(s *wire.LinkState) {
			sum := sha256.Sum256(s.AppendSigned(nil))
			s.Signature = append(sum[:], sum[:]...)
		}}, 0)
		g.LinkUp(0, hubPeer(1))
		good := state(1, 1, 0)
		good.Signature = make([]byte, wire.SignatureSize)
		deliver(g, 0, good)
		for i := range 100 {
			deliver(g, 0, state(2+i, 1, 1))
		}
		if verified > 20 {
			t.Errorf("%d of 100 forgeries from one neighbour were verified, want at most 20", verified)
		}
		if len(g.Hubs()) != 1 {
			t.Errorf("Hubs() = %v, want only hub 1", g.Hubs())
		}
		g.Tick(mono.At(time.Second))
		signed := false
		for _, s := range g.Ready().Sends {
			if m, ok := s.Msg.(*wire.LinkStates); ok {
				signed = len(m.States[0].Signature) == wire.SignatureSize
			}
		}
		if !signed {
			t.Error("the node's own statement is not signed")
		}
	})
}

// TestNoRouteCrossesPilot checks that a pilot which relays for its hub is reachable until it closes
// its graph, and that no route crosses it.
func TestNoRouteCrossesPilot(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	for range 3 {
		w.add(wire.RoleHub)
	}
	w.connect(w.nodes[0], w.nodes[1], 10*time.Millisecond)
	p := w.add(wire.RolePilot)
	around := w.add(wire.RoleHub)
	w.connect(w.nodes[0], around, 200*time.Millisecond)
	w.connect(w.nodes[2], around, 200*time.Millisecond)
	w.connect(p, w.nodes[1], time.Millisecond)
	w.connect(p, w.nodes[2], time.Millisecond)
	w.k.Run(mono.At(5 * time.Second))
	if got := w.nodes[0].g.Routes()[p.peer.ID]; !slices.Equal(got, ids(1, 3)) {
		t.Errorf("route to the pilot: %v", got)
	}
	if got := w.nodes[0].g.Routes()[nodeID(2)]; !slices.Equal(got, ids(4, 2)) {
		t.Errorf("route to 2 = %v, want the longer one that avoids the pilot", got)
	}
	if got := p.g.Routes()[nodeID(0)]; !slices.Equal(got, ids(1, 0)) {
		t.Errorf("the pilot's route: %v", got)
	}
	p.g.Close(w.k.Now())
	p.act()
	w.k.Run(w.k.Now().Add(5 * time.Second))
	if got := w.nodes[0].g.Routes()[p.peer.ID]; got != nil {
		t.Errorf("route to a pilot that has closed: %v", got)
	}
}

// TestPartitionsMerge checks that two parts of a network learn each other's statements within a few round
// trips of connecting, without redundant transfers.
func TestPartitionsMerge(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		partsMeet(t, seed)
	}
}

func partsMeet(t *testing.T, seed uint64) {
	w := newWorld(t, seed)
	for range 40 {
		w.add(wire.RoleHub)
	}
	for i := range 40 {
		if i%20 != 0 {
			w.connect(w.nodes[i], w.nodes[i/20*20], 10*time.Millisecond)
		}
	}
	w.k.Run(mono.At(5 * time.Second))
	before := w.states
	w.connect(w.nodes[0], w.nodes[20], 10*time.Millisecond)
	w.k.Run(w.k.Now().Add(500 * time.Millisecond))
	if wrong, pairs, _ := w.compareRoutes(); wrong > 0 {
		t.Errorf("%d of %d routes are wrong half a second after the two parts connected", wrong, pairs)
	}
	w.k.Run(w.k.Now().Add(10 * time.Second))
	// Each part's 20 statements go to the 20 nodes of the other part. The two new statements go to all
	// nodes.
	if n := w.states - before; n > 2*20*20+2*40+40 {
		t.Errorf("too many statements were forwarded after the two parts connected: %d", n)
	}
	before = w.states
	w.cut(w.nodes[0], w.nodes[1])
	w.k.Run(w.k.Now().Add(10 * time.Second))
	w.connect(w.nodes[0], w.nodes[1], 10*time.Millisecond)
	w.k.Run(w.k.Now().Add(10 * time.Second))
	// Four statements go to all nodes. All statements may go to one end, if its first message arrived
	// before the other end knew of the link.
	if n := w.states - before; n > 4*40+40 {
		t.Errorf("too many statements were forwarded after one link closed and reopened: %d", n)
	}
}

// TestUnreachableNodesExpire checks that unreachable nodes are eventually removed.
func TestUnreachableNodesExpire(t *testing.T) {
	t.Parallel()
	g := line(6)
	deliver(g, mono.At(2*time.Second), state(3, 2, 2)) // 4, 5 and 6 are cut off
	g.Tick(mono.At(3 * time.Second))
	g.Tick(mono.At(routing.UnreachableTTL))
	if _, known := g.Links(nodeID(5)); !known {
		t.Error("an unreachable node was removed too early")
	}
	g.Tick(mono.At(routing.UnreachableTTL + 2*time.Minute))
	if _, known := g.Links(nodeID(5)); known {
		t.Error("an unreachable node was not removed")
	}
	if len(g.Hubs()) != 3 {
		t.Errorf("%d hubs are left, want 3", len(g.Hubs()))
	}
}

// TestDamping checks that jitter in round-trip times causes no statements, and that a flapping link causes
// few.
func TestDamping(t *testing.T) {
	t.Parallel()
	g := line(2)
	k := sim.New(1)
	now := mono.At(time.Second)
	run := func(until mono.Instant) {
		for g.Next() <= until {
			now = g.Next()
			g.Tick(now)
			g.Ready()
		}
		now = until
	}
	g.Measured(now, nodeID(1), 20*time.Millisecond)
	run(mono.At(15 * time.Second))
	before := g.Stats().Issued
	for range 1000 {
		g.Measured(now, nodeID(1), k.Between(19*time.Millisecond, 23*time.Millisecond))
		run(now.Add(100 * time.Millisecond))
	}
	if n := g.Stats().Issued - before; n > 0 {
		t.Errorf("jitter caused %d statements, want 0", n)
	}
	for range 5 {
		g.Measured(now, nodeID(1), 80*time.Millisecond)
	}
	run(now.Add(25 * time.Second))
	if n := g.Stats().Issued - before; n != 1 {
		t.Errorf("an increased round-trip time caused %d statements, want 1", n)
	}
	before = g.Stats().Issued
	for range 600 {
		g.LinkDown(now, nodeID(1))
		run(now.Add(50 * time.Millisecond))
		g.LinkUp(now, hubPeer(1))
		run(now.Add(50 * time.Millisecond))
	}
	if n := g.Stats().Issued - before; n > 45 {
		t.Errorf("a flapping link caused %d statements in a minute, want at most 45", n)
	}
}

// TestRepeatable checks that the same seed gives the same run.
func TestRepeatable(t *testing.T) {
	t.Parallel()
	run := func(seed uint64) [3]uint64 {
		w := newWorld(t, seed)
		mesh(w, 20, 4, 2)
		w.loss = 0.05
		churn(w, mono.At(15*time.Second))
		sum := uint64(0)
		for _, n := range w.nodes {
			sum = sum*31 + n.g.Stats().Accepted
		}
		return [3]uint64{uint64(w.messages), w.k.Events(), sum}
	}
	a := run(1)
	b := run(1)
	c := run(2)
	if a != b || a == c {
		t.Errorf("results of seeds 1, 1, 2 = %v, %v, %v; want only the first two equal", a, b, c)
	}
}

// BenchmarkCompute measures the cost to each hub of one changed link, among 500 hubs with 8 links each.
func BenchmarkCompute(b *testing.B) {
	const n = 500
	k := sim.New(1)
	adj := make([][]int, n)
	for i := range n {
		for d := 1; d <= 4; d++ {
			j := (i + 1 + k.Rand().IntN(n-1)) % n
			if d == 1 {
				j = (i + 1) % n
			}
			if !slices.Contains(adj[i], j) && i != j {
				adj[i] = append(adj[i], j)
				adj[j] = append(adj[j], i)
			}
		}
	}
	g := routing.New(trusting(hubPeer(0)), 0)
	for _, j := range adj[0] {
		g.LinkUp(0, hubPeer(j))
	}
	first := nodeID(adj[0][0])
	for i := 1; i < n; i++ {
		g.Receive(0, first, &wire.LinkStates{States: []*wire.LinkState{state(i, 1, adj[i]...)}})
	}
	now := mono.At(time.Second)
	g.Tick(now)
	g.Ready()
	if len(g.Routes()) != n-1 {
		b.Fatalf("%d routes", len(g.Routes()))
	}
	seq := uint64(1)
	for b.Loop() {
		seq++
		now = now.Add(10 * time.Second)
		x := state(77, seq, adj[77]...)
		x.Links[0].RTT = uint32(1000 + seq%2*500)
		g.Receive(now, first, &wire.LinkStates{States: []*wire.LinkState{x}})
		g.Ready()
	}
	if g.Stats().Computed < seq-2 {
		b.Fatalf("%d computations", g.Stats().Computed)
	}
}
