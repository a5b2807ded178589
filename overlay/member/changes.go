package member

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A change records that a peer joined, left or became silent, for reporting to other nodes.
type change struct {
	kind   changeKind
	peer   wire.Peer
	reason wire.Reason // why the peer has left
	from   wire.NodeID // the node from which this one has learned of the change, if any
}

type changeKind int

const (
	changeUp     changeKind = iota // the peer has joined or returned, or its description has changed
	changeDown                     // the peer has left
	changeSilent                   // the peer does not answer, but has not been given up
)

// queueChange queues the arrival or departure of a peer for the next PeersChanged message. On a pilot it
// does nothing.
func (ps *peers) queueChange(x change) {
	if ps.Config.Role == wire.RolePilot {
		return
	}
	ps.changes = append(ps.changes, x)
}

// sendChanges sends one batch of the queued changes. A hub reports all kinds of changes to launchers. Neighbouring hubs,
// and nodes that may be primaries, are sent only the peers that have left.
func (n *Node) sendChanges() {
	batch := n.peers.changes[:min(len(n.peers.changes), maxChanges)]
	n.peers.changes = n.peers.changes[len(batch):]
	n.peers.changesAt = 0
	if len(n.peers.changes) == 0 {
		n.peers.changes = nil
	}

	for _, l := range n.list {
		isNeighbouringHub := l.Peer.Role == wire.RoleHub && !l.Routed
		if n.peers.reportsPeersTo(l) || isNeighbouringHub || n.mayManage(l) {
			n.sendBatch(l, batch)
		}
	}
}

// reportsPeersTo reports whether l leads from this hub to a launcher, which needs to know the hub's peers.
func (ps *peers) reportsPeersTo(l *Link) bool {
	return ps.Config.Role == wire.RoleHub && l.Peer.Role == wire.RoleLauncher
}

// sendBatch sends the peer of l those changes that concern it, in as many messages as they need.
func (n *Node) sendBatch(l *Link, batch []change) {
	wantsAll := n.peers.reportsPeersTo(l)
	m := new(wire.PeersChanged)
	for _, x := range batch {
		knowsAlready := x.from == l.Peer.ID || x.peer.ID == l.Peer.ID
		if knowsAlready {
			continue
		}

		// The peer's state may have changed again since x was queued. A peer that is connected now is not reported as
		// silent, and one that is not connected is not reported as up.
		switch x.kind {
		case changeDown:
			m.Why = append(m.Why, x.reason.Clip(wire.MaxListedReason))
			m.Down = append(m.Down, x.peer.ID)
		case changeSilent:
			if wantsAll && !n.peers.isOwn(x.peer.ID) {
				m.Silent = append(m.Silent, x.peer.ID)
			}
		case changeUp:
			if wantsAll && n.peers.isOwn(x.peer.ID) {
				m.Up = append(m.Up, n.peers.withRTT(x.peer))
			}
		}

		isFull := max(len(m.Up), len(m.Down), len(m.Silent)) == wire.MaxPeers
		if isFull {
			n.Send(l.Peer.ID, m)
			m = new(wire.PeersChanged)
		}
	}

	if len(m.Up)+len(m.Down)+len(m.Silent) > 0 {
		n.Send(l.Peer.ID, m)
	}
}

// FlushChanges reports all queued arrivals and departures of peers now. A hub calls it before it leaves. Otherwise the
// launcher would never learn that the last pilots have left. See TestLeavingHubReportsItsLastPilots.
func (n *Node) FlushChanges() {
	for len(n.peers.changes) > 0 {
		n.sendChanges()
	}
}

// mayManage reports whether the node at the other end of a link, or a node reached through it, may be
// the primary of a running job.
func (n *Node) mayManage(l *Link) bool {
	leadsToOthers := l.Peer.Role != wire.RolePilot
	for _, ad := range n.Board.All() {
		if ad.Primary == l.Peer.ID {
			return true
		}
		if leadsToOthers && ad.Primary != n.Config.ID {
			return true
		}
	}
	return false
}

