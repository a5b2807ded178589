package liveness_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/sim"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A world is a simulated session. Each site has a hub and pilots. Each hub has links to some other hubs
// and to the launcher.
type world struct {
	t       testing.TB
	k       *sim.Kernel
	nodes   []*node
	byID    map[wire.NodeID]*node
	hubs    []*node
	loss    float64
	side    func(*node) bool // returns a node's side of the partition; nil if there is no partition
	starve  bool             // all nodes but the launcher pause from time to time
	sent    map[wire.Kind]int
	bytes   int
	encoded int
}

type node struct {
	w      *world
	n      int
	member liveness.Member
	d      *liveness.Detector
	links  map[wire.NodeID]bool
	dead   bool
	diedAt time.Duration
	paused bool
	inbox  []func()
	timer  time.Duration
	lanes  map[wire.NodeID]*sim.Lane

	batches   []batch
	condemned bool
	suspected int
}

type batch struct {
	at    time.Duration
	nodes []wire.NodeID
}

func newWorld(t testing.TB, seed uint64) *world {
	return &world{t: t, k: sim.New(seed), byID: make(map[wire.NodeID]*node), sent: make(map[wire.Kind]int)}
}

func (w *world) add(role wire.Role, site string, hubOf wire.NodeID) *node {
	n := &node{w: w, n: len(w.nodes), links: make(map[wire.NodeID]bool), lanes: make(map[wire.NodeID]*sim.Lane)}
	binary.BigEndian.PutUint64(n.member.ID[:], uint64(n.n+1)*0x9e3779b97f4a7c15)
	n.member.ID[15] = 1
	n.member.Role, n.member.Site, n.member.Hub = role, site, hubOf
	n.d = liveness.New(liveness.Config{ID: n.member.ID, Role: role, Site: site, Seed: w.k.Rand().Uint64()}, w.k.Now())
	w.nodes = append(w.nodes, n)
	w.byID[n.member.ID] = n
	if role == wire.RoleHub {
		w.hubs = append(w.hubs, n)
	}
	n.arm()
	return n
}

// build returns a running session. The hubs form a ring, in which each has links to up to two neighbours
// on each side.
func build(t testing.TB, seed uint64, sites, pilots int) *world {
	w := newWorld(t, seed)
	launcher := w.add(wire.RoleLauncher, "", wire.NodeID{})
	for s := range sites {
		w.add(wire.RoleHub, fmt.Sprint("site", s), wire.NodeID{})
	}
	for i, h := range w.hubs {
		w.connect(launcher, h)
		for j := 1; j <= 2; j++ {
			if o := w.hubs[(i+j)%sites]; o != h {
				w.connect(h, o)
			}
		}
		for _, o := range w.hubs {
			h.d.Join(w.k.Now(), o.member)
		}
		h.d.Join(w.k.Now(), launcher.member)
		launcher.d.Join(w.k.Now(), h.member)
		for range pilots {
			w.attach(w.add(wire.RolePilot, h.member.Site, h.member.ID), h)
		}
	}
	w.k.Run(w.k.Now() + 5*time.Second)
	return w
}

// attach makes h the hub that serves pilot p.
func (w *world) attach(p, h *node) {
	p.member.Hub = h.member.ID
	w.connect(p, h)
	for _, n := range w.nodes {
		if n.dead {
			continue
		}
		if n == h || n.member.Role == wire.RoleLauncher || n.member.Role == wire.RoleHub && n.links[p.member.ID] {
			n.do(func() { n.d.Join(w.k.Now(), p.member) })
		}
	}
	p.do(func() { p.d.Join(w.k.Now(), h.member) })
}

// do runs f on the node, at once or when its pause ends.
func (n *node) do(f func()) {
	switch {
	case n.dead:
	case n.paused:
		n.inbox = append(n.inbox, f)
	default:
		f()
		n.act()
	}
}

func (n *node) act() {
	now := n.w.k.Now()
	fx := n.d.Ready()
	for _, s := range fx.Sends {
		n.w.send(n, s)
	}
	for _, b := range fx.Deaths {
		if !slices.IsSortedFunc(b.Nodes, wire.NodeID.Compare) || b.Reason.IsZero() {
			n.w.t.Errorf("%v: batch %v is not sorted or has no reason", now, b)
		}
		n.batches = append(n.batches, batch{now, b.Nodes})
	}
	n.condemned = n.condemned || fx.DeclaredDead
	n.suspected += len(fx.Suspected)
	n.arm()
}

// arm sets the node's timer. The timers of starving nodes fire late.
func (n *node) arm() {
	next := n.d.Next()
	if n.timer == next {
		return
	}
	n.timer = next
	at := next
	if n.w.starve {
		at += n.w.k.Between(0, 120*time.Millisecond)
	}
	n.w.k.At(at, func() {
		if n.timer == next && !n.dead && !n.paused {
			n.timer = 0
			n.d.Tick(n.w.k.Now())
			n.act()
		}
	})
}

func (w *world) connect(a, b *node) {
	for _, e := range [2][2]*node{{a, b}, {b, a}} {
		e[0].links[e[1].member.ID] = true
		e[0].do(func() { e[0].d.LinkUp(w.k.Now(), e[1].member.ID, e[1].member.Role) })
	}
}

// disconnect closes a link and notifies both ends.
func (w *world) disconnect(a, b *node) {
	for _, e := range [2][2]*node{{a, b}, {b, a}} {
		if !e[0].links[e[1].member.ID] {
			continue
		}
		delete(e[0].links, e[1].member.ID)
		w.k.After(w.k.Between(0, 50*time.Millisecond), func() {
			e[0].do(func() { e[0].d.LinkDown(w.k.Now(), e[1].member.ID) })
		})
	}
}

