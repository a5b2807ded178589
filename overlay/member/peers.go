package member

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// peers holds the known members of the session, and the nodes that have left.
type peers struct {
	*linkTable
	routing     *router
	cards       *cards
	coordinates *coordinates
	watch       *watch

	known     map[wire.NodeID]*peer // the known members of the session, by ID; nil on pilots
	departed  recentSet             // nodes that are gone
	goodbyes  goodbyes              // empty except on hubs
	remote    remoteContact         // used only on launchers
	changes   []change
	changesAt mono.Instant // when to report the queued arrivals and departures of peers; 0 if there are none
	lostAt    mono.Instant // when to check for unreachable peers whose time to reconnect has run out; 0 if there are none
	leaveAt   mono.Instant // when to check for replaced pilots whose time to leave has run out; 0 if there are none
}

type peer struct {
	*wire.Peer                    // description of the peer; replaced, never modified
	via             wire.NodeID   // the hub that reported the peer; zero if it is known by a link
	hubLink         hubLink       // the peer's link to the hub that reported it last
	lostAt          mono.Instant  // when the unreachable peer counts as gone; 0 if it is reachable
	expected        time.Duration // the time to reconnect that [Node.Expect] has set in place of Config.Lease; 0 if none
	reportedRemains bool          // the peer has reported the files that it leaves behind
	leaveBy         mono.Instant  // deadline by which a pilot whose scheduler job was restarted must leave; 0 if it was not restarted
}

// markLost marks the nodes that were reached over the closed link l as unreachable. They are removed after
// [peers.patience], unless they return or are declared dead.
func (ps *peers) markLost(now mono.Instant, l *Link) {
	if p := ps.known[l.Peer.ID]; p != nil && p.via.IsZero() {
		ps.lose(now, p)
	}
	if ps.routing.isRelay(l) {
		ps.loseBehind(now, l.Peer.ID)
	}
}

// loseBehind marks the peers that a relay has reported as unreachable.
func (ps *peers) loseBehind(now mono.Instant, relay wire.NodeID) {
	for _, p := range ps.known {
		if p.via != relay {
			continue
		}
		if l := ps.Link(p.ID); p.Role != wire.RolePilot && l != nil && !l.Routed {
			p.via = wire.NodeID{} // a neighbouring hub does not depend on the hub that reported it
		} else {
			ps.lose(now, p)
		}
	}
}

func (ps *peers) lose(now mono.Instant, p *peer) {
	if p.lostAt == 0 {
		p.lostAt = now.Add(ps.patience(p))
		ps.lostAt = earlier(ps.lostAt, p.lostAt)
	}
	if p.leaveBy != 0 {
		p.leaveBy = max(now, 1)
		ps.leaveAt = p.leaveBy
	}
}

// patience returns how long an unreachable peer has to return. A launcher applies the timeout of a site's pilots to its hub too.
func (ps *peers) patience(p *peer) time.Duration {
	if ps.Config.Role != wire.RoleLauncher {
		return max(ps.Config.Lease, p.Timeout)
	}

	timeout := p.Timeout
	if p.Role == wire.RoleHub {
		for _, other := range ps.known {
			if other.Site == p.Site {
				timeout = max(timeout, other.Timeout)
			}
		}
	}
	timeout = cmp.Or(timeout, ps.Config.Lease)

	// A whole site is not given up before the launcher could have noticed that it is offline itself.
	if p.Role == wire.RoleHub || !p.via.IsZero() {
		timeout = max(timeout, ps.Config.offlineAfter())
	}
	return timeout
}

// linked adds the node at the other end of a link to the peers. A hub does not add a pilot that it reaches
// only through other hubs.
func (ps *peers) linked(now mono.Instant, l *Link) {
	switch {
	case !l.Routed:
		ps.up(now, l.Peer, wire.NodeID{}, l.Peer.ID)
	case ps.Config.Role == wire.RoleLauncher && len(l.hubs) > 0:
		ps.up(now, l.Peer, l.hubs[0], l.Peer.ID)
	case ps.Config.Role == wire.RoleLauncher || l.Peer.Role != wire.RolePilot:
		ps.up(now, l.Peer, wire.NodeID{}, l.Peer.ID)
	}
}

// Gone records that the process of a node is known to have exited.
func (n *Node) Gone(now mono.Instant, id wire.NodeID, reason wire.Reason) {
	n.peers.down(now, []wire.NodeID{id}, id, reason, true)
}

