package routing

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of the [Graph] of links between hubs.
const (
	MaxVertices    = 1024             // maximum number of relaying nodes in the routing graph, including this one
	maxServing     = 16               // maximum number of neighbouring pilots that are accepted as relays in place of a hub
	pilotLinks     = 8                // links that a relaying pilot may announce
	UnreachableTTL = 10 * time.Minute // how long a node that cannot be reached is remembered
)

// Delays and rate limits of link-state announcements.
const (
	gatherDelay        = 200 * time.Millisecond // delay to announce several new links together
	redundantLinkDelay = 5 * time.Second        // delay to announce a link to a node that is already reachable, so that its round-trip time is known by then
	firstRTTDelay      = 400 * time.Millisecond // delay to announce the first round-trip times of several new links together
	rttUpdateDelay     = 20 * time.Second       // delay for a link-state announcement that only updates a round-trip time
	issueBurst         = 8                      // number of link-state announcements that this node may issue in a burst
	issueInterval      = 2 * time.Second        // sustained interval between this node's link-state announcements
	acceptBurst        = 2 * issueBurst         // number of link-state announcements accepted from one node in a burst
	acceptInterval     = issueInterval / 2      // sustained interval at which one node's link-state announcements are accepted
	expiryInterval     = time.Minute
)

// routeBackoff paces the computation of routes while the graph keeps changing.
var routeBackoff = backoff.Policy{First: 50 * time.Millisecond, Max: time.Second}

// Costs for choosing the best route over hubs, in microseconds.
const (
	unknownRTT   = 50_000     // round-trip time that is assumed for a link that has not been measured
	hopCost      = 250        // cost of each hop of a route, in addition to the link's round-trip time
	launcherCost = 10_000_000 // extra cost of a route through a launcher, which may be a laptop with a slow connection
	maxRTTChange = 4          // a round-trip time is announced again when it changes by 1/maxRTTChange
)

// A Peer identifies a node in the routing graph, or a neighbour of this node.
type Peer struct {
	ID   wire.NodeID
	Role wire.Role
	Site string
}

// Config configures a [Graph].
type Config struct {
	Peer // the node itself
	// Sign fills in the Proof and Signature fields of this node's link-state announcement.
	Sign func(*wire.LinkState)
	// Verify reports whether a link-state announcement was signed by the node in its Origin field, and
	// whether that node is a member of the session with the stated role and site. It is called at most once
	// for each accepted announcement, after all limits are checked, and must not retain its argument.
	Verify func(*wire.LinkState) bool
}

// A Send is a message that the caller must send over the link to a neighbour.
type Send struct {
	To  wire.NodeID
	Msg wire.Message
}

// Effects are the messages to send and the changes that a Graph reports.
type Effects struct {
	Sends []Send
	// Routes is nil unless a route has changed. It maps each reachable node to the hops of its route, from
	// this node's neighbour to the destination. Neither the map nor its slices are modified later.
	Routes map[wire.NodeID][]wire.NodeID
	Up     []Peer // nodes that have become reachable
}

// Stats holds counters since the Graph was created.
type Stats struct {
	Issued   uint64 // link-state announcements that this node issued
	Accepted uint64 // received link-state announcements that were new
	Old      uint64 // received link-state announcements that were not new
	Limited  uint64 // link-state announcements dropped by the rate limit or the limits on nodes
	Forged   uint64 // link-state announcements that were forged, or that the neighbour may not forward
	Computed uint64 // how often all routes were computed
}

// A Graph is one node's link-state database: the nodes that relay traffic, the links between them, and the
// routes to them. Its methods must be called by one goroutine at a time, and their now argument must never
// decrease.
type Graph struct {
	cfg   Config
	fx    Effects
	stats Stats
	next  mono.Instant

	vertices   map[wire.NodeID]*vertex
	order      []*vertex // sorted by ID
	self       *vertex
	closed     bool
	issueLimit bucket
	issueAt    mono.Instant // when this node's next link-state announcement is due; 0 if none is
	expireAt   mono.Instant

	neighbours       map[wire.NodeID]*neighbour
	sortedNeighbours []*neighbour // sorted by ID
	scheduled        []*neighbour // neighbours with messages to send, now or later

	dirty   bool // routes must be recomputed
	pathAt  mono.Instant
	pause   time.Duration
	routes  map[wire.NodeID][]wire.NodeID
	scratch paths
}

// A vertex is the graph's state for one node.
type vertex struct {
	Peer
	state       *wire.LinkState // the node's newest link-state announcement; nil for a neighbour that has issued none
	acceptLimit bucket
	index       int // position in Graph.order
	route       []wire.NodeID
	rtt         time.Duration
	reached     mono.Instant // when the node was last reachable, or first became known
}

