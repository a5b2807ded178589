package member_test

import (
	"container/heap"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A fakeSigner signs and verifies cards with an HMAC whose key is the subject's ID.
type fakeSigner struct{}

func (fakeSigner) of(id wire.NodeID, signed []byte) []byte {
	mac := hmac.New(sha256.New, id[:])
	mac.Write(signed)
	return append(mac.Sum(nil), make([]byte, wire.SignatureSize-sha256.Size)...)
}

func (s fakeSigner) Verify(c *wire.Card, signed []byte) bool {
	return hmac.Equal(c.Signature, s.of(c.ID, signed))
}

func nodeID(name string) (id wire.NodeID) { copy(id[:], name); return id }

// pair returns the map key of the link between a and b.
func pair(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

// A node is a member without jobs. A pilot exits when it receives Retire. A hub does not, because it must
// relay that message.
type node struct {
	*member.Node
	next    mono.Instant
	leaving bool
}

func (n *node) receive(now mono.Instant, from wire.NodeID, m wire.Message) {
	l := n.Link(from)
	if l == nil {
		return
	}
	n.Receive(now, l, m)
	if _, ok := m.(*wire.Retire); ok && n.Config.Role == wire.RolePilot {
		n.leaving = true
	}
}

// A mesh is a simulated network with delays.
type mesh struct {
	t              *testing.T
	now            mono.Instant
	nodes          map[wire.NodeID]*node
	names          map[wire.NodeID]string
	peers          map[string]wire.Peer
	delays         map[[2]string]time.Duration // one-way delay of each link
	events         map[string][]member.Event
	counts         map[wire.Kind]int
	queue          eventHeap
	lose           func(from, to string, m wire.Message) bool
	onUnresponsive func(from, to string)                   // called when a node reports a peer as unresponsive; may be nil
	routed         map[[2]string]bool                      // links through hubs
	direct         func(a, b string) (time.Duration, bool) // returns the delay of a requested direct link, and whether the link is possible
}

type entry struct {
	at  mono.Instant
	seq int
	do  func()
}

type eventHeap struct {
	list []entry
	seq  int
}

func (a *eventHeap) Len() int { return len(a.list) }
func (a *eventHeap) Less(i, j int) bool {
	x := &a.list[i]
	y := &a.list[j]
	return x.at < y.at || (x.at == y.at && x.seq < y.seq)
}
func (a *eventHeap) Swap(i, j int) { a.list[i], a.list[j] = a.list[j], a.list[i] }
func (a *eventHeap) Push(x any)    { a.list = append(a.list, x.(entry)) }
func (a *eventHeap) Pop() any {
	x := a.list[len(a.list)-1]
	a.list = a.list[:len(a.list)-1]
	return x
}

func newMesh(t *testing.T) *mesh {
	return &mesh{t: t, now: mono.At(time.Minute), nodes: map[wire.NodeID]*node{}, names: map[wire.NodeID]string{}, peers: map[string]wire.Peer{},
		delays: map[[2]string]time.Duration{}, events: map[string][]member.Event{}, counts: map[wire.Kind]int{}, routed: map[[2]string]bool{}}
}

func (w *mesh) after(d time.Duration, do func()) {
	w.queue.seq++
	heap.Push(&w.queue, entry{w.now.Add(d), w.queue.seq, do})
}

func (w *mesh) add(name string, role wire.Role, site string, change func(*member.Config)) {
	w.t.Helper()
	p := wire.Peer{ID: nodeID(name), Role: role, Site: site}
	cfg := member.Config{ID: p.ID, Role: role, Site: site, Name: name, Platform: "linux/amd64", Verify: fakeSigner{}, Seed: uint64(len(w.peers)) + 7, Sign: func(b []byte) []byte { return fakeSigner{}.of(p.ID, b) }}
	if role == wire.RolePilot {
		cfg.Offer = wire.Offer{Slots: 4, Cores: 4, Memory: 4 << 30}
	}
	if change != nil {
		change(&cfg)
	}
	w.peers[name] = p
	w.names[p.ID] = name
	w.nodes[p.ID] = &node{Node: member.New(cfg, w.now)}
	w.do(name, func(*node) {})
}

// do applies f to a node and carries out the resulting effects.
func (w *mesh) do(name string, f func(*node)) {
	n := w.nodes[w.peers[name].ID]
	if n == nil {
		return
	}
	f(n)
	n.Settle(w.now)
	n.next = max(n.Next(w.now), w.now+1)
	fx := n.Ready()
	w.events[name] = append(w.events[name], n.Events()...)
	for _, id := range fx.Unresponsive {
		if w.onUnresponsive != nil {
			w.onUnresponsive(name, w.names[id])
		}
	}
	for _, s := range fx.Sends {
		w.send(name, w.names[s.To], s.Msg)
	}
	for _, to := range fx.Dials {
		if other := w.names[to.ID]; w.direct != nil && w.nodes[to.ID] != nil {
			if d, ok := w.direct(name, other); ok {
				w.after(3*d, func() {
					if _, exists := w.delays[pair(name, other)]; !exists && w.node(name) != nil && w.node(other) != nil {
						w.link(name, other, d)
					}
				})
			}
		}
	}
	if n.leaving {
		w.kill(name)
		return
	}
	at := n.next
	w.after(at.Sub(w.now), func() {
		if w.nodes[w.peers[name].ID] == n && n.next == at {
			w.do(name, func(n *node) { n.Tick(w.now, 0) })
		}
	})
}

func (w *mesh) send(from, to string, m wire.Message) {
	delay, ok := w.delays[pair(from, to)]
	if !ok && w.routed[pair(from, to)] {
		delay, ok = w.path(from, to)
	}
	if !ok {
		w.linkThroughHubs(from, to)
		return
	}
	if w.lose != nil && w.lose(from, to, m) {
		return
	}
	w.counts[m.Kind()]++
	decoded, err := wire.Decode(wire.Encode(m))
	if err != nil {
		w.t.Fatalf("%s sends %T, which does not decode: %v", from, m, err)
	}
	w.after(delay, func() {
		if _, ok := w.delays[pair(from, to)]; ok || w.routed[pair(from, to)] {
			w.do(to, func(n *node) { n.receive(w.now, w.peers[from].ID, decoded) })
		}
	})
}

func (w *mesh) link(a, b string, delay time.Duration) {
	w.delays[pair(a, b)] = delay
	w.do(a, func(n *node) { n.LinkUp(w.now, w.peers[b], false) })
	w.do(b, func(n *node) { n.LinkUp(w.now, w.peers[a], false) })
}

func (w *mesh) unlink(a, b string) {
	delete(w.delays, pair(a, b))
	delete(w.routed, pair(a, b))
	w.do(a, func(n *node) { n.LinkDown(w.now, w.peers[b].ID) })
	w.do(b, func(n *node) { n.LinkDown(w.now, w.peers[a].ID) })
	for _, p := range slices.SortedFunc(maps.Keys(w.routed), func(x, y [2]string) int { return slices.Compare(x[:], y[:]) }) {
		if _, ok := w.path(p[0], p[1]); !ok && w.routed[p] {
			w.unlink(p[0], p[1])
		}
	}
}

// kill stops a node without a Leave message.
func (w *mesh) kill(name string) {
	delete(w.nodes, w.peers[name].ID)
	for _, other := range slices.Sorted(maps.Keys(w.peers)) {
		if _, ok := w.delays[pair(name, other)]; ok || w.routed[pair(name, other)] {
			w.unlink(name, other)
		}
	}
}

// path returns the delay of the shortest route through relays, and whether there is one.
func (w *mesh) path(from, to string) (time.Duration, bool) {
	best := map[string]time.Duration{from: 0}
	for list := []string{from}; len(list) > 0; list = list[1:] {
		at := list[0]
		n := w.node(at)
		if n == nil || (at != from && !n.Stats().Relays) {
			continue
		}
		for p, d := range w.delays {
			other := p[0]
			if other == at {
				other = p[1]
			} else if p[1] != at {
				continue
			}
			if old, ok := best[other]; !ok || best[at]+d < old {
				best[other] = best[at] + d
				list = append(list, other)
			}
		}
	}
	d, ok := best[to]
	return d, ok && w.node(to) != nil
}

// linkThroughHubs opens a link through hubs, which takes one round trip.
func (w *mesh) linkThroughHubs(a, b string) {
	d, ok := w.path(a, b)
	if !ok {
		return
	}
	w.after(2*d, func() {
		_, direct := w.delays[pair(a, b)]
		if _, ok := w.path(a, b); !ok || direct || w.routed[pair(a, b)] || w.node(a) == nil {
			return
		}
		w.routed[pair(a, b)] = true
		w.do(a, func(n *node) { n.LinkUp(w.now, w.peers[b], true) })
		w.do(b, func(n *node) { n.LinkUp(w.now, w.peers[a], true) })
	})
}

// run advances the simulation by d.
func (w *mesh) run(d time.Duration) {
	end := w.now.Add(d)
	for w.queue.Len() > 0 && w.queue.list[0].at <= end {
		e := heap.Pop(&w.queue).(entry)
		w.now = e.at
		e.do()
	}
	w.now = end
}

func (w *mesh) node(name string) *node { return w.nodes[w.peers[name].ID] }

// violations returns the number of Misbehaved events of a node.
func (w *mesh) violations(name string) (n int) {
	for _, e := range w.events[name] {
		if _, ok := e.(member.Misbehaved); ok {
			n++
		}
	}
	return n
}

// twoSites returns a mesh with a launcher and two hubs. Each pilot has a link only to its hub.
func twoSites(t *testing.T, pilots int) *mesh {
	w := newMesh(t)
	w.add("L", wire.RoleLauncher, "home", nil)
	for _, site := range []string{"a", "b"} {
		w.add("hub-"+site, wire.RoleHub, site, nil)
		w.link("L", "hub-"+site, 15*time.Millisecond)
	}
	w.link("hub-a", "hub-b", 20*time.Millisecond)
	for i := range pilots {
		for _, site := range []string{"a", "b"} {
			name := fmt.Sprintf("%s%d", site, i)
			w.add(name, wire.RolePilot, site, nil)
			w.link(name, "hub-"+site, 100*time.Microsecond)
		}
	}
	return w
}

// Pilots that have a link only to their hub learn of all other nodes, and of the distance to the other
// site.
func TestGossipThroughHubs(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 4)
	w.run(90 * time.Second)
	for id, n := range w.nodes {
		if got := n.Stats().View; got != len(w.nodes)-1 {
			t.Errorf("%s knows %d of %d others", w.names[id], got, len(w.nodes)-1)
		}
		for _, e := range w.events[w.names[id]] {
			if m, ok := e.(member.Misbehaved); ok {
				t.Errorf("%s blames %s: %s", w.names[id], w.names[m.Peer.ID], m.Reason)
			}
		}
	}
	w.run(3 * time.Minute)
	for _, pair := range [][2]string{{"a0", "b0"}, {"a3", "b1"}, {"hub-a", "b2"}} {
		a, ok := w.node(pair[0]).Place()
		b, also := w.node(pair[1]).Place()
		if d := vivaldi.Distance(a, b); !ok || !also || d < 28*time.Millisecond || d > 54*time.Millisecond {
			t.Errorf("%s and %s are %v apart, want about 40ms", pair[0], pair[1], d)
		}
	}
	if w.counts[wire.KindDatagram] == 0 {
		t.Error("no datagram was sent through the hubs")
	}
}

// Hubs relay the gossip and probes of all their pilots, so pilots in a large session send few.
func TestIdleTrafficOfManyPilots(t *testing.T) {
	t.Parallel()
	const perSite = 30
	w := twoSites(t, perSite)
	w.run(5 * time.Minute)
	datagrams := 0
	w.lose = func(from, _ string, m wire.Message) bool {
		if w.peers[from].Role == wire.RolePilot && m.Kind() == wire.KindDatagram {
			datagrams++
		}
		return false
	}
	w.run(time.Minute)
	if got := datagrams / (2 * perSite); got > 20 {
		t.Errorf("each pilot sent %d datagrams in a minute, want at most 20", got)
	}
	for id, n := range w.nodes {
		if got := n.Stats().View; got < 10 {
			t.Errorf("%s knows only %d others", w.names[id], got)
		}
	}
	for _, name := range []string{"hub-b", "b0"} {
		a, _ := w.node("hub-a").Place()
		b, _ := w.node(name).Place()
		if d := vivaldi.Distance(a, b); d < 28*time.Millisecond || d > 54*time.Millisecond {
			t.Errorf("hub-a and %s are %v apart, want about 40ms", name, d)
		}
	}
}

// Waking up is most of an idle hub's cost, so few messages may arrive between its rounds of heartbeats.
func TestIdlePilotsRarelyWakeTheirHub(t *testing.T) {
	t.Parallel()
	const pilots, minutes = 25, 4
	w := newMesh(t)
	w.add("L", wire.RoleLauncher, "home", nil)
	w.add("hub", wire.RoleHub, "a", nil)
	w.link("L", "hub", 100*time.Microsecond)
	for i := range pilots {
		name := fmt.Sprint("a", i)
		w.add(name, wire.RolePilot, "a", nil)
		w.link(name, "hub", 100*time.Microsecond)
	}
	w.run(2 * time.Minute)

	var awakeUntil mono.Instant
	wakeups := 0
	w.lose = func(from, to string, _ wire.Message) bool {
		if to == "hub" && from != "L" && w.now > awakeUntil {
			wakeups++
		}
		if to == "hub" || from == "hub" {
			awakeUntil = w.now.Add(time.Millisecond)
		}
		return false
	}
	w.run(minutes * time.Minute)

	if wakeups == 0 || wakeups > pilots*minutes {
		t.Errorf("the pilots woke their hub %d times, want 1 to %d", wakeups, pilots*minutes)
	}
}

// Each pilot connects to two deputies. That must not be repeated when more pilots join.
func TestGrowingSiteKeepsItsDeputies(t *testing.T) {
	t.Parallel()
	const pilots = 30
	w := newMesh(t)
	w.direct = func(_, _ string) (time.Duration, bool) { return time.Millisecond, true }
	w.add("L", wire.RoleLauncher, "home", nil)
	w.add("hub", wire.RoleHub, "a", nil)
	w.link("L", "hub", time.Millisecond)
	for i := range pilots {
		name := fmt.Sprint("a", i)
		w.add(name, wire.RolePilot, "a", nil)
		w.link(name, "hub", time.Millisecond)
		w.run(10 * time.Second)
	}
	if got := len(w.delays) - pilots - 1; got < pilots || got > 2*pilots {
		t.Errorf("got %d links between pilots, want %d to %d", got, pilots, 2*pilots)
	}
}

// A pilot that gets no processor time must not take that for a failure of its hub.
func TestStalledPilotKeepsItsHub(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 1)
	reports := 0
	w.onUnresponsive = func(_, _ string) { reports++ }
	w.run(10 * time.Second)

	id := w.peers["a0"].ID
	stalled := w.node("a0")
	delete(w.nodes, id)
	w.run(6 * time.Second)
	w.nodes[id] = stalled
	w.do("a0", func(n *node) { n.Tick(w.now, 0) })
	w.run(10 * time.Second)
	if reports != 0 {
		t.Fatal("the stalled pilot reported its hub as unresponsive")
	}

	w.lose = func(_, to string, _ wire.Message) bool { return to == "a0" }
	w.run(5 * time.Second)
	if reports != 1 {
		t.Errorf("got %d reports of the silent hub, want 1", reports)
	}
}

