package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Silence describes a pilot that a hub or launcher has lost contact with, and has not given up.
type Silence struct {
	Peer  wire.Peer
	Until mono.Instant // about when the pilot is given up

	// Unrelayed is set if the pilot is reached through a hub, and none answers. Its silence then says nothing about it.
	Unrelayed bool

	// Offline is set if no other machine answers either, so that this node may be the one that is cut off.
	Offline bool
}

// Silences returns the silent and the unreachable pilots of a site, sorted by ID. On a pilot it returns nil.
func (n *Node) Silences(now mono.Instant, site string) (list []Silence) {
	if n.peers.lostAt == 0 {
		return nil
	}

	hasHub := slices.ContainsFunc(n.list, func(l *Link) bool {
		return l.Peer.Role == wire.RoleHub && l.Peer.Site == site && n.Answers(l.Peer.ID)
	})
	for _, p := range n.peers.known {
		if p.lostAt == 0 || p.Role != wire.RolePilot || p.Site != site {
			continue
		}

		until := p.lostAt
		served := p.via.IsZero() || n.Answers(p.via)
		offline := n.Config.Alone > n.Config.Lease && now.Sub(n.peers.remote.at) >= liveness.SilentTimeout(liveness.Period) // see IsCutOff
		switch {
		case p.expected != 0: // the pilot has a deadline of its own
		case offline:
			until = now.Add(n.peers.remainingAlone(now))
		case served:
			until = until.Add(-(n.peers.patience(p) - p.Timeout)) // the node that serves the pilot applies the pilot's own timeout
		}
		list = append(list, Silence{*p.Peer, until, !served && !hasHub, offline})
	}

	slices.SortFunc(list, func(a, b Silence) int { return a.Peer.ID.Compare(b.Peer.ID) })
	return list
}

// SilentPilots returns the IDs of the pilots in [Node.Silences], for all sites and in no particular order.
func (n *Node) SilentPilots() (ids []wire.NodeID) {
	if n.peers.lostAt == 0 {
		return nil
	}
	for id, p := range n.peers.known {
		if p.lostAt != 0 && p.Role == wire.RolePilot {
			ids = append(ids, id)
		}
	}
	return ids
}

// IsSilent reports whether this hub or launcher has lost contact with a peer that it has not given up.
func (n *Node) IsSilent(id wire.NodeID) bool {
	p := n.peers.known[id]
	return p != nil && p.lostAt != 0
}

// silenced records that a pilot has become silent. A hub reports that to launchers.
func (ps *peers) silenced(now mono.Instant, id wire.NodeID) {
	p := ps.known[id]
	if p == nil {
		return
	}
	ps.lose(now, p)
	ps.queueChange(change{kind: changeSilent, peer: *p.Peer})

	// A primary has last heard the pilot earlier than its hub has, and must not give it up first.
	ps.events = append(ps.events, PeersExcused{[]wire.NodeID{id}})
}

// sendSilent describes a hub's silent pilots to a launcher that has connected. A launcher that has taken over the
// session would otherwise replace them at once.
func (ps *peers) sendSilent(l *Link) {
	if l.Peer.Role != wire.RoleLauncher || ps.Config.Role != wire.RoleHub {
		return
	}

	silent := slices.DeleteFunc(ps.peers(), func(p wire.Peer) bool {
		return ps.known[p.ID].lostAt == 0 || !ps.watch.detector.Supervises(p.ID)
	})
	for part := range slices.Chunk(silent, wire.MaxPeers) {
		m := &wire.PeersChanged{Up: part}
		for _, p := range part {
			m.Silent = append(m.Silent, p.ID)
		}
		ps.Send(l.Peer.ID, m)
	}
}

// arrivals returns the peers that m reports as up. It omits a silent one unless this node has never heard of it,
// because the node may know that the pilot has ended, or has moved to another hub.
func (ps *peers) arrivals(m *wire.PeersChanged) []wire.Peer {
	return slices.DeleteFunc(slices.Clone(m.Up), func(p wire.Peer) bool {
		return slices.Contains(m.Silent, p.ID) && (ps.known[p.ID] != nil || ps.departed.has(p.ID))
	})
}

// Excuse restarts the timeouts of silent pilots, because the cause of their silence is known and harmless. A launcher
// also tells their hubs.
func (n *Node) Excuse(now mono.Instant, ids []wire.NodeID) {
	byHub := make(map[wire.NodeID][]wire.NodeID)
	for _, id := range ids {
		n.watch.detector.Excuse(now, id)
		if p := n.peers.known[id]; p != nil && p.lostAt != 0 && p.expected == 0 {
			p.lostAt = now.Add(n.peers.patience(p))
			byHub[p.via] = append(byHub[p.via], id)
		}
	}
	n.events = append(n.events, PeersExcused{ids})

	for _, l := range n.list {
		for part := range slices.Chunk(byHub[l.Peer.ID], wire.MaxPeers) {
			n.Send(l.Peer.ID, &wire.PeersChanged{Excused: part})
		}
	}
}

// receiveSilences handles a hub's list of silent pilots, and a launcher's list of excused ones.
func (n *Node) receiveSilences(now mono.Instant, l *Link, m *wire.PeersChanged) {
	if l.Peer.Role == wire.RoleLauncher && len(m.Excused) > 0 {
		n.Excuse(now, m.Excused)
	}
	if n.Config.Role != wire.RoleLauncher {
		return
	}

	for _, id := range m.Silent {
		if p := n.peers.known[id]; p != nil && p.via == l.Peer.ID {
			n.peers.silenced(now, id)
		}
	}
}

// WokeWithin reports whether this node was stalled or asleep for several seconds, less than d ago.
func (n *Node) WokeWithin(now mono.Instant, d time.Duration) bool {
	since, stalled := n.watch.detector.SinceStall(now)
	return stalled && since < d
}