// SitesBehind returns the sorted names of the sites whose pilots a hub has reported.
func (n *Node) SitesBehind(hub wire.NodeID) (sites []string) {
	for _, p := range n.peers.known {
		if p.via == hub && p.Role == wire.RolePilot {
			sites = append(sites, p.Site)
		}
	}
	slices.Sort(sites)
	return slices.Compact(sites)
}

// Expect shortens the time within which the unreachable pilots of a site must reconnect.
func (n *Node) Expect(now mono.Instant, site string, within time.Duration) {
	for _, p := range n.peers.known {
		if p.Site != site || p.Role != wire.RolePilot || p.lostAt == 0 {
			continue
		}
		p.expected = min(max(within, 1), n.peers.patience(p))
		p.lostAt = min(p.lostAt, now.Add(p.expected))
		n.peers.lostAt = earlier(n.peers.lostAt, p.lostAt)
	}
}

// peers implements [Node.Peers].
func (ps *peers) peers() []wire.Peer {
	var list []wire.Peer
	for _, p := range ps.known {
		list = append(list, *p.Peer)
	}
	if ps.known == nil {
		for _, l := range ps.list {
			list = append(list, *l.Peer)
		}
	}
	sort.Slice(list, func(i, j int) bool { return list[i].ID.Compare(list[j].ID) < 0 })
	return list
}

// describe implements [Node.Describe].
func (ps *peers) describe(id wire.NodeID) wire.Peer {
	if p := ps.known[id]; p != nil {
		return *p.Peer
	}
	if l := ps.Link(id); l != nil {
		return *l.Peer
	}
	return wire.Peer{ID: id}
}

// up adds or updates a reachable peer. The via argument is the hub through which the peer is reached, or
// zero if this node has a link to it.
func (ps *peers) up(now mono.Instant, p *wire.Peer, via, from wire.NodeID) {
	if ps.known == nil || p.ID == ps.Config.ID || ps.IsExpelled(p) {
		return
	}

	old := ps.known[p.ID]
	if old == nil {
		if len(ps.known) >= maxKnown {
			ps.events = append(ps.events, wire.LimitReached{Limit: wire.LimitPeers, Max: maxKnown})
			return
		}
		ps.replaceRequeued(now, p)
		ps.known[p.ID] = &peer{Peer: p, via: via}
		ps.departed.drop(p.ID)
		ps.queueChange(change{kind: changeUp, peer: *p, from: from})
		ps.events = append(ps.events, PeerUp{*p})
		return
	}

	if via.IsZero() && !old.via.IsZero() && old.lostAt == 0 {
		via = old.via // keep the hub that serves the peer, because this node's link to the peer goes through that hub
	}

	wasLost := old.lostAt != 0
	changed := *old.Peer != *p
	*old = peer{Peer: p, via: via, hubLink: old.hubLink, leaveBy: old.leaveBy}
	if changed || wasLost {
		ps.queueChange(change{kind: changeUp, peer: *p, from: from})
	}
}

// down removes nodes that have left permanently, and reports them in one event. If spread is set, this
// node also reports them to other hubs.
func (ps *peers) down(now mono.Instant, ids []wire.NodeID, from wire.NodeID, reason wire.Reason, spread bool) {
	ps.remove(now, ids, from, PeersDown{Reason: reason}, spread)
}

// remove implements down. It adds the nodes to the event.
func (ps *peers) remove(now mono.Instant, ids []wire.NodeID, from wire.NodeID, event PeersDown, spread bool) {
	reason := event.Reason
	for _, id := range ids {
		if id == ps.Config.ID {
			continue
		}
		if p := ps.known[id]; p != nil && p.leaveBy != 0 && reason.Code != wire.ReasonRequeued {
			ps.down(now, []wire.NodeID{id}, from, wire.Reason{Code: wire.ReasonRequeued}, spread)
			continue
		}

		event.IDs = append(event.IDs, id)
		ps.forget(now, id)
		known := ps.known[id]
		if known != nil {
			delete(ps.known, id)
			event.Peers = append(event.Peers, *known.Peer)
		}

		// A goodbye confirms the cleanup, so it must not reach a launcher that has missed the report of leftovers.
		if ps.Config.Role == wire.RoleHub && known != nil && !known.reportedRemains && reason.IsGoodbye() {
			ps.goodbyes.add(id, reason)
		}

		if known != nil && known.Role != wire.RolePilot {
			ps.loseBehind(now, id)
		}
		if fresh := ps.departed.add(id); spread && (known != nil || fresh) {
			ps.queueChange(change{kind: changeDown, peer: wire.Peer{ID: id}, reason: reason, from: from})
		}
	}

	if len(event.IDs) > 0 {
		ps.events = append(ps.events, event)
	}
}

