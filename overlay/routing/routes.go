package routing

import (
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// paths is the scratch space for computing routes. Its cost and prev tables have one row for each path
// length in hops, and one column for each vertex.
//
// The algorithm is Bellman-Ford, with as many rounds as a route may have hops. Dijkstra's algorithm does
// not fit, because the cheapest path to a node may have too many hops while a more expensive one does not.
type paths struct {
	edges []edge
	first []int32 // index in the edges field of each vertex's first edge, plus a final entry for the end
	cost  [wire.MaxHops + 1][]uint32
	prev  [wire.MaxHops + 1][]int32
	front []int32 // vertices to which the last Bellman-Ford round found a cheaper path
	next  []int32
	best  []int8 // number of hops of the cheapest path to each vertex; -1 if there is none
}

type edge struct {
	to  int32
	rtt uint32
}

const unreached = math.MaxUint32

// RTT returns the round-trip time to a node along its route, excluding processing time in hubs. It returns
// false if the node is unreachable.
func (g *Graph) RTT(dst wire.NodeID) (time.Duration, bool) {
	v := g.vertices[dst]
	if v == nil || v.route == nil {
		return 0, false
	}
	return v.rtt, true
}

// Islands divides the other reachable hubs into sets that are connected by links between hubs alone. It maps
// each hub to the lowest ID in its set.
func (g *Graph) Islands() map[wire.NodeID]wire.NodeID {
	islands := make(map[wire.NodeID]wire.NodeID)
	isNew := func(v *vertex) bool {
		return v != nil && v.Role == wire.RoleHub && v.route != nil && islands[v.ID].IsZero()
	}

	for _, first := range g.order {
		if !isNew(first) {
			continue
		}
		islands[first.ID] = first.ID
		for queue := []*vertex{first}; len(queue) > 0; queue = queue[1:] {
			links, _ := g.Links(queue[0].ID)
			for _, l := range links {
				if w := g.vertices[l.ID]; isNew(w) && w.declaredRTT(queue[0]) != 0 {
					islands[w.ID] = first.ID
					queue = append(queue, w)
				}
			}
		}
	}
	return islands
}

// compute recomputes all routes, and records the changes for [Graph.Ready] to return.
func (g *Graph) compute(now mono.Instant) {
	g.dirty = false
	if now.Sub(g.pathAt) > 2*routeBackoff.Max {
		g.pause = 0
	}
	g.pause = routeBackoff.Next(g.pause)
	g.pathAt = now.Add(g.pause)
	g.stats.Computed++

	g.edges()
	g.search()
	changed := false
	for _, v := range g.order {
		if v == g.self {
			continue
		}
		before := v.route
		after, rtt := g.scratch.route(g, v)
		v.rtt = rtt
		if after != nil || before != nil {
			v.reached = now
		}
		if slices.Equal(before, after) {
			continue
		}
		changed = true
		v.route = after
		if before == nil {
			g.fx.Up = append(g.fx.Up, v.Peer)
		}
	}

	if !changed {
		return
	}
	g.routes = make(map[wire.NodeID][]wire.NodeID, len(g.order))
	for _, v := range g.order {
		if v.route != nil {
			g.routes[v.ID] = v.route
		}
	}
	g.fx.Routes = g.routes
}

// edges fills g.scratch with the graph's edges. A link between two other nodes counts only if both have
// announced it.
func (g *Graph) edges() {
	p := &g.scratch
	p.edges = p.edges[:0]
	p.first = p.first[:0]

	for _, v := range g.order {
		p.first = append(p.first, int32(len(p.edges)))
		switch {
		case v == g.self:
			for _, n := range g.sortedNeighbours {
				if w := g.vertices[n.ID]; w != nil && n.relays {
					p.edges = append(p.edges, edge{int32(w.index), max(n.cost(), w.declaredRTT(g.self))})
				}
			}
		case v.state != nil && v.Role != wire.RolePilot:
			// Ignore the links of other pilots, because no route may pass through a pilot.
			for i := range v.state.Links {
				l := &v.state.Links[i]
				w := g.vertices[l.ID]
				if w == nil || w == g.self {
					continue
				}
				if back := w.declaredRTT(v); back != 0 {
					p.edges = append(p.edges, edge{int32(w.index), max(l.RTT, back)})
				}
			}
		}
	}

	p.first = append(p.first, int32(len(p.edges)))
}

// declaredRTT returns the round-trip time that v declares for its link to another node, in microseconds. It
// returns 0 if v declares no such link.
func (v *vertex) declaredRTT(to *vertex) uint32 {
	if v.state == nil {
		return 0
	}
	links := v.state.Links
	i, found := slices.BinarySearchFunc(links, to.ID, func(l wire.HubLink, id wire.NodeID) int { return l.ID.Compare(id) })
	switch {
	case !found:
		return 0
	case links[i].RTT == 0:
		return unknownRTT
	}
	return links[i].RTT
}

// search computes the cheapest paths from this node. Among paths of equal cost it prefers fewer links, and
// then the lower ID of the second-to-last node.
func (g *Graph) search() {
	p := &g.scratch
	size := len(g.order)
	p.best = slices.Grow(p.best[:0], size)[:size]
	for i := range p.best {
		p.best[i] = -1
	}

	for h := range p.cost {
		p.cost[h] = slices.Grow(p.cost[h][:0], size)[:size]
		p.prev[h] = slices.Grow(p.prev[h][:0], size)[:size]
	}
	for i := range size {
		p.cost[0][i] = unreached
	}

	self := int32(g.self.index)
	p.cost[0][self] = 0
	p.best[self] = 0
	p.front = append(p.front[:0], self)

	for h := 1; h <= wire.MaxHops && len(p.front) > 0; h++ {
		old := p.cost[h-1]
		cost := p.cost[h]
		prev := p.prev[h]
		copy(cost, old)
		p.next = p.next[:0]
		for _, u := range p.front {
			v := g.order[u]
			base := old[u] + hopCost
			if v.Role == wire.RoleLauncher && u != self {
				base += launcherCost
			}
			for _, e := range p.edges[p.first[u]:p.first[u+1]] {
				c := base + e.rtt
				fresh := p.best[e.to] != int8(h)
				losesTie := c == cost[e.to] && (fresh || u >= prev[e.to])
				if c > cost[e.to] || losesTie {
					continue
				}
				if fresh {
					p.best[e.to] = int8(h)
					p.next = append(p.next, e.to)
				}
				cost[e.to] = c
				prev[e.to] = u
			}
		}
		p.front, p.next = p.next, p.front
	}
}

// route returns the path to v that [Graph.search] has found, and its round-trip time.
func (p *paths) route(g *Graph, v *vertex) ([]wire.NodeID, time.Duration) {
	h := int(p.best[v.index])
	if h <= 0 {
		return nil, 0
	}
	cost := p.cost[h][v.index]
	route := make([]wire.NodeID, h)
	for at := int32(v.index); h > 0; h-- {
		route[h-1] = g.order[at].ID
		at = p.prev[h][at]
		cost -= hopCost
		if g.order[at].Role == wire.RoleLauncher && at != int32(g.self.index) {
			cost -= launcherCost
		}
	}
	return route, time.Duration(cost) * time.Microsecond
}
