package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// watch detects which nodes have died. Hubs monitor each other and the pilots that they serve. A silent
// hub may only have lost its network, so it counts as gone only after Config.Lease, unless it is known to
// have exited.
type watch struct {
	*linkTable
	routing *router

	detector *liveness.Detector
	redialAt time.Duration // on a pilot: earliest time to reconnect to its hub
}

func (w *watch) init(now time.Duration) {
	w.detector = liveness.New(liveness.Config{ID: w.Config.ID, Role: w.Config.Role, Site: w.Config.Site, Lease: w.Config.Lease, Seed: w.Config.Seed}, now)
	w.detector.SetSigner((*noticeSigner)(w.linkTable))
}

// noticeSigner signs and verifies the failure detector's announcements of suspected and dead nodes.
type noticeSigner linkTable

// Sign implements [liveness.Signer].
func (x *noticeSigner) Sign(m *wire.Notice) { (*linkTable)(x).Sign(m, &m.Author) }

// Verify implements [liveness.Signer].
func (x *noticeSigner) Verify(from wire.NodeID, m *wire.Notice) bool {
	l := (*linkTable)(x).Link(from)
	return l != nil && (*linkTable)(x).SignedBy(l.lastSeen, l, m.Origin, m.Author, m)
}

// watched reports whether this node monitors the pilot at the other end of a link for failure. A launcher
// monitors only pilots on its own machine or at its public port, because the link to any other pilot also
// closes when the launcher's login to that site ends.
func (w *watch) watched(l *Link) bool {
	public := w.Config.PublicHub && l.Peer.Path != wire.PathSSH
	return w.routing.serves(l) && (w.Config.Role == wire.RoleHub || public || slices.Contains(w.Config.Near, l.Peer.Site))
}

// linkUp handles a new link.
func (w *watch) linkUp(now time.Duration, l *Link) {
	delete(w.routing.suspected, l.Peer.ID)
	if l.Routed {
		return
	}
	if l.Peer.Role != wire.RolePilot {
		w.detector.Join(now, liveness.Member{ID: l.Peer.ID, Role: l.Peer.Role, Site: l.Peer.Site})
	}
	w.detector.LinkUp(now, l.Peer.ID, l.Peer.Role)
}

// linkDown handles the end of a link.
func (w *watch) linkDown(now time.Duration, l *Link) {
	if l.Routed {
		return
	}
	w.detector.LinkDown(now, l.Peer.ID)
	if w.Config.Role == wire.RolePilot && l.Peer.Role != wire.RolePilot {
		// Stop tracking the hub or launcher, because a pilot does not decide whether it is dead.
		w.detector.Leave(now, l.Peer.ID)
	}
}

// pilot tells the failure detector which hub monitors the pilot at the other end of l.
func (w *watch) pilot(now time.Duration, l *Link) {
	if w.Config.Role == wire.RolePilot || l.Peer.Role != wire.RolePilot || len(l.hubs) == 0 {
		return
	}
	x := liveness.Member{ID: l.Peer.ID, Role: wire.RolePilot, Site: l.Peer.Site, Hub: l.hubs[0]}
	if w.routing.serves(l) && !w.watched(l) {
		x.Hub = wire.NodeID{} // no node monitors this pilot for failure
	}
	w.detector.Join(now, x)
}

// hub records whether a hub is reachable.
func (w *watch) hub(now time.Duration, p routing.Peer, reached bool) {
	if reached {
		w.detector.Join(now, liveness.Member{ID: p.ID, Role: p.Role, Site: p.Site})
	}
	w.detector.Reachable(now, p.ID, reached)
}

// receive handles the messages of failure detection. It returns false for all others.
func (w *watch) receive(now time.Duration, l *Link, m wire.Message) bool {
	switch m.(type) {
	case *wire.Beat, *wire.Inquiry, *wire.Finding:
	case *wire.Notices:
		if l.Peer.Role == wire.RolePilot || w.Config.Role == wire.RolePilot {
			return true
		}
	default:
		return false
	}
	return l.Routed || w.detector.Receive(now, l.Peer.ID, m)
}