// New returns a routing graph that contains only this node.
func New(cfg Config, now mono.Instant) *Graph {
	g := &Graph{
		cfg:        cfg,
		vertices:   make(map[wire.NodeID]*vertex),
		neighbours: make(map[wire.NodeID]*neighbour),
		routes:     make(map[wire.NodeID][]wire.NodeID),
		issueLimit: newBucket(now, issueBurst),
		expireAt:   now.Add(expiryInterval),
	}
	g.self = g.vertex(cfg.Peer, now)
	g.settle(now)
	return g
}

// vertex returns a node's vertex, a new one when it is not known.
func (g *Graph) vertex(p Peer, now mono.Instant) *vertex {
	v := g.vertices[p.ID]
	if v == nil {
		v = &vertex{Peer: p, acceptLimit: newBucket(now, acceptBurst), reached: now}
		g.vertices[p.ID] = v
		i, _ := slices.BinarySearchFunc(g.order, p.ID, func(v *vertex, id wire.NodeID) int { return v.ID.Compare(id) })
		g.order = slices.Insert(g.order, i, v)
		for ; i < len(g.order); i++ {
			g.order[i].index = i
		}
	}
	return v
}

// expire removes the nodes that have been unreachable for [UnreachableTTL].
func (g *Graph) expire(now mono.Instant) {
	g.order = slices.DeleteFunc(g.order, func(v *vertex) bool {
		inUse := v == g.self || v.route != nil || g.neighbours[v.ID] != nil
		if inUse || now.Sub(v.reached) < UnreachableTTL {
			return false
		}
		delete(g.vertices, v.ID)
		return true
	})
	for i, v := range g.order {
		v.index = i
	}
}

// LinkUp records a link to a hub, a launcher or a pilot. The caller must have authenticated the peer's
// details. A second LinkUp without a LinkDown means that an older link was replaced.
func (g *Graph) LinkUp(now mono.Instant, p Peer) {
	if p.ID == g.cfg.ID || p.ID.IsZero() {
		return
	}
	n := &neighbour{Peer: p, relays: p.Role != wire.RolePilot}
	if old := g.neighbours[p.ID]; old != nil {
		n.rtt = old.rtt
	}

	g.neighbours[p.ID] = n
	i, found := slices.BinarySearchFunc(g.sortedNeighbours, p.ID, func(n *neighbour, id wire.NodeID) int { return n.ID.Compare(id) })
	if found {
		g.sortedNeighbours[i] = n
	} else {
		g.sortedNeighbours = slices.Insert(g.sortedNeighbours, i, n)
	}

	if v := g.vertices[p.ID]; v != nil && v.state != nil && len(v.state.Links) > 0 {
		n.relays = true // the peer has announced links before, so it relays even if it is a pilot
	}
	if n.relays {
		n.exchange = new(exchange)
		g.startExchange(now, n)
	}
	g.settle(now)
}

// startExchange starts the exchange of link-state announcements with a neighbour that relays.
func (g *Graph) startExchange(now mono.Instant, n *neighbour) {
	n.listDeadline = now.Add(listTimeout)
	if g.cfg.Role == wire.RolePilot {
		// Do not wait for the neighbour to list its link-state announcements: it does so only after this
		// pilot has announced its own links.
		n.listDeadline = now
	}
	if len(g.vertices) < MaxVertices || g.vertices[n.ID] != nil {
		g.vertex(n.Peer, now)
	}
	g.sendHeld(n)
	at := now.Add(gatherDelay)
	if v := g.vertices[n.ID]; v != nil && v.route != nil && !g.needsLauncher(v.route) {
		at = now.Add(redundantLinkDelay)
	}
	g.declare(at)
	g.dirty = true
}

// needsLauncher reports whether a launcher relays on a route. A link that avoids it is urgent news, because the
// launcher lets only connected sites continue a job together, and may go offline at any time.
func (g *Graph) needsLauncher(route []wire.NodeID) bool {
	return slices.ContainsFunc(route[:len(route)-1], func(id wire.NodeID) bool {
		v := g.vertices[id]
		return v != nil && v.Role == wire.RoleLauncher
	})
}

// LinkDown records that the link to a neighbour has closed. Routes over it are replaced at once.
func (g *Graph) LinkDown(now mono.Instant, id wire.NodeID) {
	n := g.neighbours[id]
	if n == nil {
		return
	}
	delete(g.neighbours, id)
	g.sortedNeighbours = slices.DeleteFunc(g.sortedNeighbours, func(n *neighbour) bool { return n.ID == id })
	if n.relays {
		g.declare(now)
		g.dirty = true
		g.pathAt = now
	}
	g.settle(now)
}

// Close announces that this node no longer relays, because it is about to leave or is a pilot that no
// longer relays in place of its hub.
func (g *Graph) Close(now mono.Instant) {
	g.closed = true
	g.declare(now)
	g.issueLimit.tokens = max(g.issueLimit.tokens, 1)
	g.settle(now)
}