// A hub drops a pilot's datagrams that have a forged source or exceed the rate limit.
func TestHostilePilot(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 2)
	w.run(10 * time.Second)
	forged := &wire.Datagram{Src: w.peers["a1"].ID, Dst: w.peers["b0"].ID, Hubs: []wire.NodeID{w.peers["hub-b"].ID}, Hops: 8,
		Body: wire.BodyOf(&wire.Placed{Coordinate: wire.Coordinate{Error: 1}})}
	w.lose = func(from, _ string, m wire.Message) bool {
		if d, ok := m.(*wire.Datagram); ok && from == "hub-a" && d.Src == forged.Src && d.Hops == forged.Hops-1 && len(d.SrcHubs) == 0 {
			t.Error("the hub forwarded a forged datagram")
		}
		return false
	}
	for range 3 {
		w.send("a0", "hub-a", forged)
	}
	w.run(time.Second / 4)
	if n := w.violations("hub-a"); n != 1 {
		t.Errorf("the hub reported %d violations, want 1", n)
	}

	mine := *forged
	mine.Src = w.peers["a0"].ID
	got := 0
	w.lose = func(from, to string, m wire.Message) bool {
		if d, ok := m.(*wire.Datagram); ok && to == "b0" && d.Src == mine.Src {
			got++
		}
		return false
	}
	for range 2000 {
		w.send("a0", "hub-a", &mine)
	}
	w.run(time.Second)
	if got < 100 || got > 300 {
		t.Errorf("the hub forwarded %d of a burst of 2000 datagrams, want 100 to 300", got)
	}
	if n := w.violations("hub-a"); n != 2 {
		t.Errorf("the hub reported %d violations, want 2: forgery and flooding", n)
	}
}

