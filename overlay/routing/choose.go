package routing

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Candidate is a hub that [Choose] may pick for a node to connect to.
type Candidate struct {
	ID   wire.NodeID
	Site string
	RTT  time.Duration // round-trip time to the hub; 0 if unknown
	Cuts []wire.NodeID // nodes whose failure would disconnect this hub from most of the session; see [wire.HubHint]
}

// Choose returns up to n hubs that a node should have links to, best first. It prefers hubs of the node's
// own site, and then the nearest. Where possible, it picks each further hub so that no single hub's
// failure cuts off both that hub and an earlier choice.
func Choose(site string, candidates []Candidate, n int) []wire.NodeID {
	var ids []wire.NodeID
	var chosen []Candidate
	for len(chosen) < min(n, len(candidates)) {
		var best *Candidate
		fewest := 0
		for i := range candidates {
			c := &candidates[i]
			if slices.Contains(ids, c.ID) {
				continue
			}
			shared := 0
			for _, o := range chosen {
				shared += sharedCuts(*c, o)
			}
			better := best == nil || shared < fewest || (shared == fewest && prefers(site, c, best))
			if better {
				best = c
				fewest = shared
			}
		}
		if best == nil {
			break // every remaining entry of candidates names a hub that is already chosen
		}
		chosen = append(chosen, *best)
		ids = append(ids, best.ID)
	}
	return ids
}

// prefers reports whether a node of the given site should connect to the hub a rather than to b: a hub of
// its own site comes first, then the nearer one.
func prefers(site string, a, b *Candidate) bool {
	switch {
	case (a.Site == site) != (b.Site == site):
		return a.Site == site
	case a.RTT == b.RTT:
		return a.ID.Compare(b.ID) < 0
	}
	return b.RTT == 0 || (a.RTT != 0 && a.RTT < b.RTT)
}

// sharedCuts counts the nodes whose single failure would disconnect both hubs a and b from the session.
func sharedCuts(a, b Candidate) int {
	count := 0
	for _, cut := range a.Cuts {
		if cut == b.ID || slices.Contains(b.Cuts, cut) {
			count++
		}
	}
	if slices.Contains(b.Cuts, a.ID) {
		count++
	}
	return count
}

// Advice returns the message that prepares this hub's pilots for its failure. It lists the pilots that can
// relay in its place (see [Deputies]) and other hubs to connect to. Hubs that stay connected to the
// session without this one come first.
func (g *Graph) Advice(deputies []wire.NodeID) *wire.Advice {
	var list []Candidate
	for _, v := range g.order {
		if v.route != nil && v.Role == wire.RoleHub {
			list = append(list, Candidate{ID: v.ID, Site: v.Site, RTT: v.rtt})
		}
	}
	cuts := g.cuts()
	for i := range list {
		list[i].Cuts = cuts[list[i].ID]
	}
	m := &wire.Advice{Deputies: deputies[:min(len(deputies), wire.MaxDeputies)]}
	depends := func(c *Candidate) bool { return slices.Contains(c.Cuts, g.cfg.ID) }
	better := func(a, b *Candidate) bool {
		if depends(a) != depends(b) {
			return depends(b)
		}
		return prefers(g.cfg.Site, a, b)
	}

	for len(m.Hubs) < wire.MaxAdvised && len(list) > 0 {
		best := 0
		for i := range list {
			if better(&list[i], &list[best]) {
				best = i
			}
		}
		c := list[best]
		m.Hubs = append(m.Hubs, wire.HubHint{ID: c.ID, Site: c.Site, RTT: c.RTT.Round(time.Millisecond), Cuts: c.Cuts[:min(len(c.Cuts), wire.MaxHops)]})
		list[best] = list[len(list)-1]
		list = list[:len(list)-1]
	}
	return m
}

// cuts returns, for each hub, the other nodes whose failure would cut it off from more than half of the
// rest, nearest first. These are articulation points (Tarjan, SIAM J. Comput. 1972), found in one
// depth-first search from this node.
func (g *Graph) cuts() map[wire.NodeID][]wire.NodeID {
	g.edges()
	p := &g.scratch
	size := len(g.order)
	seen := make([]int, size) // visit order, starting at 1
	low := make([]int, size)  // earliest node reachable from the subtree without the edge to its parent
	weight := make([]int, size)
	parent := make([]int32, size)
	var visited []int32

	var walk func(u int32)
	walk = func(u int32) { // at most MaxVertices deep
		visited = append(visited, u)
		seen[u] = len(visited)
		low[u] = len(visited)
		weight[u] = 1
		for _, e := range p.edges[p.first[u]:p.first[u+1]] {
			switch {
			case seen[e.to] == 0:
				parent[e.to] = u
				walk(e.to)
				weight[u] += weight[e.to]
				low[u] = min(low[u], low[e.to])
			case e.to != parent[u]:
				low[u] = min(low[u], seen[e.to])
			}
		}
	}

	root := int32(g.self.index)
	parent[root] = -1
	walk(root)
	rest := len(visited) - 1
	half := func(part int) bool { return 2*part > rest }

	// above reports whether removing the parent of c in the search tree disconnects the subtree of c from
	// the rest of the graph.
	above := func(c int32) bool { return parent[c] >= 0 && low[c] >= seen[parent[c]] }
	cuts := make(map[wire.NodeID][]wire.NodeID)
	for _, h := range visited {
		var list []wire.NodeID
		add := func(cut int32) {
			if id := g.order[cut].ID; !slices.Contains(list, id) {
				list = append(list, id)
			}
		}
		under := make(map[int32]bool)
		for c := h; c >= 0; c = parent[c] {
			under[c] = true
			if above(c) && half(rest-weight[c]) {
				add(parent[c])
			}
		}
		// Add the nodes whose failure would disconnect the hub h from a subtree that holds most other
		// nodes.
		for _, c := range visited {
			if above(c) && !under[c] && parent[c] != h && half(weight[c]) {
				add(parent[c])
			}
		}
		cuts[g.order[h].ID] = list
	}
	return cuts
}