func (w *watch) tick(now time.Duration) {
	if now >= w.detector.Next() {
		if w.IsCutOff(now) {
			w.detector.RestartLeases(now)
		}
		w.detector.Tick(now)
	}
	if w.Config.Role == wire.RolePilot && len(w.routing.locality.Hubs) > 0 && now >= w.redialAt {
		if hub := w.routing.locality.Hubs[0]; w.silence(now, hub) >= hubSilenceTimeout {
			w.redialAt = now + hubSilenceTimeout
			w.fx.Unresponsive = append(w.fx.Unresponsive, hub)
		}
	}
}

// silence returns how long a linked node has been silent. It omits the time in which this node was stalled,
// because the node's messages may be waiting to be read.
func (w *watch) silence(now time.Duration, id wire.NodeID) time.Duration {
	if silence, ok := w.detector.Silence(now, id); ok {
		return silence
	}
	return now - w.Link(id).lastSeen // a pilot that relays in place of a hub
}

// hubSilenceTimeout is how long a pilot's hub may be silent before the pilot reconnects. A hub sends a
// message every two seconds.
const hubSilenceTimeout = 4 * time.Second

// applyDetectorEffects sends the failure detector's messages, and handles the nodes that it reports as
// suspected, alive again or dead.
func (n *Node) applyDetectorEffects(now time.Duration) {
	fx := n.watch.detector.Ready()
	for _, s := range fx.Sends {
		n.routing.sendDetector(s)
	}
	for _, id := range fx.Suspected {
		n.routing.setSuspected(now, id, true)
	}
	for _, id := range fx.Refuted {
		n.routing.setSuspected(now, id, false)
	}
	for _, b := range fx.Deaths {
		n.peers.handleDeaths(now, b)
	}
}

// sendDetector sends a message of the failure detector.
func (r *router) sendDetector(s liveness.Send) {
	switch l := r.Link(s.To); {
	case s.Relay.IsZero() && l != nil && !l.Routed:
		r.Send(s.To, s.Msg)
	case !wire.AllowedInDatagram(s.Msg.Kind()):
	case s.Relay.IsZero():
		r.forward(r.wrap(wire.Address{ID: s.To}, s.Msg), r.Config.ID)
	case r.Link(s.Relay) != nil:
		r.Send(s.Relay, r.wrap(wire.Address{ID: s.To}, s.Msg))
	}
}

// setSuspected records whether a neighbouring hub or launcher is suspected of being dead. While it is,
// routes over the link to it are not used.
func (r *router) setSuspected(now time.Duration, id wire.NodeID, suspect bool) {
	l := r.Link(id)
	if l == nil || l.Routed || l.Peer.Role == wire.RolePilot || r.suspected[id] == suspect {
		return
	}
	if suspect {
		if r.suspected == nil {
			r.suspected = make(map[wire.NodeID]bool)
		}
		r.suspected[id] = true
	} else {
		delete(r.suspected, id)
	}
	if r.graph != nil {
		if suspect {
			r.graph.LinkDown(now, id)
		} else {
			r.graph.LinkUp(now, routing.Peer{ID: id, Role: l.Peer.Role, Site: l.Peer.Site})
		}
	}
	r.updateHubs()
}

// handleDeaths handles a group of nodes that the failure detector has declared dead. The pilots are
// removed in one event; a hub has Config.Lease to return. Every hub learns of the deaths from its own
// failure detector, so they are not forwarded.
func (ps *peers) handleDeaths(now time.Duration, b liveness.Batch) {
	var pilots []wire.NodeID
	for _, id := range b.Nodes {
		p := ps.known[id]
		if l := ps.Link(id); l != nil && !l.Routed && l.Peer.Role != wire.RolePilot {
			l.dead = true
		}
		switch {
		case p == nil || p.Role == wire.RolePilot:
			pilots = append(pilots, id)
		case p.lostAt == 0 || p.lostAt > now+ps.Config.Lease:
			p.lostAt = now + ps.Config.Lease
			ps.lostAt = earlier(ps.lostAt, p.lostAt)
		}
	}
	ps.down(now, pilots, ps.Config.ID, b.Reason, false)
}

// revive restores a hub that was declared dead, but is heard again over its old link. The hub had only
// lost its network for a while.
func (n *Node) revive(now time.Duration, l *Link) {
	l.dead = false
	n.watch.linkUp(now, l)
	n.routing.linkUp(now, l)
	n.peers.linked(now, l)
}

// earlier returns the earlier of two times. A time of 0 means unset and is ignored.
func earlier(a, b time.Duration) time.Duration {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
