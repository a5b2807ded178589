package member

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An Overview lists the nodes and links of the session that one node knows, for display.
type Overview struct {
	Nodes []NodeView // sorted by ID
	Links []LinkView // sorted by the IDs of their ends
}

// NodeView is a node in an [Overview].
type NodeView struct {
	wire.Peer
	Hubs  []wire.NodeID    // known hubs that relay to the node, best first
	Place *wire.Coordinate // the node's network coordinate; nil if unknown
	Lost  bool             // the node is currently unreachable
}

// A LinkView is a link between two nodes, as one of them reported it. Hubs report the links to their
// neighbours to the launcher.
type LinkView struct {
	A, B wire.NodeID // A is the lower ID
	Path wire.Path
	RTT  time.Duration // 0 if unknown
}

// maxPaths limits the number of links between hubs for which a launcher stores how they are connected.
const maxPaths = 4096

// addPath records how the reporting hub is connected to the hub or launcher p, for [Node.Overview].
func (ps *peers) addPath(from wire.NodeID, p wire.Peer) {
	ends := [2]wire.NodeID{from, p.ID}
	if _, ok := ps.routing.paths[ends]; !ok && len(ps.routing.paths) >= maxPaths {
		return
	}
	if ps.routing.paths == nil {
		ps.routing.paths = make(map[[2]wire.NodeID]wire.Path)
	}
	ps.routing.paths[ends] = p.Path
}

// A hubLink describes the link between a hub and a peer, as the hub has reported it.
type hubLink struct {
	hub       wire.NodeID
	rttMicros uint32
	path      wire.Path
}

// addHubLink records how the reporting hub is connected to the known peer p, for [Node.Overview]. The
// description of the peer cannot hold that, because this node's own link to the peer replaces it.
func (ps *peers) addHubLink(from wire.NodeID, p wire.Peer) {
	if known := ps.known[p.ID]; known != nil {
		known.hubLink = hubLink{hub: from, rttMicros: p.RTT, path: p.Path}
	}
}

// Measured records the round-trip time that the transport has measured for a new connection to a
// neighbour. It is used only for display, until the first ping on the link is answered.
func (n *Node) Measured(id wire.NodeID, rtt time.Duration) {
	if l := n.Link(id); l != nil && !l.Routed {
		l.setupRTT = max(1, uint32(min(rtt, wire.MaxRTT*time.Millisecond).Microseconds()))
	}
}

// shownRTT returns the round-trip time of the link for display, in microseconds. It returns 0 if that is
// unknown.
func (l *Link) shownRTT() uint32 { return cmp.Or(l.rttMicros, l.setupRTT) }

// Overview returns the nodes and links that this node knows, including the node itself. On a launcher it
// covers the whole session, but of the pilots' links it shows only those to their hubs.
func (n *Node) Overview() Overview {
	o := overviewBuilder{n: n, seen: make(map[wire.NodeID]bool), at: make(map[[2]wire.NodeID]int)}
	o.node(wire.Peer{ID: n.Config.ID, Role: n.Config.Role, Site: n.Config.Site, Name: n.Config.Name, Offer: n.Config.Offer, Platform: n.Config.Platform, Job: n.Config.Job, Part: n.Config.Part, Start: n.Config.Start}, n.routing.locality.Hubs, false)

	for _, l := range n.list {
		path := l.Peer.Path
		if l.Routed {
			path = wire.PathRouted
		}
		o.link(n.Config.ID, l.Peer.ID, path, time.Duration(l.shownRTT())*time.Microsecond)
	}
	for _, p := range n.peers.peers() {
		o.peer(p)
	}

	if n.routing.graph != nil {
		for _, h := range n.routing.graph.Hubs() {
			o.node(wire.Peer{ID: h.ID, Role: h.Role, Site: h.Site}, nil, false)
			links, _ := n.routing.graph.Links(h.ID)
			for _, l := range links {
				path := cmp.Or(n.routing.paths[[2]wire.NodeID{h.ID, l.ID}], n.routing.paths[[2]wire.NodeID{l.ID, h.ID}])
				o.link(h.ID, l.ID, path, time.Duration(l.RTT)*time.Microsecond)
			}
		}
	}

	slices.SortFunc(o.Nodes, func(a, b NodeView) int { return a.ID.Compare(b.ID) })
	slices.SortFunc(o.Links, func(a, b LinkView) int { return cmp.Or(a.A.Compare(b.A), a.B.Compare(b.B)) })
	return o.Overview
}

// An overviewBuilder builds an [Overview], and merges the nodes and links that are reported more than
// once.
type overviewBuilder struct {
	Overview
	n    *Node
	seen map[wire.NodeID]bool
	at   map[[2]wire.NodeID]int // index of each link in the Links field, by the IDs of its two nodes
}

func (o *overviewBuilder) node(p wire.Peer, hubs []wire.NodeID, lost bool) {
	if o.seen[p.ID] {
		return
	}
	o.seen[p.ID] = true
	v := NodeView{Peer: p, Hubs: hubs, Lost: lost}
	if at, ok := o.n.coordinates.lookup(p.ID); ok {
		v.Place = &at.Coordinate
	}
	o.Nodes = append(o.Nodes, v)
}

// peer adds a known node, and its link to the hub that reported it.
func (o *overviewBuilder) peer(p wire.Peer) {
	var hubs []wire.NodeID
	x := o.n.peers.known[p.ID]
	lost := x != nil && x.lostAt != 0
	if x != nil && !x.via.IsZero() {
		hubs = []wire.NodeID{x.via}
		reported := x.hubLink
		if reported.hub != x.via {
			reported = hubLink{}
		}
		if !lost {
			o.link(p.ID, x.via, reported.path, time.Duration(reported.rttMicros)*time.Microsecond)
		}
	}

	if l := o.n.Link(p.ID); l != nil && len(l.hubs) > 0 {
		hubs = l.hubs
	} else if c := o.n.cards.card(p.ID); c != nil && len(c.Hubs) > 0 {
		hubs = c.Hubs
	}
	o.node(p, hubs, lost)
}

func (o *overviewBuilder) link(a, b wire.NodeID, path wire.Path, rtt time.Duration) {
	if a.Compare(b) > 0 {
		a, b = b, a
	}
	ends := [2]wire.NodeID{a, b}
	i, ok := o.at[ends]
	if !ok {
		o.at[ends] = len(o.Links)
		o.Links = append(o.Links, LinkView{a, b, path, rtt})
		return
	}
	l := &o.Links[i]
	l.Path = cmp.Or(l.Path, path)
	l.RTT = cmp.Or(l.RTT, rtt)
}

// View returns the descriptions of the peers that this node knows through gossip.
func (n *Node) View(now mono.Instant) []wire.Entry {
	return n.cards.sampler.Peers(now)
}

// Stats holds counts of a node's links, known peers and dropped datagrams.
type Stats struct {
	Links  int
	Peers  int
	View   int    // number of peers known through gossip
	Lost   uint64 // datagrams dropped because they could not be forwarded
	Relays bool   // the node relays for others
}

// Stats returns the node's current counts of links, known peers and dropped datagrams.
func (n *Node) Stats() Stats {
	return Stats{
		Links:  len(n.list),
		Peers:  len(n.peers.known),
		View:   n.cards.sampler.Len(),
		Lost:   n.routing.dropped,
		Relays: n.Relaying(),
	}
}