// Measured records a sample of the round-trip time to a neighbour.
func (g *Graph) Measured(now mono.Instant, id wire.NodeID, rtt time.Duration) {
	n := g.neighbours[id]
	if n == nil || rtt < 0 {
		return
	}
	if n.sample(uint32(min(max(rtt/time.Microsecond, 1), wire.MaxRTT*1000))) && n.relays {
		at := now.Add(rttUpdateDelay)
		if n.declared == 0 {
			at = now.Add(firstRTTDelay)
		}
		g.declare(at)
	}
	g.settle(now)
}

// declare schedules this node's next link-state announcement for no later than at.
func (g *Graph) declare(at mono.Instant) {
	if g.issueAt == 0 || at < g.issueAt {
		g.issueAt = max(at, 1)
	}
}

// Tick performs the work that is due. Call it at [Graph.Next]. Extra calls are harmless.
func (g *Graph) Tick(now mono.Instant) { g.settle(now) }

// Next returns the time at which Tick should be called.
func (g *Graph) Next() mono.Instant { return g.next }

// Ready returns the messages to send and the changes of routes that have accumulated since the last call
// of Ready.
func (g *Graph) Ready() Effects {
	fx := g.fx
	g.fx = Effects{}
	return fx
}

// settle runs after every input. It issues a link-state announcement if one is due, recomputes routes,
// sends messages, and schedules the next Tick.
func (g *Graph) settle(now mono.Instant) {
	if g.issueAt != 0 && now >= g.issueAt {
		g.issueStatement(now)
	}
	if g.dirty && now >= g.pathAt {
		g.compute(now)
	}
	if now >= g.expireAt {
		g.expire(now)
		g.expireAt = now.Add(expiryInterval)
	}

	g.next = g.expireAt
	if g.issueAt != 0 {
		g.next = min(g.next, g.issueAt)
	}
	if g.dirty {
		g.next = min(g.next, g.pathAt)
	}

	g.scheduled = slices.DeleteFunc(g.scheduled, func(n *neighbour) bool {
		if g.neighbours[n.ID] != n {
			return true // the neighbour's link has closed
		}
		g.flush(now, n)
		if n.wakeAt != 0 {
			g.next = min(g.next, n.wakeAt)
		}
		n.scheduled = n.wakeAt != 0
		return !n.scheduled
	})

	g.next = max(g.next, now+1)
}

// issueStatement creates this node's link-state announcement and queues it for the neighbours.
func (g *Graph) issueStatement(now mono.Instant) {
	if ok, at := g.issueLimit.take(now, issueBurst, issueInterval); !ok {
		g.issueAt = at
		return
	}
	g.issueAt = 0
	s := &wire.LinkState{Origin: g.cfg.ID, Role: g.cfg.Role, Site: g.cfg.Site, Seq: 1}
	if g.self.state != nil {
		s.Seq = g.self.state.Seq + 1
	}
	for _, n := range g.declarable() {
		n.declared = n.rtt
		s.Links = append(s.Links, wire.HubLink{ID: n.ID, RTT: n.rtt})
	}
	g.cfg.Sign(s)
	g.self.state = s
	g.stats.Issued++
	g.spread(g.self, nil)
	g.dirty = true
}

// declarable returns the neighbours to list in this node's link-state announcement, sorted by ID. If there
// are too many, it keeps the nearest.
func (g *Graph) declarable() []*neighbour {
	if g.closed {
		return nil
	}
	list := slices.DeleteFunc(slices.Clone(g.sortedNeighbours), func(n *neighbour) bool { return !n.relays })
	for len(list) > wire.MaxLinks {
		worst := 0
		for i, n := range list {
			if n.cost() > list[worst].cost() {
				worst = i
			}
		}
		list = slices.Delete(list, worst, worst+1)
	}
	return list
}

// Hubs returns the other reachable nodes that relay, sorted by ID.
func (g *Graph) Hubs() []Peer {
	var list []Peer
	for _, v := range g.order {
		if v.route != nil {
			list = append(list, v.Peer)
		}
	}
	return list
}

// Links returns the links that a node has announced, and whether any announcement of that node is known.
// The caller must not modify the list.
func (g *Graph) Links(id wire.NodeID) ([]wire.HubLink, bool) {
	v := g.vertices[id]
	if v == nil || v.state == nil {
		return nil, false
	}
	return v.state.Links, true
}

// bucket is a token bucket.
type bucket struct {
	tokens int
	at     mono.Instant // when the last token was added
}

func newBucket(now mono.Instant, burst int) bucket { return bucket{burst, now} }

// take takes a token. If there is none, it returns false and the time at which there will be one.
func (b *bucket) take(now mono.Instant, burst int, every time.Duration) (bool, mono.Instant) {
	if n := int(now.Sub(b.at) / every); n > 0 {
		b.tokens = min(b.tokens+n, burst)
		b.at = b.at.Add(time.Duration(n) * every)
	}
	if b.tokens == 0 {
		return false, b.at.Add(every)
	}
	b.tokens--
	return true, 0
}