// receive handles a hub's or launcher's report of nodes that have joined (up) or left (down) the session. The
// elements of why, if present, are the reasons for those of down.
func (ps *peers) receive(now mono.Instant, from wire.NodeID, up []wire.Peer, down []wire.NodeID, why []wire.Reason) {
	for _, p := range up {
		ps.receiveArrival(now, from, p)
	}

	// Report the nodes that left for the same reason in one event.
	var reasons []wire.Reason
	gone := make(map[wire.Reason][]wire.NodeID)
	for i, id := range down {
		var reason wire.Reason
		if i < len(why) {
			reason = why[i]
		}
		if !ps.acceptsDeparture(from, id, reason) {
			continue
		}

		if reason.IsZero() {
			reason = wire.Reason{Code: wire.ReasonReportedGone}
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

// receiveArrival handles a hub's report that p has joined the session. Only launchers store such nodes.
func (ps *peers) receiveArrival(now mono.Instant, hub wire.NodeID, p wire.Peer) {
	if ps.wasRequeued(p.ID) || ps.IsExpelled(&p) {
		return
	}
	if ps.Config.Role != wire.RoleLauncher {
		return
	}
	if p.Role != wire.RolePilot {
		ps.addPath(hub, p)
	}

	// A peer with a link to this node speaks for itself.
	if l := ps.Link(p.ID); l != nil {
		listsOnlyOtherHubs := len(l.hubs) > 0 && !slices.Contains(l.hubs, hub)
		if listsOnlyOtherHubs || l.Peer.Role != wire.RolePilot {
			return
		}
	}

	ps.up(now, &p, hub, hub)
	ps.addHubLink(hub, p)
	ps.routing.addLocation(wire.Address{ID: p.ID, Hubs: []wire.NodeID{hub}})
}

// acceptsDeparture reports whether this node acts on a report that the node id has left. The reason may be zero.
func (ps *peers) acceptsDeparture(from, id wire.NodeID, reason wire.Reason) bool {
	// This node knows better if it has a link to that hub or launcher, or serves that pilot.
	if l := ps.Link(id); l != nil {
		if l.Peer.Role != wire.RolePilot || ps.watch.supervises(l) {
			return false
		}
	}

	isGoneAlready := ps.known[id] == nil && ps.departed.has(id)
	if isGoneAlready || !ps.mayReportDeparture(from, id) {
		return false
	}

	// A hub that was cut off lists its pilots as gone, without a reason, although they have moved to another hub.
	// Without this rule, its return would remove pilots that are alive. See TestStaleDepartureIsIgnored.
	mayBeStale := reason.IsZero() && ps.servedByOtherHub(id, from)
	return !mayBeStale
}

// mayReportDeparture reports whether the first node is trusted to report that the second has left the
// session. A launcher always is. A pilot trusts only its own hubs. Other nodes trust a hub for the nodes of its site, and
// for those that it serves. Deaths that other nodes detect arrive as signed notices instead.
func (ps *peers) mayReportDeparture(by, id wire.NodeID) bool {
	reporter := ps.Link(by)
	if reporter == nil || reporter.Peer.Role == wire.RoleLauncher {
		return true
	}
	if ps.Config.Role == wire.RolePilot {
		return slices.Contains(ps.routing.locality.Hubs, by)
	}

	if l := ps.Link(id); l != nil {
		return l.Peer.Site == reporter.Peer.Site || slices.Contains(l.hubs, by)
	}
	if p := ps.known[id]; p != nil {
		return p.Site == reporter.Peer.Site || p.via == by
	}
	return true // the site of an unknown node cannot be checked
}

// servedByOtherHub reports whether the pilot id is connected through a reachable hub other than the given one.
func (ps *peers) servedByOtherHub(id, hub wire.NodeID) bool {
	p := ps.known[id]
	if !p.isReachable() {
		return false
	}

	hasOtherHub := !p.via.IsZero() && p.via != hub
	return hasOtherHub && ps.known[p.via].isReachable()
}

// isReachable reports whether a peer is known, and has not been lost.
func (p *peer) isReachable() bool { return p != nil && p.lostAt == 0 }

// reachableFor returns the peers that a launcher reaches through this hub.
func (ps *peers) reachableFor(l *Link) []wire.Peer {
	if !ps.reportsPeersTo(l) {
		return nil
	}

	list := slices.DeleteFunc(ps.peers(), func(p wire.Peer) bool {
		isLauncher := p.ID == l.Peer.ID || p.Role == wire.RoleLauncher
		return isLauncher || !ps.isOwn(p.ID)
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
