package view

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxUnfolded = 24  // with more pilots than this, sites that have more than their share are folded
	maxOpened   = 200 // pilots of a site that are shown one by one on request; the others stay folded
	maxHubs     = 4   // hubs of a site that are shown one by one
)

// Network is the map of a run's overlay, including the nodes that have left.
// The pilots of a large site are folded into one node.
type Network struct {
	Nodes []Node `json:"nodes"`
	Links []Link `json:"links"`

	MoreSites int `json:"more_sites,omitempty"`
}

// A Node is a launcher, a hub or a pilot, or several hubs or pilots of one site.
type Node struct {
	ID      string    `json:"id"`
	Role    wire.Role `json:"role"`
	Site    string    `json:"site"`
	Host    string    `json:"host,omitempty"` // omitted for a folded node
	Folded  bool      `json:"folded,omitempty"`
	Count   int       `json:"count"`             // number of nodes that this one stands for
	Busy    int       `json:"busy,omitempty"`    // how many of them run workers
	Dead    int       `json:"dead,omitempty"`    // how many of them died or are unreachable
	Gone    int       `json:"gone,omitempty"`    // how many of them have left as planned
	Slots   int       `json:"slots,omitempty"`   // their slots
	Workers int       `json:"workers,omitempty"` // their busy workers; after the run, all workers that they started
}

// A Link stands for the links of one kind between two nodes of the map.
type Link struct {
	A     string  `json:"a"` // the node that is closer to the launcher
	B     string  `json:"b"`
	Kind  string  `json:"kind"` // "direct", "reverse", "relayed", "login", "local" or "unknown"
	Count int     `json:"count"`
	RTT   float64 `json:"rtt_ms,omitempty"` // median round-trip time; omitted if unknown
	AToB  int64   `json:"a_to_b,omitempty"` // bytes sent in each direction; omitted if unknown
	BToA  int64   `json:"b_to_a,omitempty"`
}

// linkKinds maps [record.OverlayLink.Path] to [Link.Kind].
var linkKinds = map[string]string{
	"local":        "local",
	"direct":       "direct",
	"simultaneous": "direct",
	"reverse":      "reverse",
	"ssh":          "login",
	"routed":       "relayed",
}

// Network returns the map of the run's overlay, with at most limit sites. The pilots of the sites in open
// are not folded. The map has no nodes if the run did not get as far as starting its network.
func (r *Run) Network(open []string, limit int) Network {
	var overlay record.Overlay
	if dir, err := r.state.RunPath(r.info.Owner()); err == nil {
		overlay, _ = record.ReadOverlay(dir) // without a saved network, the map is empty
	}
	return r.fold(overlay, open, limit)
}

func roleOrder(role wire.Role) int {
	return slices.Index([]wire.Role{wire.RoleLauncher, wire.RoleHub, wire.RolePilot}, role)
}

func (r *Run) fold(overlay record.Overlay, open []string, limit int) Network {
	sites := r.siteNames()
	pilots := make(map[string]int)
	allPilots := 0
	for _, n := range overlay.Nodes {
		if n.Role != wire.RoleLauncher && !slices.Contains(sites, n.Site) {
			sites = append(sites, n.Site)
		}
		if n.Role == wire.RolePilot {
			pilots[n.Site]++
			allPilots++
		}
	}

	siteOrder := make(map[string]int)
	for i, site := range sites {
		siteOrder[site] = i
	}
	slices.SortFunc(overlay.Nodes, func(a, b record.OverlayNode) int {
		return cmp.Or(roleOrder(a.Role)-roleOrder(b.Role), siteOrder[a.Site]-siteOrder[b.Site], compareHosts(a.Host, b.Host), cmp.Compare(a.ID, b.ID))
	})

	workers := r.busyByNode()
	if !r.info.Running {
		for _, w := range r.history.workers {
			workers[w.node]++
		}
	}

	network := Network{Nodes: []Node{}, Links: []Link{}, MoreSites: max(0, len(sites)-limit)}
	position := make(map[string]int) // in network.Nodes, by the ID of a real or folded node
	shown := make(map[string]int)    // by the ID that the node would have if it were folded

	for _, n := range overlay.Nodes {
		if n.Role != wire.RoleLauncher && siteOrder[n.Site] >= limit {
			continue
		}

		room := maxHubs
		switch {
		case n.Role != wire.RolePilot: // hubs and the launcher have the limit above
		case slices.Contains(open, n.Site):
			room = maxOpened
		case allPilots <= maxUnfolded, pilots[n.Site] <= max(1, maxUnfolded/len(pilots)):
			room = maxUnfolded
		default:
			room = 0
		}

		node := Node{ID: n.ID, Role: n.Role, Site: n.Site, Host: n.Host}
		group := n.Role.String() + "s/" + n.Site
		shown[group]++
		if shown[group] > room {
			node = Node{ID: group, Role: n.Role, Site: n.Site, Folded: true}
		}

		i, ok := position[node.ID]
		if !ok {
			i = len(network.Nodes)
			position[node.ID] = i
			network.Nodes = append(network.Nodes, node)
		}
		position[n.ID] = i
		r.count(&network.Nodes[i], n, workers[n.ID])
	}

	network.Links = foldLinks(overlay.Links, network.Nodes, position)
	return network
}

// count adds a node of the overlay to a node of the map.
func (r *Run) count(node *Node, n record.OverlayNode, workers int) {
	node.Count++
	node.Slots += n.Slots
	node.Workers += workers
	p := r.history.byNode[n.ID]
	switch {
	case p != nil && p.died(), n.Lost && !n.Gone:
		node.Dead++
	case n.Gone && r.info.Running:
		node.Gone++
	case workers > 0:
		node.Busy++
	}
}

// foldLinks merges the links of one kind between two nodes of the map. It omits links within a folded node.
func foldLinks(all []record.OverlayLink, nodes []Node, position map[string]int) []Link {
	type key struct {
		a, b int
		kind string
	}
	links := []Link{}
	var times [][]float64
	index := make(map[key]int)

	for _, l := range all {
		a, hasA := position[l.A]
		b, hasB := position[l.B]
		if !hasA || !hasB || a == b {
			continue
		}
		if a > b {
			a, b = b, a
			l.Reverse()
		}

		k := key{a, b, cmp.Or(linkKinds[l.Path], "unknown")}
		i, ok := index[k]
		if !ok {
			i = len(links)
			index[k] = i
			links = append(links, Link{A: nodes[a].ID, B: nodes[b].ID, Kind: k.kind})
			times = append(times, nil)
		}

		links[i].Count++
		links[i].AToB += l.AToB
		links[i].BToA += l.BToA
		if l.RTTMS > 0 {
			times[i] = append(times[i], l.RTTMS)
		}
	}

	for i, list := range times {
		if len(list) > 0 {
			slices.Sort(list)
			links[i].RTT = list[len(list)/2]
		}
	}

	slices.SortFunc(links, func(x, y Link) int {
		return cmp.Or(position[x.A]-position[y.A], position[x.B]-position[y.B], cmp.Compare(x.Kind, y.Kind))
	})
	return links
}
