package transport

import (
	"slices"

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
		h.old, h.current = h.current, nil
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

// SetRoutes replaces the routing table. It maps each hub to the hubs to cross after this node, in order,
// ending with that hub. Open streams keep their route, except those through a launcher that has become
// unreachable; see [transit]. The caller must not modify the map or its lists afterwards.
func (e *Endpoint) SetRoutes(routes map[wire.NodeID][]wire.NodeID) {
	e.mu.Lock()
	defer e.mu.Unlock()

	for id := range e.graph {
		if routes[id] == nil && len(routes) > 0 {
			e.avoidLocked(id)
		}
	}
	e.graph = routes
}

// SetHubs sets the hubs that relay to a node, best first. At most [wire.MaxHubs] are used, and an empty
// list removes the node. The endpoint remembers the 16,384 nodes that were most recently set or used.
// Streams to other nodes take the default route.
func (e *Endpoint) SetHubs(id wire.NodeID, hubs []wire.NodeID) {
	var kept []wire.NodeID
	for _, hub := range hubs {
		if len(kept) < wire.MaxHubs && !hub.IsZero() && hub != id && !slices.Contains(kept, hub) {
			kept = append(kept, hub)
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(kept) == 0 {
		e.hubTable.drop(id)
		return
	}
	e.hubTable.put(id, kept)
}

// HubsOf returns the hubs that are known to relay to a node.
func (e *Endpoint) HubsOf(id wire.NodeID) []wire.NodeID {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.hubTable.get(id))
}

// A nextHop is the connection and route by which a stream leaves this node.
type nextHop struct {
	carrier *carrier
	hubs    []wire.NodeID // hubs that relay to the stream's destination
	route   []wire.NodeID // hubs to cross after the next hop
}

// open returns the first frame of a stream that this node opens over the route w.
func (w *nextHop) open(dst, src wire.NodeID, kind wire.StreamKind) *wire.Open {
	return &wire.Open{Dst: dst, Src: src, Stream: kind, Hops: wire.MaxHops, Hubs: w.hubs, Route: w.route}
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
func (e *Endpoint) find(dst wire.NodeID, kind wire.StreamKind) (nextHop, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.findLocked(dst, kind)
}

func (e *Endpoint) findLocked(dst wire.NodeID, kind wire.StreamKind) (nextHop, bool) {
	return e.nextHopLocked(search{dst: dst, kind: kind, hubs: e.hubTable.get(dst), hops: wire.MaxHops})
}

// nextHopLocked finds the next hop. It tries, in order: a direct connection to the destination, the route
// that came with the stream, a route to a hub of the destination, and the default route. The stream's own
// route is replaced if its next hub is no longer a neighbour.
func (e *Endpoint) nextHopLocked(s search) (nextHop, bool) {
	if s.dst.IsZero() || e.identity == nil {
		return nextHop{}, false
	}
	s.self = e.identity.ID
	if c := e.neighbourLocked(s.dst, s); c != nil {
		return nextHop{carrier: c, hubs: s.hubs}, true
	}
	if len(s.route) > 0 {
		if c := e.neighbourLocked(s.route[0], s); c != nil {
			return nextHop{carrier: c, hubs: s.hubs, route: s.route[1:]}, true
		}
	}
	if w, ok := e.routeLocked(s); ok {
		return w, true
	}
	// No route is known, so send the stream towards the default gateway node, which should have one.
	via := e.fallback
	if via.IsZero() || via == s.dst {
		return nextHop{}, false
	}
	if c := e.neighbourLocked(via, s); c != nil {
		return nextHop{carrier: c, hubs: s.hubs}, true
	}
	leg := s
	leg.dst, leg.hubs, leg.hops = via, e.hubTable.get(via), s.hops-1
	if w, ok := e.routeLocked(leg); ok {
		if route := slices.Concat(w.route, []wire.NodeID{via}); s.fits(route) {
			return nextHop{carrier: w.carrier, hubs: s.hubs, route: route}, true
		}
	}
	return nextHop{}, false
}

// routeLocked returns the shortest route in the routing table to the destination, if that is a hub, or to
// one of its hubs. Among equally short routes it prefers the hub that is listed first. A route that begins
// with a launcher is the last choice.
func (e *Endpoint) routeLocked(s search) (best nextHop, found bool) {
	var least int
	try := func(route []wire.NodeID) {
		if len(route) == 0 || !s.fits(route) {
			return
		}
		c := e.neighbourLocked(route[0], s)
		if c == nil {
			return
		}

		cost := len(route)
		if c.peer.Role == wire.RoleLauncher {
			cost += wire.MaxHops
		}
		if !found || cost < least {
			best, least, found = nextHop{carrier: c, hubs: s.hubs, route: route[1:]}, cost, true
		}
	}

	if route := e.graph[s.dst]; len(route) > 1 && route[len(route)-1] == s.dst {
		try(route[:len(route)-1])
	}
	for _, hub := range s.hubs {
		try([]wire.NodeID{hub})
		if route := e.graph[hub]; len(route) > 1 && route[len(route)-1] == hub {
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
		if hub.IsZero() || hub == s.dst || hub == s.src || hub == s.self || hub == s.previous || slices.Contains(route[:i], hub) {
			return false
		}
	}
	return true
}

// neighbourLocked returns a direct connection to a node, or nil if there is none or the stream came from
// that node.
func (e *Endpoint) neighbourLocked(id wire.NodeID, s search) *carrier {
	n := e.nodes[id]
	if n == nil || !s.previous.IsZero() && id == s.previous {
		return nil
	}
	return n.carrier(isBulk(s.kind))
}