// kill stops a node. If closed is set, its peers see their links close, as when a process is killed.
// Otherwise they see nothing, as when a host loses power.
func (w *world) kill(n *node, closed bool) {
	if n.dead {
		return
	}
	n.dead, n.diedAt = true, w.k.Now()
	for _, o := range w.nodes {
		if closed && o.links[n.member.ID] {
			w.disconnect(n, o)
		}
	}
}

// route returns the nodes that a message crosses, ending with the receiver. It returns nil if there is no
// route.
func (w *world) route(from, to, relay *node) []*node {
	if from.links[to.member.ID] && relay == nil {
		return []*node{to}
	}
	var hops []*node
	at := from
	step := func(n *node) bool {
		if n != nil && n != at {
			hops = append(hops, n)
			at = n
		}
		return n != nil && !n.dead
	}
	hubOf := func(n *node) *node {
		if n.member.Role != wire.RolePilot {
			return n
		}
		if h := w.byID[n.member.Hub]; h != nil && n.links[h.member.ID] {
			return h
		}
		for _, h := range w.hubs {
			if n.links[h.member.ID] && !h.dead {
				return h
			}
		}
		return nil
	}
	if relay != nil && (!from.links[relay.member.ID] || !step(relay)) {
		return nil
	}
	if !step(hubOf(from)) || !step(hubOf(to)) {
		return nil
	}
	step(to)
	return hops
}

func (w *world) send(from *node, s liveness.Send) {
	to, relay := w.byID[s.To], w.byID[s.Relay]
	w.sent[s.Msg.Kind()]++
	m := s.Msg
	if w.encoded++; w.encoded%8 == 0 {
		b := wire.Encode(m)
		w.bytes += len(b)
		decoded, err := wire.Decode(b)
		if err != nil {
			w.t.Fatal(err)
		}
		m = decoded
	}
	if to == nil {
		return
	}
	linked := from.links[s.To] && relay == nil
	w.hop(from, from, w.route(from, to, relay), linked, m)
}

// hop delivers a message to the next node of its route. A paused node forwards the message after its
// pause.
func (w *world) hop(origin, from *node, hopsLeft []*node, linked bool, m wire.Message) {
	if len(hopsLeft) == 0 || w.k.Chance(w.loss) || w.side != nil && w.side(from) != w.side(hopsLeft[0]) {
		return
	}
	next := hopsLeft[0]
	w.k.Trace(uint64(from.n), uint64(next.n), uint64(m.Kind()))
	l := from.lanes[next.member.ID]
	if l == nil {
		l = new(sim.Lane)
		from.lanes[next.member.ID] = l
	}
	delay := 20 * time.Millisecond
	if from.member.Site == next.member.Site {
		delay = time.Millisecond
	}
	w.k.At(l.Arrive(w.k, sim.Path{Delay: delay, Jitter: delay}), func() {
		next.do(func() {
			switch {
			case len(hopsLeft) > 1:
				w.hop(origin, next, hopsLeft[1:], false, m)
			case linked && next.links[origin.member.ID]:
				next.d.NoteContact(w.k.Now(), origin.member.ID)
				next.d.Receive(w.k.Now(), origin.member.ID, m)
			case !linked:
				next.d.Receive(w.k.Now(), origin.member.ID, m)
			}
		})
	})
}

// starving makes all nodes except launchers pause repeatedly, for 1 to 8 seconds each time. The mean time
// between two pauses is about run.
func (w *world) starving(run time.Duration) {
	w.starve = true
	for _, n := range w.nodes {
		if n.member.Role != wire.RoleLauncher {
			w.k.After(w.k.Between(0, run), func() { w.pause(n, run) })
		}
	}
}

func (w *world) pause(n *node, run time.Duration) {
	if !w.starve {
		return
	}
	n.paused = true
	w.k.After(w.k.Between(time.Second, 8*time.Second), func() {
		n.paused = false
		inbox := n.inbox
		n.inbox = nil
		if n.dead {
			return
		}
		// The overdue timer and the waiting messages are handled in random order.
		if w.k.Chance(0.5) {
			n.d.Tick(w.k.Now())
			n.act()
		}
		for _, f := range inbox {
			n.do(f)
		}
		n.timer = 0
		n.arm()
		// Let the node run long enough to act. Otherwise two pauses would merge into one of more than 8
		// seconds.
		w.k.After(w.k.Between(200*time.Millisecond, 2*run), func() { w.pause(n, run) })
	})
}

// falseDeaths describes each case in which a live node was declared dead.
func (w *world) falseDeaths() (list []string) {
	for _, n := range w.nodes {
		for _, b := range n.batches {
			for _, id := range b.nodes {
				if x := w.byID[id]; !x.dead || x.diedAt > b.at {
					list = append(list, fmt.Sprintf("%v: %s %d declared %s %d dead", b.at, n.member.Role, n.n, x.member.Role, x.n))
				}
			}
		}
		if n.condemned && !n.dead {
			list = append(list, fmt.Sprintf("%s %d is condemned", n.member.Role, n.n))
		}
	}
	return list
}

// deathReports returns when n first and last reported the death of any of the given nodes, in how many
// batches, and how many of the deaths it has not reported.
func (n *node) deathReports(of []*node) (first, last time.Duration, batches, missing int) {
	first = -1
	for _, b := range n.batches {
		hit := false
		for _, x := range of {
			if slices.Contains(b.nodes, x.member.ID) {
				hit = true
			}
		}
		if hit {
			batches++
			if first < 0 {
				first = b.at
			}
			last = b.at
		}
	}
	for _, x := range of {
		if !slices.ContainsFunc(n.batches, func(b batch) bool { return slices.Contains(b.nodes, x.member.ID) }) {
			missing++
		}
	}
	return first, last, batches, missing
}
