package sim

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// planFaults schedules random faults between the two times.
func (w *world) planFaults(from time.Duration, until mono.Instant) {
	for at := mono.At(from); at < until; at = at.Add(w.k.Between(time.Second, 8*time.Second)) {
		w.k.At(at, w.fault)
	}
}

// fault injects one random fault.
func (w *world) fault() {
	k := w.k
	w.faults++

	switch k.Rand().IntN(10) {
	case 0, 1: // a pilot's process or host dies; often the queue starts another one
		if s := w.anyPilot(); s != nil {
			w.crash(s.node, k.Chance(0.5))
			if k.Chance(0.7) {
				k.After(k.Between(2*time.Second, 60*time.Second), func() { w.boot(s) })
			}
		}
	case 2: // a hub dies; the launcher starts another one
		s := w.spots[1+k.Rand().IntN(w.hubs)]
		if s.node != nil && s.node.alive {
			old := s.node
			w.crash(old, k.Chance(0.5))
			if k.Chance(0.5) {
				k.After(k.Between(0, time.Second), func() { w.notifyHubExit(old) })
			}
			k.After(k.Between(time.Second, 20*time.Second), func() { w.boot(s) })
		}
	case 3: // a site is cut off for less or more than the lease
		w.cutSite(w.sites[k.Rand().IntN(len(w.sites)-1)], k.Between(time.Second, 2*nodeLease))
	case 4: // a pilot is cut off
		if s := w.anyPilot(); s != nil {
			w.cutSpot(s, k.Between(500*time.Millisecond, nodeLease))
		}
	case 5: // a machine is slow for a while
		if s := w.anyPilot(); s != nil {
			w.slow(s, k.Between(5*time.Second, 60*time.Second))
		}
	case 6: // a pilot's wall time ends
		if s := w.anyPilot(); s != nil {
			w.logf("%s drains", s.name())
			w.input(s.node, func(n *node) {
				n.core.Drain(w.local(n), wire.Reason{Code: wire.ReasonWalltime}, k.Between(0, 10*time.Second))
			})
			k.After(k.Between(50*time.Second, 80*time.Second), func() { w.boot(s) })
		}
	case 7: // a machine pauses repeatedly
		if s := w.anyPilot(); s != nil {
			w.starve(s, 2*time.Second, w.k.Now().Add(k.Between(5*time.Second, 60*time.Second)))
		}
	case 8: // a connection breaks and loses its messages in flight
		if s := w.anyPilot(); s != nil && len(s.node.order) > 0 {
			w.logf("a connection of %s breaks", s.name())
			w.breakLink(s.node.order[0])
		}
	case 9: // several pilots of a site die at once
		at := w.sites[k.Rand().IntN(len(w.sites)-1)]
		machines := k.Chance(0.5)
		left := 2 + k.Rand().IntN(10)
		for _, n := range w.pilots() {
			if n.spot.site == at && left > 0 {
				left--
				w.crash(n, machines)
				k.After(k.Between(2*time.Second, 60*time.Second), func() { w.boot(n.spot) })
			}
		}
	}
}

// notifyHubExit notifies the launcher that a hub's process has ended, as the end of the login session would.
func (w *world) notifyHubExit(hub *node) {
	w.input(w.launcher(), func(n *node) { n.core.Gone(w.local(n), hub.id, wire.Reason{Code: wire.ReasonKilled}) })
}

// cutSite blocks all traffic into and out of a site for the duration d.
func (w *world) cutSite(s *siteState, d time.Duration) {
	if s.cut {
		return
	}
	w.logf("%s is cut off for %v", s.name, d)
	s.cut = true
	w.troubleAt(s)
	w.recheck()
	w.k.After(d, func() {
		w.troubleAt(s)
		s.cut = false
	})
}

// cutSpot blocks all traffic into and out of a machine for the duration d.
func (w *world) cutSpot(s *spot, d time.Duration) {
	if s.cut {
		return
	}
	w.logf("%s is cut off for %v", s.name(), d)
	s.trouble = w.k.Now()
	s.cut = true
	w.recheck()
	w.k.After(d, func() {
		s.trouble = w.k.Now()
		s.cut = false
	})
}

// sleep suspends the launcher's machine for the duration d.
func (w *world) sleep(d time.Duration) {
	w.cutSpot(w.spots[0], d)
	w.spots[0].paused = w.k.Now().Add(d)
}

// partition splits the network for the duration d, so that a site reaches only the sites in the same
// group.
func (w *world) partition(groups []int, d time.Duration) {
	w.logf("the network is partitioned for %v; groups of the sites: %v", d, groups)
	set := func(group func(i int) int) {
		for i, s := range w.sites {
			if g := group(i); g != s.group {
				s.group = g
			}
			w.troubleAt(s)
		}
	}
	set(func(i int) int { return groups[i] })
	w.recheck()
	w.k.After(d, func() { set(func(int) int { return 0 }) })
}

