package transport

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// hubTableSize limits a hubTable. It holds at least this many of the most recently used nodes, and at
// most twice as many.
const hubTableSize = 16 << 10

// A hubTable caches which hubs relay to which nodes. It evicts the least recently used entries with two
// generations: an entry that is used moves from the old generation to the new one.
type hubTable struct {
	current, old map[wire.NodeID][]wire.NodeID
}

func (h *hubTable) put(id wire.NodeID, hubs []wire.NodeID) {
	if len(h.current) >= hubTableSize {
		h.old = h.current
		h.current = nil
	}
	if h.current == nil {
		h.current = make(map[wire.NodeID][]wire.NodeID)
	}
	h.current[id] = hubs
}

func (h *hubTable) get(id wire.NodeID) []wire.NodeID {
	if hubs, ok := h.current[id]; ok {
		return hubs
	}
	hubs, ok := h.old[id]
	if ok {
		h.put(id, hubs)
	}
	return hubs
}

func (h *hubTable) drop(id wire.NodeID) {
	delete(h.current, id)
	delete(h.old, id)
}

// A router chooses the carrier and the route of each stream that leaves this node. It is safe for concurrent
// use.
type router struct {
	ctx      context.Context // the parent of each transit
	self     *credentials
	carriers *carrierTable

	mu       sync.Mutex
	fallback wire.NodeID                   // the node through which streams go if they have no other route; zero if there is none
	graph    map[wire.NodeID][]wire.NodeID // hubs to cross to reach each hub; replaced, never modified
	hubTable hubTable
	transit  transit
}

func newRouter(ctx context.Context, self *credentials, carriers *carrierTable) *router {
	return &router{ctx: ctx, self: self, carriers: carriers, transit: newTransit(ctx)}
}

// setRoutes replaces the routing table, and reports whether that has ended the [transit].
func (r *router) setRoutes(routes map[wire.NodeID][]wire.NodeID) (transitEnded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for id := range r.graph {
		dropped := routes[id] == nil && len(routes) > 0
		if dropped && r.avoidLocked(id) {
			transitEnded = true
		}
	}
	r.graph = routes
	return transitEnded
}

// setDefault sets the default route, and reports whether that has ended the [transit].
func (r *router) setDefault(via wire.NodeID) (transitEnded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !via.IsZero() && via != r.fallback {
		transitEnded = r.avoidLocked(r.fallback)
	}
	r.fallback = via
	return transitEnded
}

// setHubs implements [Endpoint.SetHubs].
func (r *router) setHubs(id wire.NodeID, hubs []wire.NodeID) {
	var kept []wire.NodeID
	for _, hub := range hubs {
		valid := !hub.IsZero() && hub != id
		if len(kept) < wire.MaxHubs && valid && !slices.Contains(kept, hub) {
			kept = append(kept, hub)
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if len(kept) == 0 {
		r.hubTable.drop(id)
		return
	}
	r.hubTable.put(id, kept)
}

// hubsOf returns the hubs that are known to relay to a node.
func (r *router) hubsOf(id wire.NodeID) []wire.NodeID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.hubTable.get(id))
}

// A nextHop is the connection and route by which a stream leaves this node.
type nextHop struct {
	carrier *carrier
	hubs    []wire.NodeID // hubs that relay to the stream's destination
	route   []wire.NodeID // hubs to cross after the next hop
}

// open returns the first frame of a stream that this node opens over the route h.
func (h *nextHop) open(dst, src wire.NodeID, kind wire.StreamKind) *wire.Open {
	return &wire.Open{Dst: dst, Src: src, Stream: kind, Hops: wire.MaxHops, Hubs: h.hubs, Route: h.route}
}

// A search holds the parameters for finding the next hop.
type search struct {
	dst      wire.NodeID
	kind     wire.StreamKind
	self     wire.NodeID
	previous wire.NodeID // the neighbour that the stream came from, which must not be used
	src      wire.NodeID // the node that opened the stream, which no route may cross
	hubs     []wire.NodeID
	route    []wire.NodeID // hubs to cross, as chosen by an earlier node
	hops     int           // number of hubs that may still be crossed
}

// find returns the next hop for a stream that this node opens, or false if there is no route.
func (r *router) find(dst wire.NodeID, kind wire.StreamKind) (nextHop, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nextHopLocked(search{dst: dst, kind: kind, hubs: r.hubTable.get(dst), hops: wire.MaxHops})
}

// nextHopLocked finds the next hop. It tries, in order: a direct connection to the destination, the route
// that came with the stream, a route to a hub of the destination, and the default route. The stream's own
// route is replaced if its next hub is no longer a neighbour.
func (r *router) nextHopLocked(s search) (nextHop, bool) {
	s.self = r.self.id()
	if s.dst.IsZero() || s.self.IsZero() {
		return nextHop{}, false
	}
	if c := r.neighbour(s.dst, s); c != nil {
		return nextHop{carrier: c, hubs: s.hubs}, true
	}

	if len(s.route) > 0 {
		if c := r.neighbour(s.route[0], s); c != nil {
			return nextHop{carrier: c, hubs: s.hubs, route: s.route[1:]}, true
		}
	}

	if w, ok := r.routeLocked(s); ok {
		return w, true
	}

	// No route is known, so send the stream towards the default gateway node, which should have one.
	via := r.fallback
	if via.IsZero() || via == s.dst {
		return nextHop{}, false
	}
	if c := r.neighbour(via, s); c != nil {
		return nextHop{carrier: c, hubs: s.hubs}, true
	}

	leg := s
	leg.hubs = r.hubTable.get(via)
	leg.dst = via
	leg.hops = s.hops - 1
	if w, ok := r.routeLocked(leg); ok {
		if route := slices.Concat(w.route, []wire.NodeID{via}); s.fits(route) {
			return nextHop{carrier: w.carrier, hubs: s.hubs, route: route}, true
		}
	}
	return nextHop{}, false
}

