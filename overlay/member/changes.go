package member

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A change records that a peer joined, left or became silent, for reporting to other nodes.
type change struct {
	peer   wire.Peer
	down   bool
	silent bool
	reason wire.Reason
	from   wire.NodeID
}

// queueChange queues the arrival or departure of a peer for the next PeersChanged message. On a pilot it
// does nothing.
func (ps *peers) queueChange(x change) {
	if ps.Config.Role == wire.RolePilot {
		return
	}
	ps.changes = append(ps.changes, x)
}

// sendChanges reports to launchers which peers have joined and left the session. Other hubs, and pilots
// that are primaries, are sent only the peers that have left.
func (n *Node) sendChanges() {
	batch := n.peers.changes[:min(len(n.peers.changes), maxChanges)]
	n.peers.changes = n.peers.changes[len(batch):]
	n.peers.changesAt = 0
	if len(n.peers.changes) == 0 {
		n.peers.changes = nil
	}

	for _, l := range n.list {
		up := l.Peer.Role == wire.RoleLauncher && n.Config.Role == wire.RoleHub
		near := l.Peer.Role == wire.RoleHub && !l.Routed
		if !up && !near && !n.mayManage(l) {
			continue
		}

		m := new(wire.PeersChanged)
		for _, x := range batch {
			switch {
			case x.from == l.Peer.ID || x.peer.ID == l.Peer.ID:
			case x.down:
				m.Why = append(m.Why, x.reason.Clip(wire.MaxListedReason))
				m.Down = append(m.Down, x.peer.ID)
			case x.silent:
				if up && !n.peers.isOwn(x.peer.ID) {
					m.Silent = append(m.Silent, x.peer.ID)
				}
			case up && n.peers.isOwn(x.peer.ID):
				m.Up = append(m.Up, n.peers.withRTT(x.peer))
			}
			if max(len(m.Up), len(m.Down), len(m.Silent)) == wire.MaxPeers {
				n.Send(l.Peer.ID, m)
				m = new(wire.PeersChanged)
			}
		}
		if len(m.Up)+len(m.Down)+len(m.Silent) > 0 {
			n.Send(l.Peer.ID, m)
		}
	}
}

// FlushChanges reports all queued arrivals and departures of peers now. A hub calls it before it leaves.
func (n *Node) FlushChanges() {
	for len(n.peers.changes) > 0 {
		n.sendChanges()
	}
}

// mayManage reports whether the node at the other end of a link, or a node reached through it, may be
// the primary of a running job.
func (n *Node) mayManage(l *Link) bool {
	for _, ad := range n.Board.All() {
		if ad.Primary == l.Peer.ID || (l.Peer.Role != wire.RolePilot && ad.Primary != n.Config.ID) {
			return true
		}
	}
	return false
}

// receive handles a hub's or launcher's report of nodes that have joined (up) or left (down) the session.
// Only launchers store the nodes that have joined.
func (ps *peers) receive(now mono.Instant, from wire.NodeID, up []wire.Peer, down []wire.NodeID, why []wire.Reason) {
	for _, p := range up {
		if ps.wasRequeued(p.ID) || ps.IsExpelled(&p) {
			continue
		}
		if ps.Config.Role == wire.RoleLauncher && p.Role != wire.RolePilot {
			ps.addPath(from, p)
		}
		l := ps.Link(p.ID)
		if l != nil && len(l.hubs) > 0 && !slices.Contains(l.hubs, from) {
			continue // ignore the report, because the peer itself does not list the reporting hub among its hubs
		}
		if ps.Config.Role == wire.RoleLauncher && (l == nil || l.Peer.Role == wire.RolePilot) {
			ps.up(now, &p, from, from)
			ps.addHubLink(from, p)
			ps.routing.addLocation(wire.Address{ID: p.ID, Hubs: []wire.NodeID{from}})
		}
	}

	// Report the nodes that left for the same reason in one event.
	var reasons []wire.Reason
	gone := make(map[wire.Reason][]wire.NodeID)
	for i, id := range down {
		if l := ps.Link(id); l != nil && (l.Peer.Role != wire.RolePilot || ps.watch.judges(l)) {
			continue
		}
		if ps.known[id] == nil && ps.departed.has(id) {
			continue // another node has already reported that this node left
		}
		if !ps.mayReportDeparture(from, id) {
			continue
		}
		hasReason := i < len(why) && !why[i].IsZero()
		if !hasReason && ps.servedByOtherHub(id, from) {
			continue
		}
		reason := wire.Reason{Code: wire.ReasonReportedGone}
		if hasReason {
			reason = why[i]
		}
		if gone[reason] == nil {
			reasons = append(reasons, reason)
		}
		gone[reason] = append(gone[reason], id)
	}

	for _, reason := range reasons {
		ps.down(now, gone[reason], from, reason, true)
	}
}

// mayReportDeparture reports whether the first node is trusted to report that the second has left the
// session. A launcher always is. A hub is trusted for the nodes of its site and those that it serves.
// Deaths that other nodes detect arrive as signed notices instead.
func (ps *peers) mayReportDeparture(by, id wire.NodeID) bool {
	reporter := ps.Link(by)
	switch {
	case reporter == nil || reporter.Peer.Role == wire.RoleLauncher:
		return true
	case ps.Config.Role == wire.RolePilot:
		return slices.Contains(ps.routing.locality.Hubs, by)
	}
	if l := ps.Link(id); l != nil {
		return l.Peer.Site == reporter.Peer.Site || slices.Contains(l.hubs, by)
	}
	p := ps.known[id]
	return p == nil || p.Site == reporter.Peer.Site || p.via == by
}

// servedByOtherHub reports whether the pilot id is connected through a reachable hub other than the given
// one. A hub that was cut off from the network may list pilots as gone that are alive at another hub.
func (ps *peers) servedByOtherHub(id, hub wire.NodeID) bool {
	p := ps.known[id]
	isRelayed := p != nil && p.lostAt == 0 && !p.via.IsZero()
	if !isRelayed || p.via == hub {
		return false
	}
	via := ps.known[p.via]
	return via != nil && via.lostAt == 0
}

// reachableFor returns the peers that a launcher reaches through this hub.
func (ps *peers) reachableFor(l *Link) []wire.Peer {
	if l.Peer.Role != wire.RoleLauncher || ps.Config.Role != wire.RoleHub {
		return nil
	}
	list := slices.DeleteFunc(ps.peers(), func(p wire.Peer) bool {
		return p.ID == l.Peer.ID || p.Role == wire.RoleLauncher || !ps.isOwn(p.ID)
	})
	for i := range list {
		list[i] = ps.withRTT(list[i])
	}
	return list
}

// withRTT returns p with its RTT field set to the measured round-trip time, if this node has a link to
// that peer.
func (ps *peers) withRTT(p wire.Peer) wire.Peer {
	if l := ps.Link(p.ID); l != nil {
		p.RTT = l.shownRTT()
	}
	return p
}

func (ps *peers) sendPeers(l *Link, list []wire.Peer) {
	for part := range slices.Chunk(list, wire.MaxPeers) {
		ps.Send(l.Peer.ID, &wire.PeersChanged{Up: part})
	}
}
