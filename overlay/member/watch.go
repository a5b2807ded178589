package member

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// spreadRound is the interval of a hub's rounds of pings at a large site. Each round pings some of the pilots.
const spreadRound = liveness.Period / 4

// watch sends the heartbeats, and tells the failure detector which neighbours to watch. Every node watches
// the hubs and launchers next to it. A relay also judges the pilots that it serves.
type watch struct {
	*linkTable
	routing *router

	detector *liveness.Detector
	period   time.Duration // interval of heartbeats: on a relay to its pilots, and on a pilot from its hubs
	roundAt  time.Duration // when the next round of pings is due
}

func (w *watch) init(now time.Duration) {
	w.detector = liveness.New(now)
	w.period = liveness.Period
	w.roundAt = now + time.Duration(w.Config.Seed%uint64(w.limit(liveness.Period)))
}

// limit shortens an interval of heartbeats so that three fit into a lease, because they renew it.
func (w *watch) limit(interval time.Duration) time.Duration { return min(interval, w.Config.Lease/3) }

func (w *watch) setPeriod(period time.Duration) {
	if period != w.period {
		w.period, w.fx.Period = period, period
	}
}

// judges reports whether this node decides that the pilot at the other end of a link is dead. A launcher
// judges only pilots on its own machine or at its public port, because the link to any other pilot also
// closes when the launcher's login to that site ends.
func (w *watch) judges(l *Link) bool {
	public := w.Config.PublicHub && l.Peer.Path != wire.PathSSH
	return w.routing.serves(l) && (w.Config.Role != wire.RoleLauncher || public || slices.Contains(w.Config.Near, l.Peer.Site))
}

// update tells the detector how to watch the peer of a link. A pilot watches a hub from its first ping on.
func (w *watch) update(now time.Duration, l *Link) {
	isHub := !l.Routed && l.Peer.Role != wire.RolePilot
	switch {
	case w.judges(l):
		w.detector.Watch(now, l.Peer.ID, cmp.Or(l.period, w.period), true)
	case isHub && (w.Config.Role != wire.RolePilot || l.period != 0):
		w.detector.Watch(now, l.Peer.ID, cmp.Or(l.period, liveness.Period), false)
	default:
		w.detector.Unwatch(l.Peer.ID)
	}
}

// linkUp handles a new link.
func (w *watch) linkUp(now time.Duration, l *Link) {
	id := l.Peer.ID
	returned := w.detector.Judges(id) && !l.Routed
	w.detector.Forget(id)
	delete(w.routing.suspected, id)

	if returned {
		w.detector.Watch(now, id, w.period, true) // until its Hello names its hubs
	} else {
		w.update(now, l)
	}
}

// linkDown handles the end of a link. A pilot with a second hub may answer there.
func (w *watch) linkDown(now time.Duration, l *Link) {
	w.detector.Closed(now, l.Peer.ID, len(l.hubs) > 1)
}

// Vanished records that a neighbour's host has ended their connection in the way that it does for a killed
// process. The caller then calls [Node.LinkDown]. The neighbour is declared dead unless it answers over another
// route, because a firewall can end a connection in the same way.
//
// A launcher uses this evidence only for the pilots that it judges. It learns about other nodes from its logins.
func (n *Node) Vanished(now time.Duration, id wire.NodeID) {
	l := n.Link(id)
	direct := l != nil && !l.Routed
	if !direct || l.Peer.Role == wire.RoleLauncher || n.peers.departed.has(id) {
		return
	}

	c := liveness.Challenge{Reason: wire.Reason{Code: wire.ReasonDisconnected}}
	switch {
	case n.watch.detector.Judges(id):
		c.Within = liveness.Period
	case n.Config.Role == wire.RoleLauncher || wire.IsGuest(n.Config.Site):
		return
	default:
		// Wait longer than the pilot's own hub, whose notice makes those of other neighbours unnecessary.
		c.Within, c.Probe = liveness.SuspectTimeout(liveness.Period), true
	}
	n.watch.detector.Challenge(now, id, c)
}

func (w *watch) next() time.Duration {
	if !w.routing.relaying() {
		return w.detector.Next()
	}
	return min(w.detector.Next(), w.roundAt)
}

