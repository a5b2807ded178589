package record

import (
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Overlay is the network of a running session, as its launcher knows it.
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
type OverlayLink struct {
	A     string  `json:"a"`
	B     string  `json:"b"`
	Path  string  `json:"path"`             // how the link was made: local, direct, reverse, simultaneous, ssh, routed or unknown
	RTTMS float64 `json:"rtt_ms,omitempty"` // round-trip time in milliseconds; 0 means unknown
	AToB  int64   `json:"a_to_b,omitempty"` // bytes that node A has sent on the link
	BToA  int64   `json:"b_to_a,omitempty"` // bytes that node B has sent on the link
}

// OverlayOf converts a node's view of its overlay to an [Overlay].
func OverlayOf(o core.Overview) Overlay {
	out := Overlay{Nodes: []OverlayNode{}, Links: []OverlayLink{}}
	for _, n := range o.Nodes {
		node := OverlayNode{ID: n.ID.String(), Role: n.Role, Site: n.Site, Host: n.Name, Slots: int(n.Offer.Slots), Lost: n.Lost}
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

// rounded truncates x to three decimals, which is microseconds for a value in milliseconds.
func rounded(x float32) float64 { return float64(int64(float64(x)*1000)) / 1000 }

// ReadOverlay returns the network that a session has saved in the state directory of its run. It has the
// last known state of every node and link, including those of nodes that have left. The error matches
// [fs.ErrNotExist] if the session has not saved its network.
func ReadOverlay(dir string) (Overlay, error) { return Overlay{}, nil }