// routeLocked returns the shortest route in the routing table to the destination, if that is a hub, or to
// one of its hubs. Among equally short routes it prefers the hub that is listed first. A route that begins
// with a launcher is the last choice.
func (r *router) routeLocked(s search) (best nextHop, found bool) {
	var least int
	try := func(route []wire.NodeID) {
		if len(route) == 0 || !s.fits(route) {
			return
		}
		c := r.neighbour(route[0], s)
		if c == nil {
			return
		}

		cost := len(route)
		if c.currentPeer().Role == wire.RoleLauncher {
			cost += wire.MaxHops
		}
		if !found || cost < least {
			best = nextHop{carrier: c, hubs: s.hubs, route: route[1:]}
			least = cost
			found = true
		}
	}

	if route := r.graph[s.dst]; len(route) > 1 && route[len(route)-1] == s.dst {
		try(route[:len(route)-1])
	}

	for _, hub := range s.hubs {
		try([]wire.NodeID{hub})
		if route := r.graph[hub]; len(route) > 1 && route[len(route)-1] == hub {
			try(route)
		}
	}
	return best, found
}

// fits reports whether a stream may take a route. The route must be short enough, cross no hub twice, and
// avoid the stream's origin, previous hop, current node and destination.
func (s *search) fits(route []wire.NodeID) bool {
	if len(route) > s.hops {
		return false
	}
	for i, hub := range route {
		isEnd := hub == s.dst || hub == s.src
		visited := hub == s.self || hub == s.previous || slices.Contains(route[:i], hub)
		if hub.IsZero() || isEnd || visited {
			return false
		}
	}
	return true
}

// neighbour returns a direct connection to a node, or nil if there is none or the stream came from that node.
func (r *router) neighbour(id wire.NodeID, s search) *carrier {
	if !s.previous.IsZero() && id == s.previous {
		return nil
	}
	return r.carriers.pick(id, isBulk(s.kind))
}

// next returns the connection on which a neighbour's stream continues, and the first frame to send there.
// A hub of the destination that has no connection to it removes itself from the stream's list of hubs, so
// that each is tried once. Only the first hub fills in that list if the opener left it empty.
func (r *router) next(o *wire.Open, from wire.NodeID) (*carrier, *wire.Open, error) {
	self := r.self.id()
	switch {
	case self.IsZero():
		return nil, nil, ErrNotAdmitted
	case o.Src.IsZero() || o.Src == self:
		// The next node would mistake the stream for one that this node has opened.
		return nil, nil, errBadSource
	case o.Hops == 0:
		return nil, nil, errHopLimit
	case slices.Contains(o.Route, self) || slices.Contains(o.Route, from):
		return nil, nil, errRouteLoop
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	hubs := o.Hubs
	if len(hubs) == 0 && o.Hops == wire.MaxHops {
		hubs = r.hubTable.get(o.Dst)
	}

	if slices.Contains(hubs, self) {
		hubs = slices.DeleteFunc(slices.Clone(hubs), func(id wire.NodeID) bool { return id == self })
	}

	w, ok := r.nextHopLocked(search{dst: o.Dst, kind: o.Stream, previous: from, src: o.Src, hubs: hubs, route: o.Route, hops: int(o.Hops) - 1})
	if !ok {
		return nil, nil, fmt.Errorf("%w from %s to %s", ErrNoRoute, self.Short(), o.Dst.Short())
	}

	next := *o
	next.Hops--
	next.Hubs = w.hubs
	next.Route = w.route
	return w.carrier, &next, nil
}

// nextHopToSigner returns the connection on which a request to join the session continues, and the first
// frame to send there. A neighbour serves or forwards the request itself. If the default route's node is
// farther away, the request is routed to it like any other stream.
func (r *router) nextHopToSigner(previous wire.NodeID, hops uint8) (*carrier, *wire.Open) {
	if hops == 0 {
		return nil, nil
	}

	o := &wire.Open{Stream: wire.StreamJoin, Hops: hops - 1}
	if c := r.carriers.pickLauncher(previous); c != nil {
		return c, o
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	w, ok := r.nextHopLocked(search{dst: r.fallback, kind: wire.StreamJoin, previous: previous, hubs: r.hubTable.get(r.fallback), hops: int(hops) - 1})
	if !ok {
		return nil, nil
	}

	throughHub := len(w.hubs) > 0 && w.carrier.currentPeer().ID != r.fallback
	if len(w.route) > 0 || throughHub {
		o.Src = r.self.id()
		o.Dst = r.fallback
		o.Hubs = w.hubs
		o.Route = w.route
	}
	return w.carrier, o
}
