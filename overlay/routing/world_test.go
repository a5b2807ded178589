package routing_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/sim"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func nodeID(n int) (id wire.NodeID) {
	// Spread the IDs uniformly, like real digests.
	binary.BigEndian.PutUint64(id[:], uint64(n+1)*0x9e3779b97f4a7c15)
	binary.BigEndian.PutUint32(id[12:], uint32(n+1))
	return id
}

// world is a simulated network of nodes that relay.
type world struct {
	t        testing.TB
	k        *sim.Kernel
	loss     float64
	nodes    []*node
	byID     map[wire.NodeID]*node
	links    map[[2]int]*trueLink // one entry for both directions
	group    func(n int) int      // returns a node's side of the partition; nil if there is no partition
	messages int
	states   int // number of statements in those messages
	bytes    int
}

type node struct {
	w     *world
	n     int
	peer  routing.Peer
	g     *routing.Graph
	dead  bool
	timer mono.Instant
}

type trueLink struct {
	rtt        time.Duration
	up         bool
	generation int // incremented when the link reopens, so that messages sent earlier are lost
	lane       [2]sim.Lane
}

func newWorld(t testing.TB, seed uint64) *world {
	return &world{t: t, k: sim.New(seed), byID: make(map[wire.NodeID]*node), links: make(map[[2]int]*trueLink)}
}

func (w *world) add(role wire.Role) *node {
	n := &node{w: w, n: len(w.nodes)}
	n.peer = routing.Peer{ID: nodeID(n.n), Role: role, Site: fmt.Sprint("site", n.n)}
	n.g = routing.New(trusting(n.peer), w.k.Now())
	w.nodes = append(w.nodes, n)
	w.byID[n.peer.ID] = n
	n.act()
	return n
}

// act carries out the effects of the node's graph and sets its timer.
func (n *node) act() {
	fx := n.g.Ready()
	for _, s := range fx.Sends {
		n.w.send(n, n.w.byID[s.To], s.Msg)
	}
	if fx.Routes != nil {
		n.w.checkRoutes(n, fx.Routes)
	}
	if next := n.g.Next(); n.timer == 0 || next < n.timer {
		n.timer = next
		n.w.k.At(next, func() {
			if n.timer != next || n.dead {
				return
			}
			n.timer = 0
			n.g.Tick(n.w.k.Now())
			n.act()
		})
	}
}

// checkRoutes checks the invariants of routes: each ends at its destination, respects the hop limit, and
// crosses no node twice.
func (w *world) checkRoutes(n *node, routes map[wire.NodeID][]wire.NodeID) {
	for dst, route := range routes {
		if len(route) == 0 || len(route) > wire.MaxHops || route[len(route)-1] != dst {
			w.t.Fatalf("%v: route to %s: %v", w.k.Now(), dst.Short(), route)
		}
		for i, id := range route {
			if id == n.peer.ID || slices.Contains(route[:i], id) {
				w.t.Fatalf("%v: route to %s has a loop: %v", w.k.Now(), dst.Short(), route)
			}
		}
	}
}

func (w *world) link(a, b int) *trueLink {
	if a > b {
		a, b = b, a
	}
	return w.links[[2]int{a, b}]
}

func (w *world) send(from, to *node, m wire.Message) {
	w.messages++
	if m, ok := m.(*wire.LinkStates); ok {
		w.states += len(m.States)
	}
	if w.messages%16 == 0 {
		b := wire.Encode(m)
		w.bytes += len(b)
		decoded, err := wire.Decode(b)
		if err != nil {
			w.t.Fatal(err)
		}
		m = decoded
	}
	l := w.link(from.n, to.n)
	if l == nil || !l.up || w.k.Chance(w.loss) {
		return
	}
	life := l.generation
	dir := 0
	if from.n > to.n {
		dir = 1
	}
	w.k.At(l.lane[dir].Arrive(w.k, sim.Path{Delay: l.rtt / 2, Jitter: l.rtt / 10}), func() {
		if l.up && l.generation == life && !to.dead {
			to.g.Receive(w.k.Now(), from.peer.ID, m)
			to.act()
		}
	})
}

// connect opens a link. Each end is notified after its own random delay.
func (w *world) connect(a, b *node, rtt time.Duration) {
	key := [2]int{min(a.n, b.n), max(a.n, b.n)}
	l := w.links[key]
	if l == nil {
		l = &trueLink{rtt: rtt}
		w.links[key] = l
	}
	if l.up || a.dead || b.dead || (w.group != nil && w.group(a.n) != w.group(b.n)) {
		return
	}
	l.up = true
	l.generation++
	life := l.generation
	for _, e := range [2][2]*node{{a, b}, {b, a}} {
		w.k.After(w.k.Between(0, l.rtt), func() {
			if l.up && l.generation == life && !e[0].dead {
				e[0].g.LinkUp(w.k.Now(), e[1].peer)
				e[0].g.Measured(w.k.Now(), e[1].peer.ID, l.rtt)
				e[0].act()
			}
		})
	}
}

