package member

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// watch tells the failure detector which neighbours to watch. Every node watches the hubs and launchers next to
// it. A relay also supervises the pilots that it serves.
type watch struct {
	*linkTable
	routing *router

	detector *liveness.Detector
	period   time.Duration // interval of heartbeats: on a relay to its pilots, and on a pilot from its hubs
}

func (w *watch) init(now mono.Instant) {
	w.detector = liveness.New(now)
	w.period = liveness.Period
}

// limit shortens an interval of heartbeats so that three fit into a lease, because they renew it.
func (w *watch) limit(interval time.Duration) time.Duration { return min(interval, w.Config.Lease/3) }

func (w *watch) setPeriod(period time.Duration) {
	if period != w.period {
		w.period = period
		w.fx.Period = period
	}
}

// supervises reports whether this node decides that the pilot at the other end of a link is dead. A launcher
// supervises only pilots on its own machine or at its public port, because the link to any other pilot also
// closes when the launcher's login to that site ends.
func (w *watch) supervises(l *Link) bool {
	if !w.routing.serves(l) {
		return false
	}
	public := w.Config.PublicHub && l.Peer.Path != wire.PathSSH
	return w.Config.Role != wire.RoleLauncher || public || slices.Contains(w.Config.Near, l.Peer.Site)
}

// update tells the detector how to watch the peer of a link. A pilot watches a hub from its first ping on.
func (w *watch) update(now mono.Instant, l *Link) {
	isHub := !l.Routed && l.Peer.Role != wire.RolePilot
	switch {
	case w.supervises(l):
		w.detector.Supervise(now, l.Peer.ID, cmp.Or(l.period, w.period), l.Peer.Timeout)
	case isHub && (w.Config.Role != wire.RolePilot || l.period != 0):
		w.detector.Watch(now, l.Peer.ID, cmp.Or(l.period, liveness.Period))
	default:
		w.detector.Unwatch(l.Peer.ID)
	}
}

// linkUp handles a new link. The timeout is that which the peer has announced earlier, if any.
func (w *watch) linkUp(now mono.Instant, l *Link, timeout time.Duration) {
	id := l.Peer.ID
	returned := w.detector.Supervises(id) && !l.Routed
	w.detector.Forget(id)
	delete(w.routing.suspected, id)

	if returned {
		w.detector.Supervise(now, id, w.period, timeout) // until its Hello names its hubs
	} else {
		w.update(now, l)
	}
}

// linkDown handles the end of a link. A pilot with a second hub may answer there.
func (w *watch) linkDown(now mono.Instant, l *Link) {
	w.detector.Closed(now, l.Peer.ID, len(l.hubs) > 1)
}

// Vanished records that a neighbour's host has ended their connection in the way that it does for a killed
// process. The caller then calls [Node.LinkDown]. The neighbour is declared dead unless it answers over another
// route, because a firewall can end a connection in the same way.
//
// A launcher uses this evidence only for the pilots that it supervises. It learns about other nodes from its logins.
func (n *Node) Vanished(now mono.Instant, id wire.NodeID) {
	l := n.Link(id)
	direct := l != nil && !l.Routed
	if !direct || l.Peer.Role == wire.RoleLauncher || n.peers.departed.has(id) {
		return
	}

	c := liveness.Challenge{Reason: wire.Reason{Code: wire.ReasonDisconnected}}
	switch {
	case n.watch.detector.Supervises(id) && !n.watch.detector.IsWorking(now, id):
		return
	case n.watch.detector.Supervises(id):
		c.Within = liveness.Period
	case n.Config.Role == wire.RoleLauncher || wire.IsGuest(n.Config.Site):
		return
	default:
		// Wait longer than the pilot's own hub, whose notice makes those of other neighbours unnecessary.
		c.Within = liveness.SuspectTimeout(liveness.Period)
		c.Probe = true
	}
	n.watch.detector.Challenge(now, id, c)
}

// applyDetectorEffects carries out the decisions of the failure detector.
func (n *Node) applyDetectorEffects(now mono.Instant) {
	fx := n.watch.detector.Ready()
	for _, id := range fx.Probes {
		n.Heartbeats.ping(now, id)
	}

	for _, id := range fx.Suspected {
		if hubs := n.Hubs(); len(hubs) > 0 && hubs[0] == id {
			n.fx.Unresponsive = append(n.fx.Unresponsive, id)
		}
		n.routing.setSuspected(now, id, true)
	}

	for _, id := range fx.Refuted {
		n.routing.setSuspected(now, id, false)
	}

	for _, id := range fx.Silent {
		n.peers.silenced(now, id)
	}
	for _, id := range fx.Returned {
		if l := n.Link(id); l != nil {
			n.peers.linked(now, l)
		}
	}

	for deaths := fx.Deaths; len(deaths) > 0; {
		first := deaths[0]
		var ids []wire.NodeID
		deaths = slices.DeleteFunc(deaths, func(d liveness.Death) bool {
			alike := d.Reason == first.Reason && d.Hearsay == first.Hearsay
			if alike {
				ids = append(ids, d.ID)
			}
			return alike
		})
		if !first.Hearsay {
			n.notices.announce(now, ids, first.Reason)
		}
		n.peers.died(now, ids, first.Reason, decidingSite(n.Config.Role, n.Config.Site))
	}
}

// setSuspected records whether a neighbouring hub or launcher is suspected of being dead. While it is,
// routes over the link to it are not used.
func (r *router) setSuspected(now mono.Instant, id wire.NodeID, suspect bool) {
	l := r.Link(id)
	direct := l != nil && !l.Routed
	if !direct || l.Peer.Role == wire.RolePilot || r.suspected[id] == suspect {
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

// revive restores a node that was declared dead, but is heard again over its old link. A message over a routed
// link may be older than the death, so the node's own hub must report its return.
func (n *Node) revive(now mono.Instant, l *Link) {
	l.dead = false
	n.peers.departed.drop(l.Peer.ID)
	if l.Routed {
		return
	}
	n.watch.update(now, l)
	n.routing.setSuspected(now, l.Peer.ID, false)
	n.peers.linked(now, l)
}

// earlier returns the earlier of two times. A time of 0 means unset and is ignored.
func earlier(a, b mono.Instant) mono.Instant {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