// A peer that sends cards with invalid signatures is reported once.
func TestForgedCards(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 2)
	w.run(10 * time.Second)
	for i := range 20 {
		c := &wire.Card{ID: nodeID(fmt.Sprint("nobody", i)), Role: wire.RolePilot, Site: "a", Seq: 1, Signature: make([]byte, wire.SignatureSize)}
		w.send("a0", "hub-a", &wire.Exchange{Seq: uint64(i), Entries: []wire.Entry{{Card: c}}})
		w.run(time.Second)
	}
	if n := w.violations("hub-a"); n != 1 {
		t.Errorf("the hub reported %d violations, want 1", n)
	}
	if v := w.node("hub-a").Stats().View; v > len(w.nodes)-1 {
		t.Errorf("the view has %d entries, but there are only %d nodes", v, len(w.nodes))
	}
}

// A node limits the rate at which it answers probes, even those of its hub.
func TestProbesBounded(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 1)
	w.run(10 * time.Second)
	before := w.counts[wire.KindProbeReply]
	for range 1000 {
		w.send("hub-a", "a0", &wire.Probe{Seq: 1, Coordinate: wire.Coordinate{Error: 1}})
	}
	w.run(time.Second / 2)
	if n := w.counts[wire.KindProbeReply] - before; n < 100 || n > 200 {
		t.Errorf("the node answered %d of a burst of 1000 probes, want 100 to 200", n)
	}
	if n := w.violations("a0"); n != 1 {
		t.Errorf("the node reported %d violations, want 1", n)
	}
}