// slow delays everything that a machine does for the duration d.
func (w *world) slow(s *spot, d time.Duration) {
	if s.slow {
		return
	}
	w.logf("%s is slow for %v", s.name(), d)
	s.trouble = w.k.Now()
	s.slow = true
	w.k.After(d, func() {
		s.trouble = w.k.Now()
		s.slow = false
	})
}

// starve pauses a machine repeatedly until the given time. Each pause lasts up to most, and the machine
// runs briefly between pauses. The pauses are no valid reason for a peer to declare the machine's node
// dead.
func (w *world) starve(s *spot, most time.Duration, until mono.Instant) {
	if s.paused > w.k.Now() || w.k.Now() >= until {
		return
	}
	s.paused = w.k.Now().Add(w.k.Between(most/20, most))
	w.k.At(s.paused.Add(w.k.Between(10*time.Millisecond, time.Second)), func() { w.starve(s, most, until) })
}

// breakLink ends a link and drops its messages in flight.
func (w *world) breakLink(l *link) {
	l.dead = true
	w.sever(l, resetTime)
}

// troubleAt records that all nodes of a site may be hard to reach at this time.
func (w *world) troubleAt(s *siteState) {
	for _, h := range s.hubs {
		h.trouble = w.k.Now()
	}
}

// anyPilot returns a random machine with a live pilot, or nil if 20 tries find none.
func (w *world) anyPilot() *spot {
	for range 20 {
		if s := w.spots[1+w.hubs+w.k.Rand().IntN(len(w.spots)-1-w.hubs)]; s.node != nil && s.node.alive {
			return s
		}
	}
	return nil
}

// crash ends a node and its workers. If the whole machine is gone, its connections are not reset, so its
// peers notice only after a timeout.
func (w *world) crash(n *node, machine bool) {
	if !n.alive {
		return
	}
	if !n.leaves {
		w.logf("%s dies (whole machine: %v)", n.spot.name(), machine)
	}

	for _, j := range w.jobs {
		if j.primary == n && !j.ended {
			j.orphaned = w.k.Now()
		}
	}

	n.alive = false
	n.killed = !machine
	n.spot.trouble = w.k.Now()
	n.processes = nil
	n.bundles = nil

	seen := resetTime
	if machine {
		seen = deadAfter
	}
	for _, l := range n.order {
		w.sever(l, seen)
	}
	clear(n.links)
	n.order = nil
}

// endFaults ends all faults.
func (w *world) endFaults() {
	w.noise = 0
	w.logf("faults end")
	for _, s := range w.sites {
		if s.cut || s.group != 0 {
			w.troubleAt(s)
		}
		s.cut = false
		s.group = 0
	}
	for _, s := range w.spots {
		if s.cut || s.slow {
			s.trouble = w.k.Now()
		}
		s.cut = false
		s.slow = false
	}
	w.restartDeadNodes()
}

// restartDeadNodes periodically restarts dead nodes until the session ends, as a launcher does when its jobs need
// them.
func (w *world) restartDeadNodes() {
	if w.over {
		return
	}
	for _, s := range w.spots {
		if s.node == nil || !s.node.alive {
			w.k.After(w.k.Between(0, 4*time.Second), func() { w.boot(s) })
		}
	}
	w.k.After(5*time.Second, w.restartDeadNodes)
}

// troubled reports whether peers have, or recently had, a valid reason to declare n dead although it is
// alive, such as a cut of its machine or of the route to it.
func (w *world) troubled(n *node) bool {
	bad := func(s *spot) bool {
		down := s.node == nil || !s.node.alive
		cut := s.cut || s.site.cut || s.site.group != 0
		recovering := s.trouble != 0 && w.k.Now() < s.trouble.Add(nodeLease).Add(deadAfter)
		return down || cut || s.slow || recovering
	}
	for {
		if bad(n.spot) {
			return true
		}
		if len(n.spot.parents) == 0 {
			return false
		}
		for _, p := range n.spot.parents[1:] {
			if bad(p) {
				return true
			}
		}
		up := n.spot.parents[0].node
		if up == nil {
			return true
		}
		n = up
	}
}

// checkDeath checks that a live, reachable node is never declared dead.
func (w *world) checkDeath(n *node, p wire.Peer, reason wire.Reason) {
	o := w.byID[p.ID]
	if o == nil {
		return
	}
	if !o.leaves {
		w.deaths++
	}
	if n == w.launcher() {
		o.declaredDead = true
	}

	if o.misjudged {
		return // the verdict may reach other nodes much later
	}
	if w.troubled(n) || w.troubled(o) {
		o.misjudged = true
		return
	}
	if !o.alive || o.leaves || o.core.Stats(w.local(o)).Leaving {
		return
	}
	w.violate("%s declared %s dead although it is alive: %s", n.spot.name(), o.spot.name(), reason)
}
