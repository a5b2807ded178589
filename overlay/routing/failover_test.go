package routing_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/sim"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// site is a simulated site whose hub is gone.
type site struct {
	k      *sim.Kernel
	hub    wire.NodeID
	pilots []*pilot
	byID   map[wire.NodeID]*pilot
	loss   float64
}

type pilot struct {
	s           *site
	id          wire.NodeID
	m           *routing.Failover
	out         bool
	dead        bool
	unreachable bool // other pilots cannot connect to this one
	links       map[wire.NodeID]bool
	timer       mono.Instant
	effects     routing.FailoverEffects // the latest effects
	changes     int                     // number of effects with Changed set
}

func newSite(seed uint64, n int) *site {
	s := &site{k: sim.New(seed), hub: nodeID(1000), byID: make(map[wire.NodeID]*pilot)}
	for i := range n {
		p := &pilot{s: s, id: nodeID(i), m: routing.NewFailover(nodeID(i), "das5"), links: make(map[wire.NodeID]bool)}
		s.pilots = append(s.pilots, p)
		s.byID[p.id] = p
	}
	return s
}

func (s *site) ids() (list []wire.NodeID) {
	for _, p := range s.pilots {
		list = append(list, p.id)
	}
	return list
}

func (p *pilot) do(f func(now mono.Instant)) {
	if p.dead {
		return
	}
	k := p.s.k
	f(k.Now())
	fx := p.m.Ready()
	if fx.Changed {
		p.changes++
	}
	p.effects = fx
	for _, x := range fx.Sends {
		to := p.s.byID[x.To]
		if !p.links[x.To] || k.Chance(p.s.loss) {
			continue
		}
		k.After(k.Between(0, 5*time.Millisecond), func() {
			if to.links[p.id] {
				to.do(func(now mono.Instant) { to.m.Receive(now, p.id, x.Msg) })
			}
		})
	}
	for _, id := range fx.Dials {
		to := p.s.byID[id]
		k.After(k.Between(0, 300*time.Millisecond), func() { p.s.connect(p, to) })
	}
	if next := p.m.Next(); next != p.timer {
		p.timer = next
		k.At(next, func() {
			if p.timer == next {
				p.do(p.m.Tick)
			}
		})
	}
}

func (s *site) connect(a, b *pilot) {
	if a.dead || b.dead || b.unreachable || a.links[b.id] {
		return
	}
	a.links[b.id] = true
	b.links[a.id] = true
	a.do(func(now mono.Instant) { a.m.LinkUp(now, b.id) })
	b.do(func(now mono.Instant) { b.m.LinkUp(now, a.id) })
}

func (s *site) kill(p *pilot) {
	p.dead = true
	for id := range p.links {
		o := s.byID[id]
		delete(o.links, p.id)
	}
	for _, o := range s.pilots { // iterate the slice, for a deterministic order
		if p.links[o.id] {
			o.do(func(now mono.Instant) { o.m.LinkDown(now, p.id) })
		}
	}
}

func (s *site) setOut(p *pilot, out bool) {
	p.out = out
	p.do(func(now mono.Instant) { p.m.SetUplink(now, out) })
}

// loseHub reports the loss of the hub to all pilots.
func (s *site) loseHub() {
	for _, p := range s.pilots {
		p.do(func(now mono.Instant) { p.m.HubDown(now, s.hub) })
	}
}

// served returns the deputies of the pilots that have no uplink, and the number of those pilots without
// a deputy.
func (s *site) served() (relays []wire.NodeID, lost int) {
	for _, p := range s.pilots {
		switch h := p.effects.Hub; {
		case p.dead || p.out:
		case h.IsZero():
			lost++
		case !slices.Contains(relays, h):
			relays = append(relays, h)
		}
	}
	return relays, lost
}