// cut closes a link. Each end is notified after its own random delay.
func (w *world) cut(a, b *node) {
	l := w.link(a.n, b.n)
	if l == nil || !l.up {
		return
	}
	l.up = false
	life := l.generation
	for _, e := range [2][2]*node{{a, b}, {b, a}} {
		w.k.After(w.k.Between(0, 2*l.rtt), func() {
			if l.generation == life && !e[0].dead {
				e[0].g.LinkDown(w.k.Now(), e[1].peer.ID)
				e[0].act()
			}
		})
	}
}

func (w *world) kill(n *node) {
	for _, o := range w.nodes {
		w.cut(n, o)
	}
	n.dead = true
}

// partition closes all links between groups. A nil group reopens all closed links.
func (w *world) partition(group func(n int) int) {
	w.group = group
	for i := range w.nodes {
		for j := range i {
			l := w.link(i, j)
			switch {
			case l == nil:
			case group != nil && group(i) != group(j):
				w.cut(w.nodes[i], w.nodes[j])
			case group == nil && !l.up:
				w.connect(w.nodes[i], w.nodes[j], l.rtt)
			}
		}
	}
}

const infinity = math.MaxInt64 / 4

// cost returns the routing cost of the link between i and j, or infinity if there is no open link.
func (w *world) cost(i, j int) int64 {
	l := w.link(i, j)
	if l == nil || !l.up {
		return infinity
	}
	return int64(l.rtt/time.Microsecond) + 250
}

// floyd returns the least cost between all pairs of nodes without a hop limit (Floyd-Warshall), and the
// fewest links of a route with that cost. Launchers are crossed as a last resort.
func (w *world) floyd() (cost [][]int64, hops [][]int) {
	n := len(w.nodes)
	cost = make([][]int64, n)
	hops = make([][]int, n)
	for i := range n {
		cost[i] = make([]int64, n)
		hops[i] = make([]int, n)
		for j := range n {
			cost[i][j] = w.cost(i, j)
			hops[i][j] = 1
		}
	}
	for k := range n {
		launcherCost := int64(0)
		if w.nodes[k].peer.Role == wire.RoleLauncher {
			launcherCost = 10_000_000
		}
		for i := range n {
			if i == k || cost[i][k] >= infinity {
				continue
			}
			for j := range n {
				c := cost[i][k] + launcherCost + cost[k][j]
				h := hops[i][k] + hops[k][j]
				if j != i && j != k &&
					(c < cost[i][j] || (c == cost[i][j] && h < hops[i][j])) {
					cost[i][j] = c
					hops[i][j] = h
				}
			}
		}
	}
	return cost, hops
}

// compareRoutes compares all routes with the optimal ones. It returns the numbers of wrong routes, of
// pairs, and of pairs whose optimal route exceeds the hop limit.
func (w *world) compareRoutes() (wrong, pairs, long int) {
	cost, hops := w.floyd()
	for _, a := range w.nodes {
		if a.dead {
			continue
		}
		routes := a.g.Routes()
		reachable := 0
		for _, b := range w.nodes {
			if a == b || b.dead {
				continue
			}
			pairs++
			route := routes[b.peer.ID]
			if route != nil {
				reachable++
			}
			c := cost[a.n][b.n]
			if c < infinity && hops[a.n][b.n] > wire.MaxHops {
				long++ // the optimal route has too many hops, so accept any valid one
				if route != nil && w.routeCost(a, route) < c {
					wrong++
				}
				continue
			}
			if (c < infinity) != (route != nil) || (route != nil && w.routeCost(a, route) != c) {
				wrong++
			}
		}
		if len(routes) != reachable {
			wrong += len(routes) - reachable // routes to dead nodes
		}
	}
	return wrong, pairs, long
}

// routeCost returns the true cost of a route.
func (w *world) routeCost(from *node, route []wire.NodeID) int64 {
	sum := int64(0)
	at := from
	for _, id := range route {
		to := w.byID[id]
		if at != from && at.peer.Role == wire.RoleLauncher {
			sum += 10_000_000
		}
		sum += w.cost(at.n, to.n)
		at = to
	}
	return min(sum, infinity)
}

// trusting returns the configuration of a graph that accepts every signature.
func trusting(p routing.Peer) routing.Config {
	return routing.Config{Peer: p, Sign: func(*wire.LinkState) {}, Verify: func(*wire.LinkState) bool { return true }}
}