// A datagram is dropped if it has no hops left, no route, or a circular route.
func TestUndeliverableDatagramsAreDropped(t *testing.T) {
	t.Parallel()
	w := twoSites(t, 1)
	w.run(10 * time.Second)
	body := wire.BodyOf(&wire.Placed{Coordinate: wire.Coordinate{Error: 1}})
	for name, d := range map[string]*wire.Datagram{
		"no hops":  {Dst: w.peers["b0"].ID, Hubs: []wire.NodeID{w.peers["hub-b"].ID}},
		"nowhere":  {Dst: nodeID("nobody"), Hops: 8},
		"a circle": {Dst: nodeID("nobody"), Hops: 8, Route: []wire.NodeID{w.peers["hub-b"].ID, w.peers["L"].ID, w.peers["hub-a"].ID}},
	} {
		d.Src = w.peers["a0"].ID
		d.Body = body
		lost := uint64(0)
		sent := w.counts[wire.KindDatagram]
		for _, n := range w.nodes {
			lost -= n.Stats().Lost
		}
		w.lose = func(_, _ string, m wire.Message) bool {
			x, ok := m.(*wire.Datagram)
			return !ok || x.Src != d.Src || x.Dst != d.Dst
		}
		w.send("a0", "hub-a", d)
		w.run(time.Second)
		w.lose = nil
		for _, n := range w.nodes {
			lost += n.Stats().Lost
		}
		if hops := w.counts[wire.KindDatagram] - sent; lost != 1 || hops > 1+wire.MaxHops {
			t.Errorf("%s: the datagram was dropped %d times after %d hops, want once within the hop limit", name, lost, hops)
		}
		w.run(10 * time.Second)
	}
}

