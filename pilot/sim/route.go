package sim

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// routes holds the routing information that a node's core has given to its transport.
type routes struct {
	graph        map[wire.NodeID][]wire.NodeID // for each hub, the hubs on the path to it, ending with that hub
	locations    map[wire.NodeID][]wire.NodeID // for each node, the hubs through which it can be reached
	defaultRoute wire.NodeID                   // next node for streams with no other known route
}

// learn applies the routing updates in fx.
func (r *routes) learn(fx *core.Effects) {
	if fx.Routes != nil {
		r.graph = fx.Routes
	}
	if fx.DefaultRoute != nil {
		r.defaultRoute = *fx.DefaultRoute
	}
	for _, a := range fx.Locations {
		if r.locations == nil {
			r.locations = make(map[wire.NodeID][]wire.NodeID)
		}
		r.locations[a.ID] = a.Hubs
		if len(a.Hubs) == 0 {
			delete(r.locations, a.ID)
		}
	}
}

// search is the routing state of a stream that is being opened.
type search struct {
	dst     wire.NodeID
	hubs    []wire.NodeID // known hubs of the destination
	route   []wire.NodeID // hubs still to cross, next first
	visited []*node
}

// findRoute returns the connections that a relayed link from a to b would cross, and their one-way delay. The
// delay is 0 if there is no route. Each node on the path chooses the next hop from its own routes, in the
// same order as the transport.
func (w *world) findRoute(a, b *node) (hops []hop, delay time.Duration) {
	s := search{dst: b.id, hubs: a.routes.locations[b.id]}

	for x := a; len(hops) <= wire.MaxHops; {
		l := s.nextHop(x)
		if l == nil {
			return nil, 0
		}
		s.visited = append(s.visited, x)
		hops = append(hops, hop{l, l.side(x)})
		delay += l.delay
		x = l.end[1-l.side(x)]

		if x == b {
			return hops, max(delay, 1)
		}
		if len(s.hubs) == 0 && len(hops) == 1 {
			s.hubs = x.routes.locations[b.id]
		}
		if slices.Contains(s.hubs, x.id) {
			s.hubs = slices.DeleteFunc(slices.Clone(s.hubs), func(id wire.NodeID) bool { return id == x.id })
		}
	}
	return nil, 0
}

// nextHop returns the connection on which a stream leaves node x. It tries, in order, a connection to the
// destination, the route that came with the stream, a route to a hub of the destination, and the node's
// default route. It stores the rest of the route in s.route.
func (s *search) nextHop(x *node) *link {
	if l := s.neighbour(x, s.dst); l != nil {
		return l
	}

	if len(s.route) > 0 {
		if l := s.neighbour(x, s.route[0]); l != nil {
			s.route = s.route[1:]
			return l
		}
	}
	s.route = nil

	if l := s.toward(x, s.dst, s.hubs); l != nil {
		return l
	}

	if defaultRoute := x.routes.defaultRoute; !defaultRoute.IsZero() && defaultRoute != s.dst {
		if l := s.neighbour(x, defaultRoute); l != nil {
			return l
		}
		if l := s.toward(x, defaultRoute, x.routes.locations[defaultRoute]); l != nil {
			s.route = append(slices.Clone(s.route), defaultRoute)
			return l
		}
	}
	return nil
}

// toward returns the first connection of x's shortest route to dst, if dst is a hub, or to one of the hubs
// that relay for dst.
func (s *search) toward(x *node, dst wire.NodeID, hubs []wire.NodeID) *link {
	var best *link
	var rest []wire.NodeID
	try := func(route []wire.NodeID) {
		if len(route) == 0 || (best != nil && len(route) > len(rest)) {
			return
		}
		if l := s.neighbour(x, route[0]); l != nil {
			best = l
			rest = route[1:]
		}
	}
	if route := x.routes.graph[dst]; len(route) > 1 {
		try(route[:len(route)-1])
	}
	for _, h := range hubs {
		try([]wire.NodeID{h})
		try(x.routes.graph[h])
	}
	s.route = rest
	return best
}

// neighbour returns x's direct connection to the node id. It returns nil if there is no working connection
// or the stream has already visited that node.
func (s *search) neighbour(x *node, id wire.NodeID) *link {
	l := x.links[id]
	works := l != nil && l.hops == nil && !l.blocked()
	if !works || slices.Contains(s.visited, l.end[1-l.side(x)]) {
		return nil
	}
	return l
}

// Limits of the attempts to make direct connections, as in the transport.
const (
	maxDials    = 8 // concurrent attempts of one node; further requests are dropped
	dialTimeout = 5 * time.Second
)

// dial creates a direct connection between two nodes if they are at the same site or their reachability
// allows it. The negotiation takes three round trips through hubs. TCP, TLS and the link's stream then take
// one direct round trip each.
func (w *world) dial(a, b *node) {
	l := a.links[b.id]
	isDirect := l != nil && l.hops == nil
	if a == b || isDirect || a.dials >= maxDials {
		return
	}
	_, oneWay := w.findRoute(a, b)
	if oneWay == 0 {
		return
	}

	reachable := a.spot.site == b.spot.site || a.spot.reach.direct(b.spot.reach)
	setup := dialTimeout
	if reachable {
		setup = 3 * w.rttSpots(a.spot, b.spot)
	}
	a.dials++
	w.k.After(3*2*oneWay+setup, func() {
		a.dials--
		l := a.links[b.id]
		canConnect := reachable && a.alive && b.alive
		isDirect := l != nil && l.hops == nil
		if canConnect && !blocked(a.spot, b.spot) && !isDirect {
			w.connect(a, b, nil)
		}
	})
}