// TestDeputyFailover checks that all pilots of a site without a hub choose the same deputy. They must move
// to the next one together if it dies, and release it when the site has a hub again.
func TestDeputyFailover(t *testing.T) {
	t.Parallel()
	for seed := range long.Amount[uint64](5, 20) {
		s := newSite(seed, 40)
		s.loss = 0.01
		out := make(map[wire.NodeID]bool)
		for range 5 {
			p := s.pilots[s.k.Rand().IntN(40)]
			out[p.id] = true
			s.setOut(p, true)
		}
		deputies := routing.Deputies("das5", s.hub, s.ids(), nil, func(id wire.NodeID) bool { return out[id] })
		for _, p := range s.pilots {
			p.m.Advised(deputies)
		}
		if !out[deputies[0]] || len(deputies) != wire.MaxDeputies {
			t.Fatalf("deputies: %v", deputies)
		}
		s.loseHub()
		s.k.Run(s.k.Now().Add(routing.FailoverDelay).Add(3 * time.Second))
		relays, lost := s.served()
		if lost > 0 || len(relays) != 1 || relays[0] != deputies[0] {
			t.Errorf("seed %d: %d pilots have no deputy, and the others use %v", seed, lost, relays)
			continue
		}
		if first := s.byID[relays[0]]; !first.effects.Serves {
			t.Errorf("seed %d: the deputy does not report that it relays", seed)
		} else {
			s.kill(first)
		}
		s.k.Run(s.k.Now().Add(5 * time.Second))
		relays, lost = s.served()
		if lost > 0 || len(relays) != 1 || relays[0] != deputies[1] {
			t.Errorf("seed %d: after the first deputy died, %d pilots have none, and the others use %v", seed, lost, relays)
			continue
		}
		// The second deputy loses its uplink.
		second := s.byID[relays[0]]
		s.setOut(second, false)
		s.k.Run(s.k.Now().Add(8 * time.Second))
		relays, lost = s.served()
		if lost > 0 || len(relays) != 1 || !s.byID[relays[0]].out {
			t.Errorf("seed %d: after the second deputy lost its uplink, %d pilots have none, and the others use %v", seed, lost, relays)
		}
		turns := 0
		for _, p := range s.pilots {
			turns += p.changes
		}
		s.k.Run(s.k.Now().Add(5 * time.Minute))
		for _, p := range s.pilots {
			turns -= p.changes
		}
		if turns != 0 {
			t.Errorf("seed %d: %d changes without a cause", seed, -turns)
		}
		for _, p := range s.pilots {
			p.do(p.m.HubUp)
		}
		s.k.Run(s.k.Now().Add(20 * time.Second))
		for _, p := range s.pilots {
			if !p.dead && (!p.effects.Hub.IsZero() || p.effects.Serves) {
				t.Errorf("seed %d: a pilot with a hub still uses a deputy or is one", seed)
			}
		}
	}
}

// TestFailoverUnreachable checks that deputies are skipped if they are unreachable or have no uplink. If
// the hub has named no deputies, the pilots from Known are used.
func TestFailoverUnreachable(t *testing.T) {
	t.Parallel()
	for _, named := range []bool{true, false} {
		s := newSite(7, 12)
		deputies := routing.Deputies("das5", s.hub, s.ids(), nil, nil)
		for _, p := range s.pilots {
			if named {
				p.m.Advised(deputies)
			} else {
				p.m.Known(s.ids()...)
			}
			if w := p.m.Wants(); named && (len(w) != 2 || slices.Contains(w, p.id)) {
				t.Errorf("Wants() = %v, want two other pilots", w)
			}
		}
		s.byID[deputies[0]].unreachable = true // unreachable, although it has an uplink
		s.setOut(s.byID[deputies[0]], true)
		s.setOut(s.byID[deputies[2]], true)
		s.loseHub()
		s.k.Run(s.k.Now().Add(20 * time.Second))
		if relays, lost := s.served(); lost > 0 || len(relays) != 1 || relays[0] != deputies[2] {
			t.Errorf("named %t: %d pilots have no deputy, and the others use %v", named, lost, relays)
		}
	}
}

// TestFailoverWithoutUplink checks that pilots retry at a bounded rate while none has an uplink, and find a
// deputy once one has.
func TestFailoverWithoutUplink(t *testing.T) {
	t.Parallel()
	s := newSite(3, 8)
	for _, p := range s.pilots {
		p.m.Advised(s.ids())
	}
	s.loseHub()
	s.k.Run(s.k.Now().Add(time.Minute))
	if relays, lost := s.served(); lost != 8 {
		t.Errorf("pilots use the deputies %v, which have no uplink", relays)
	}
	if events := s.k.Events(); events > 60*8*60 {
		t.Errorf("%d events in a minute", events)
	}
	s.setOut(s.pilots[5], true)
	s.k.Run(s.k.Now().Add(20 * time.Second))
	if relays, lost := s.served(); lost > 0 || len(relays) != 1 || relays[0] != s.pilots[5].id {
		t.Errorf("%d pilots have no deputy, and the others use %v", lost, relays)
	}
}

