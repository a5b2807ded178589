package record

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Overlay is the network of a session, as its launcher knows it.
type Overlay struct {
	Nodes []OverlayNode `json:"nodes"`
	Links []OverlayLink `json:"links"`
}

// OverlayNode is a member of the session. Its Coordinate is nil if unknown.
type OverlayNode struct {
	ID         string             `json:"id"`
	Role       wire.Role          `json:"role"`
	Site       string             `json:"site"`
	Host       string             `json:"host,omitempty"`
	Slots      int                `json:"slots,omitempty"`
	Hubs       []string           `json:"hubs,omitempty"` // IDs of the hubs that relay traffic to this node, best first
	Coordinate *OverlayCoordinate `json:"coordinate,omitempty"`
	Lost       bool               `json:"lost,omitempty"` // the node is currently unreachable

	// Gone is set by [ReadOverlay] for a node that has left. It is not set for the nodes that stayed until
	// the session's work had ended.
	Gone bool `json:"gone,omitempty"`
}

// OverlayCoordinate is a node's network coordinate. Distances between coordinates estimate round-trip
// times.
type OverlayCoordinate struct {
	PositionMS []float64 `json:"position_ms"`
	HeightMS   float64   `json:"height_ms"`
	Error      float64   `json:"error"` // relative error of the coordinate, as the node estimates it
}

// OverlayLink is a link between two nodes. An [Overlay] lists the launcher's links, the links between
// hubs, and the links from each other node to its relays.
//
// The launcher counts the traffic of its own links. The saved network also has the traffic of the hubs' links,
// which is a few seconds older. Relayed data counts for the routed link, and for the links that carry it. A routed
// link to a pilot has no round-trip time.
type OverlayLink struct {
	A     string  `json:"a"`
	B     string  `json:"b"`
	Path  string  `json:"path"`             // how the link was made: local, direct, reverse, simultaneous, ssh, routed or unknown
	RTTMS float64 `json:"rtt_ms,omitempty"` // round-trip time in milliseconds; 0 means unknown
	AToB  int64   `json:"a_to_b,omitempty"` // bytes that node A has sent on the link; 0 means unknown
	BToA  int64   `json:"b_to_a,omitempty"` // bytes that node B has sent on the link; 0 means unknown
	Gone  bool    `json:"gone,omitempty"`   // set by [ReadOverlay] if the link has closed, or one of its nodes is gone
}

// OverlayOf converts a node's view of its overlay to an [Overlay].
func OverlayOf(o core.Overview) Overlay {
	out := Overlay{Nodes: []OverlayNode{}, Links: []OverlayLink{}}
	for _, n := range o.Nodes {
		node := nodeOf(n.Peer)
		node.Lost = n.Lost
		for _, h := range n.Hubs {
			node.Hubs = append(node.Hubs, h.String())
		}
		if c := n.Place; c != nil {
			node.Coordinate = &OverlayCoordinate{HeightMS: rounded(c.Height), Error: rounded(c.Error)}
			for _, x := range c.Position {
				node.Coordinate.PositionMS = append(node.Coordinate.PositionMS, rounded(x))
			}
		}
		out.Nodes = append(out.Nodes, node)
	}
	for _, l := range o.Links {
		out.Links = append(out.Links, OverlayLink{A: l.A.String(), B: l.B.String(), Path: l.Path.String(), RTTMS: float64(l.RTT.Microseconds()) / 1000})
	}
	return out
}

func nodeOf(p wire.Peer) OverlayNode {
	return OverlayNode{ID: p.ID.String(), Role: p.Role, Site: p.Site, Host: p.Name, Slots: int(p.Offer.Slots)}
}

// AddTraffic sets the traffic of the launcher's links. It adds a link to each listed node that has
// exchanged data with the launcher and has no link to it.
func (o *Overlay) AddTraffic(launcher wire.NodeID, traffic map[wire.NodeID]transport.Traffic) {
	nodes := make(map[string]OverlayNode, len(o.Nodes))
	for _, n := range o.Nodes {
		nodes[n.ID] = n
	}
	index := make(map[[2]string]int, len(o.Links))
	for i, l := range o.Links {
		index[[2]string{l.A, l.B}] = i
	}

	self := launcher.String()
	for id, t := range traffic {
		node, listed := nodes[id.String()]
		if !listed {
			continue
		}
		link := OverlayLink{A: self, B: node.ID, Path: t.Path.String(), AToB: t.Sent, BToA: t.Received, Gone: node.Gone}
		if link.A > link.B {
			link.Reverse()
		}

		i, ok := index[[2]string{link.A, link.B}]
		if !ok {
			if !node.Lost {
				o.Links = append(o.Links, link)
			}
			continue
		}
		l := &o.Links[i]
		l.AToB = link.AToB
		l.BToA = link.BToA
		if l.Path == wire.PathRouted.String() { // bulk data may have a connection of its own
			l.Path = link.Path
		}
	}

	o.sortLinks()
}

// Reverse exchanges the two ends of the link.
func (l *OverlayLink) Reverse() {
	l.A, l.B = l.B, l.A
	l.AToB, l.BToA = l.BToA, l.AToB
}

func (o *Overlay) sortLinks() {
	slices.SortFunc(o.Links, func(a, b OverlayLink) int { return cmp.Or(cmp.Compare(a.A, b.A), cmp.Compare(a.B, b.B)) })
}

// rounded truncates x to three decimals, which is microseconds for a value in milliseconds.
func rounded(x float32) float64 { return float64(int64(float64(x)*1000)) / 1000 }