// tickWatch checks the neighbours, and pings those whose turn has come.
func (n *Node) tickWatch(now time.Duration) {
	w := &n.watch
	w.detector.Tick(now)
	if !n.Relaying() || now < w.roundAt {
		return
	}

	pilots := 0
	for _, l := range n.list {
		if l.Peer.Role == wire.RolePilot && n.pings(l) {
			pilots++
		}
	}
	period := liveness.PeriodFor(pilots)
	if n.Config.Role != wire.RolePilot {
		w.setPeriod(period)
	}

	round := w.limit(liveness.Period)
	if period > liveness.Period {
		round = w.limit(spreadRound)
	}
	w.roundAt = now + round

	for _, l := range n.list {
		if l.pingAt > now+round/2 || !n.pings(l) {
			continue
		}
		l.promised, l.pingAt = liveness.Period, now+w.limit(liveness.Period)
		if l.Peer.Role == wire.RolePilot && period > liveness.Period {
			l.promised, l.pingAt = period, nextTurn(now+round/2, l.Peer.ID, w.limit(period))
		}
		n.ping(now, l.Peer.ID)
	}
}

// nextTurn returns the first time after the given one at which a node is pinged. The turns of different nodes
// are spread over the period.
func nextTurn(after time.Duration, id wire.NodeID, period time.Duration) time.Duration {
	const spread = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	hash := (binary.LittleEndian.Uint64(id[:8]) ^ binary.LittleEndian.Uint64(id[8:])) * spread
	phase := time.Duration(hash>>48) * period >> 16
	return after + period - (after+phase)%period
}

// pings reports whether this relay sends heartbeats over a link.
func (n *Node) pings(l *Link) bool {
	if n.Config.Role == wire.RolePilot {
		return n.routing.serves(l)
	}
	return !l.Routed || !n.peers.hasOwnHub(l)
}

// ping sends a heartbeat or a probe. If there is no link to the node, the transport tries to open one.
func (n *Node) ping(now time.Duration, id wire.NodeID) {
	m := &wire.Ping{
		Seq:           uint64(now),
		Quiet:         n.Quiet(now),
		LauncherQuiet: n.launcherSilence(now),
	}
	if l := n.Link(id); l != nil {
		l.pingedAt, m.Period = now, l.promised
	}
	n.Send(id, m)
}

// receivePing answers a ping. A pilot learns from it when its hub will be heard next.
func (n *Node) receivePing(now time.Duration, l *Link, m *wire.Ping) {
	n.Send(l.Peer.ID, &wire.Pong{Seq: m.Seq})
	n.hubAlive(now, l, m.Quiet)
	if n.routing.isRelay(l) {
		n.launcherHeard = max(n.launcherHeard, now-m.LauncherQuiet)
	}
	if n.Config.Role != wire.RolePilot || l.Peer.Role == wire.RolePilot || m.Period == 0 {
		return
	}

	l.period = min(max(m.Period, liveness.Period), liveness.MaxPeriod)
	n.watch.update(now, l)

	longest := liveness.Period
	for _, id := range n.Hubs() {
		longest = max(longest, n.Link(id).period)
	}
	n.watch.setPeriod(longest)
}

// receivePong handles the answer to the latest ping. The period of that ping applies only from now on,
// because the peer's silence until now is that of the previous period.
func (n *Node) receivePong(now time.Duration, l *Link, m *wire.Pong) {
	if l.promised == 0 || m.Seq != uint64(l.pingedAt) {
		return
	}
	if l.period != l.promised {
		l.period = l.promised
		n.watch.update(now, l)
	}
	n.pong(now, l)
}

// launcherSilence returns the time since a launcher was last heard, by this node or by its relays.
func (n *Node) launcherSilence(now time.Duration) time.Duration {
	if n.Config.Role == wire.RoleLauncher {
		return 0
	}
	return min(now-max(n.launcherHeard, n.lastLauncherContact), wire.MaxTime)
}

// IsLauncherSilent reports whether no launcher has been heard, directly or through hubs, for as long as makes
// a pilot dead.
func (n *Node) IsLauncherSilent(now time.Duration) bool {
	return n.launcherSilence(now) >= liveness.DeadTimeout(n.watch.period)
}

// applyDetectorEffects carries out the decisions of the failure detector.
func (n *Node) applyDetectorEffects(now time.Duration) {
	fx := n.watch.detector.Ready()
	for _, id := range fx.Probes {
		n.ping(now, id)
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
		n.peers.died(now, ids, first.Reason)
	}
}

// setSuspected records whether a neighbouring hub or launcher is suspected of being dead. While it is,
// routes over the link to it are not used.
func (r *router) setSuspected(now time.Duration, id wire.NodeID, suspect bool) {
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
func (n *Node) revive(now time.Duration, l *Link) {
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
func earlier(a, b time.Duration) time.Duration {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