// A pilot that reports a false coordinate has little effect on the coordinates of other nodes, and gossip
// continues.
func TestFalseCoordinatesHaveLittleEffect(t *testing.T) {
	t.Parallel()
	for name, place := range map[string]wire.Coordinate{
		"distant with minimal error": {Position: wire.Position{wire.MaxPosition, -wire.MaxPosition, wire.MaxPosition, 0}, Height: wire.MaxHeight, Error: wire.MinError},
		"everywhere":                 {Error: wire.MinError},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := twoSites(t, 10)
			falsified := 0
			var falsify func(m wire.Message) bool
			falsify = func(m wire.Message) bool {
				switch m := m.(type) {
				case *wire.Probe:
					m.Coordinate = place
				case *wire.ProbeReply:
					m.Coordinate = place
				case *wire.Placed:
					m.Coordinate = place
				case *wire.Datagram:
					in, err := m.Body.Message()
					if err != nil || !falsify(in) {
						return false
					}
					m.Body = wire.BodyOf(in)
				default:
					return false
				}
				falsified++
				return true
			}
			w.lose = func(from, _ string, m wire.Message) bool {
				if from == "b0" {
					falsify(m)
				}
				return false
			}
			w.run(5 * time.Minute)
			if falsified < 20 {
				t.Fatalf("only %d coordinates were falsified, want at least 20", falsified)
			}
			for _, pair := range [][2]string{{"a0", "b1"}, {"a3", "b2"}, {"hub-a", "b3"}, {"hub-a", "hub-b"}} {
				a, ok := w.node(pair[0]).Place()
				b, also := w.node(pair[1]).Place()
				if d := vivaldi.Distance(a, b); !ok || !also || d < 28*time.Millisecond || d > 54*time.Millisecond {
					t.Errorf("%s and %s are %v apart, want about 40ms", pair[0], pair[1], d)
				}
			}
			if got := w.node("L").Stats().View; got != len(w.nodes)-1 {
				t.Errorf("the launcher knows %d of %d others", got, len(w.nodes)-1)
			}
		})
	}
}