// TestChoose checks which hubs a node chooses for its links.
func TestChoose(t *testing.T) {
	t.Parallel()
	ms := time.Millisecond
	for name, tt := range map[string]struct {
		candidates []routing.Candidate
		want       []wire.NodeID
	}{
		"nobody": {nil, nil},
		"own site before nearer hubs": {[]routing.Candidate{
			{ID: nodeID(1), Site: "b", RTT: ms}, {ID: nodeID(2), Site: "a", RTT: 9 * ms}, {ID: nodeID(3), Site: "c", RTT: 5 * ms}}, ids(2, 1)},
		"lowest round-trip time": {[]routing.Candidate{
			{ID: nodeID(1), Site: "b"}, {ID: nodeID(2), Site: "c", RTT: 9 * ms}, {ID: nodeID(3), Site: "d", RTT: 5 * ms}}, ids(3, 2)},
		"not behind the first": {[]routing.Candidate{
			{ID: nodeID(1), Site: "a", RTT: ms}, {ID: nodeID(2), Site: "b", RTT: 2 * ms, Cuts: ids(1)}, {ID: nodeID(3), Site: "c", RTT: 90 * ms}}, ids(1, 3)},
		"not behind the same third hub": {[]routing.Candidate{
			{ID: nodeID(1), Site: "a", Cuts: ids(9)}, {ID: nodeID(2), Site: "b", RTT: 2 * ms, Cuts: ids(9)}, {ID: nodeID(3), Site: "c", RTT: 90 * ms, Cuts: ids(8)}}, ids(1, 3)},
		"behind the same hub as a last resort": {[]routing.Candidate{
			{ID: nodeID(1), Site: "a", Cuts: ids(9)}, {ID: nodeID(2), Site: "b", RTT: 2 * ms, Cuts: ids(9)}}, ids(1, 2)},
	} {
		if got := routing.Choose("a", tt.candidates, 2); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

// TestAdvice checks a hub's advice to its pilots. Hubs that do not depend on the adviser come first, and
// each hub lists the nodes that it depends on.
func TestAdvice(t *testing.T) {
	t.Parallel()
	// Hubs 0, 1 and 2 form a triangle. Hubs 3 and 4 are leaves of 0, hub 5 is a leaf of 1, and hubs 6, 7
	// and 8 are behind 2.
	w := newWorld(t, 1)
	for range 9 {
		w.add(wire.RoleHub)
	}
	for _, l := range [][3]int{{0, 1, 5}, {1, 2, 5}, {0, 2, 5}, {0, 3, 1}, {0, 4, 1}, {1, 5, 5}, {2, 6, 5}, {2, 7, 5}, {6, 8, 5}, {7, 8, 5}} {
		w.connect(w.nodes[l[0]], w.nodes[l[1]], time.Duration(l[2])*time.Millisecond)
	}
	w.k.Run(mono.At(5 * time.Second))
	pilots := ids(100, 101, 102, 103, 104, 105, 106, 107, 108, 109)
	m := w.nodes[0].g.Advice(pilots)
	if err := m.Validate(); err != nil {
		t.Fatal(err)
	}
	if len(m.Hubs) != 8 || len(m.Deputies) != wire.MaxDeputies {
		t.Fatalf("%d hubs, %d deputies", len(m.Hubs), len(m.Deputies))
	}
	cuts := map[wire.NodeID][]wire.NodeID{
		nodeID(3): ids(0), nodeID(4): ids(0), nodeID(5): ids(1), nodeID(6): ids(2), nodeID(7): ids(2), nodeID(8): ids(2),
	}
	for i, h := range m.Hubs {
		if want := cuts[h.ID]; !slices.Equal(h.Cuts, want) {
			t.Errorf("hub %d is cut off by %v, want %v", w.byID[h.ID].n, h.Cuts, want)
		}
		if slices.Contains(h.Cuts, nodeID(0)) && i < 6 {
			t.Errorf("hub %d, which depends on the adviser, comes as number %d", w.byID[h.ID].n, i)
		}
	}
}

// FuzzReceive checks that no message from a neighbour makes a Graph or Failover panic, or send a message
// that cannot be encoded.
func FuzzReceive(f *testing.F) {
	for _, m := range []wire.Message{
		&wire.LinkStates{States: []*wire.LinkState{state(1, 1, 0, 2), state(2, 1, 1), state(0, 7)}},
		&wire.LinksHeld{Held: []wire.Held{{Origin: nodeID(0), Seq: 1}, {Origin: nodeID(2), Seq: 9}}},
		&wire.Serve{Hub: nodeID(1), Term: 4},
	} {
		f.Add(wire.Encode(m), uint8(3))
	}
	f.Fuzz(func(t *testing.T, b []byte, seconds uint8) {
		m, err := wire.Decode(b)
		if err != nil {
			return
		}
		g := line(4)
		now := mono.At(10 * time.Second)
		for range 3 {
			g.Receive(now, nodeID(1), m)
			now = now.Add(time.Duration(seconds) * time.Second)
			g.Tick(now)
		}
		for _, s := range g.Ready().Sends {
			wire.Encode(s.Msg)
		}
		s := routing.NewFailover(nodeID(0), "site0")
		s.HubDown(now, nodeID(1))
		s.Receive(now, nodeID(2), m)
		for _, s := range s.Ready().Sends {
			wire.Encode(s.Msg)
		}
	})
}