// isOwn reports whether a peer is reached over a link of this node, and no other hub
// serves it.
func (ps *peers) isOwn(id wire.NodeID) bool {
	p := ps.known[id]
	l := ps.Link(id)
	if p == nil || !p.via.IsZero() || p.lostAt != 0 {
		return false
	}
	if l == nil {
		return true
	}
	if l.Routed {
		return false
	}
	return l.Peer.Role != wire.RolePilot || len(l.hubs) == 0 || ps.routing.serves(l)
}

// expireLost removes the unreachable peers that did not reconnect in time. A launcher declares them gone,
// and reports to other nodes the pilots that were linked directly to it. A hub only forgets them, because
// its own network may have been down.
func (ps *peers) expireLost(now mono.Instant) {
	ps.lostAt = 0
	var direct, orphans, others []wire.NodeID
	for id, p := range ps.known {
		switch {
		case p.lostAt == 0: // the peer is reachable
		case p.expected == 0 && ps.isCutOff(now):
			ps.lostAt = earlier(ps.lostAt, now.Add(ps.Config.offlineAfter()))
		case now < p.lostAt:
			ps.lostAt = earlier(ps.lostAt, p.lostAt)
		case p.Role == wire.RolePilot && p.via.IsZero() && ps.Config.Role == wire.RoleLauncher:
			direct = append(direct, id)
		case !p.via.IsZero() && p.expected == 0:
			orphans = append(orphans, id)
		default:
			others = append(others, id)
		}
	}

	if ps.Config.Role != wire.RoleLauncher {
		for _, id := range others {
			if !ps.watch.detector.Supervises(id) { // otherwise the detector is about to report the death
				delete(ps.known, id)
			}
		}
		return
	}

	for _, list := range [][]wire.NodeID{direct, others, orphans} {
		slices.SortFunc(list, wire.NodeID.Compare)
	}
	ps.down(now, direct, ps.Config.ID, wire.Reason{Code: wire.ReasonUnreachable}, true)
	ps.down(now, others, ps.Config.ID, wire.Reason{Code: wire.ReasonUnreachable}, false)
	ps.down(now, orphans, ps.Config.ID, wire.Reason{Code: wire.ReasonOrphaned}, false)
}

// handleRemains handles a report of files that a node could not remove from its host. The report comes from the
// node itself, or from a hub that is responsible for it. Hubs forward it to launchers.
func (ps *peers) handleRemains(l *Link, m *wire.Remains) {
	p := ps.known[m.Node]
	if p == nil || p.reportedRemains {
		return
	}
	mayReport := m.Node == l.Peer.ID || (ps.Config.Role == wire.RoleLauncher && ps.mayReportDeparture(l.Peer.ID, m.Node))
	if !mayReport {
		return
	}

	p.reportedRemains = true
	ps.events = append(ps.events, Remains{Peer: *p.Peer, Dir: m.Dir, What: m.Detail})
	for _, to := range ps.list {
		if ps.Config.Role == wire.RoleHub && to.Peer.Role == wire.RoleLauncher {
			ps.Send(to.Peer.ID, m)
		}
	}
}

// flood implements [Node.Flood].
func (ps *peers) flood(from wire.NodeID, m wire.Message) {
	if !ps.routing.relaying() && from != ps.Config.ID {
		return
	}
	for _, l := range ps.list {
		if l.Peer.ID != from && !ps.hasOwnHub(l) {
			ps.Send(l.Peer.ID, m)
		}
	}
}

// hasOwnHub reports whether the node at the other end of a link receives broadcast messages from another hub, so that
// this node need not forward them to it.
func (ps *peers) hasOwnHub(l *Link) bool {
	if l.Peer.Role != wire.RolePilot {
		return l.Routed
	}
	p := ps.known[l.Peer.ID]
	return p != nil && !p.via.IsZero() && ps.Link(p.via) != nil
}

// forget removes a departed node from the failure detector, the peers known through gossip and the round-trip
// measurements.
func (ps *peers) forget(now mono.Instant, id wire.NodeID) {
	ps.watch.detector.Forget(id)
	ps.cards.sampler.Remove(now, id)
	if ps.coordinates.own != nil {
		ps.coordinates.own.Forget(id)
	}
}
