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

// OverlayNode is a member of the session. An unknown place has no coordinate.
type OverlayNode struct {
	ID         string             `json:"id"`
	Role       wire.Role          `json:"role"`
	Site       string             `json:"site"`
	Host       string             `json:"host,omitempty"`
	Slots      int                `json:"slots,omitempty"`
	Hubs       []string           `json:"hubs,omitempty"` // nodes that relay to it, best first
	Coordinate *OverlayCoordinate `json:"coordinate,omitempty"`
	Lost       bool               `json:"lost,omitempty"` // it cannot be reached at present
}

// OverlayCoordinate is a place in the space of round-trip times.
type OverlayCoordinate struct {
	PositionMS []float64 `json:"position_ms"`
	HeightMS   float64   `json:"height_ms"`
	Error      float64   `json:"error"` // the node's own guess, relative
}

// OverlayLink is a link between two nodes: of the launcher, between hubs, and
// of each other node to those that relay to it.
type OverlayLink struct {
	A     string  `json:"a"`
	B     string  `json:"b"`
	Path  string  `json:"path"`             // local, direct, reverse, simultaneous, ssh, routed or unknown
	RTTMS float64 `json:"rtt_ms,omitempty"` // 0 is unknown
}

// OverlayOf writes down what a node knows of its overlay.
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

// rounded keeps the microseconds of a number of milliseconds.
func rounded(x float32) float64 { return float64(int64(float64(x)*1000)) / 1000 }
