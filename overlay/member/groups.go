package member

import (
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Groups divides the sites of the session into groups that reach each other without any launcher. It leaves
// out guests and the sites of the launcher's own machine. Each group is sorted, and so is the list of groups.
// Groups returns nil unless this node is a launcher.
//
// A site without a hub belongs to the group of a hub that relays to its pilots, or else is alone. If the hubs
// of one site do not reach each other, the site belongs to the group that has most of its nodes.
func (n *Node) Groups() [][]string {
	if n.Config.Role != wire.RoleLauncher {
		return nil
	}

	islands := n.routing.graph.Islands()
	nodes := make(map[string]map[wire.NodeID]int) // for each site, the number of its nodes on each island
	for _, p := range n.peers.known {
		isOwn := p.Site == n.Config.Site || slices.Contains(n.Config.Near, p.Site)
		if p.Role == wire.RoleLauncher || isOwn || wire.IsGuest(p.Site) {
			continue
		}
		if nodes[p.Site] == nil {
			nodes[p.Site] = make(map[wire.NodeID]int)
		}

		hubs := []wire.NodeID{p.ID, p.via}
		if l := n.Link(p.ID); l != nil && p.Role == wire.RolePilot {
			hubs = append(hubs, l.hubs...)
		}
		for _, hub := range hubs {
			if island, ok := islands[hub]; ok {
				nodes[p.Site][island]++
				break
			}
		}
	}

	var groups [][]string
	index := make(map[wire.NodeID]int) // of each island in groups
	for _, site := range slices.Sorted(maps.Keys(nodes)) {
		island, ok := mostFrequent(nodes[site])
		if i, found := index[island]; ok && found {
			groups[i] = append(groups[i], site)
			continue
		}
		if ok {
			index[island] = len(groups)
		}
		groups = append(groups, []string{site})
	}
	return groups
}

// mostFrequent returns the lowest ID with the greatest count, or false if there is none.
func mostFrequent(counts map[wire.NodeID]int) (best wire.NodeID, ok bool) {
	for _, id := range slices.SortedFunc(maps.Keys(counts), wire.NodeID.Compare) {
		if !ok || counts[id] > counts[best] {
			best = id
			ok = true
		}
	}
	return best, ok
}
