package liveness

import (
	"math/bits"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// watches reports whether this node monitors a member.
func (d *Detector) watches(m *member) bool {
	switch {
	case d.decides(m):
		return true
	case m.Role == wire.RolePilot:
		return false
	case d.cfg.Role == wire.RolePilot || m.linked:
		return true
	case m.Role == wire.RoleHub && m.downAt != 0:
		return true // keep monitoring a hub whose link has closed, until it is heard again or declared dead
	}
	return d.hubs.observes(d.cfg.ID, m.ID)
}

// decides reports whether this node alone decides that a member is dead.
func (d *Detector) decides(m *member) bool {
	return m.Role == wire.RolePilot && m.Hub == d.cfg.ID
}

// rewatch adds the node m to d.watched, the nodes monitored for failure, or removes it, according to
// [Detector.watches].
func (d *Detector) rewatch(m *member) {
	i, found := slices.BinarySearchFunc(d.watched, m.ID, func(m *member, id wire.NodeID) int { return m.ID.Compare(id) })
	switch watching := d.watches(m); {
	case watching && !found:
		d.watched = slices.Insert(d.watched, i, m)
		m.lastSeen = d.time // count the node's silence from now, when monitoring starts
	case !watching && found:
		d.clearSuspicion(m)
		d.watched = slices.Delete(d.watched, i, i+1)
	}
}

func (d *Detector) unwatch(m *member) {
	d.watched = slices.DeleteFunc(d.watched, func(o *member) bool { return o == m })
}

// rewatchHubs recomputes which hubs this node monitors for failure, after a hub has been added or removed.
func (d *Detector) rewatchHubs() {
	for _, id := range d.hubs.ids {
		if m := d.member(id); m != nil {
			d.rewatch(m)
		}
	}
}

// markSeen records a message received directly from a member.
func (d *Detector) markSeen(m *member) {
	if silence := d.time - m.lastSeen; silence > d.suspectTimeout() {
		m.gap = &gap{max(m.gap.decayed(d.time), silence), d.time}
	}
	m.lastSeen, m.lastSeenDirect = d.time, d.time
	if m.suspect != nil && m.linked {
		d.refute(m)
	}
}

// markSeenIndirectly records that a node suspected of being dead has answered through other nodes.
func (d *Detector) markSeenIndirectly(m *member, inc uint32) {
	m.inc = max(m.inc, inc)
	m.lastSeen = d.time
	if m.suspect == nil {
		return
	}
	if m.downAt != 0 && !m.linked && d.decides(m) {
		// The pilot is alive, but is still suspected of being dead: without a link to it, the only
		// evidence comes from other nodes.
		m.downAt = d.time
		d.batch.removeUndecided(m.ID)
		*m.suspect = suspicion{probeAt: d.time + suspectProbeInterval}
		return
	}
	m.downAt = 0
	d.refute(m)
	d.rewatch(m)
}

// refute ends the suspicion that a member is dead, and reports that the member was heard again.
func (d *Detector) refute(m *member) {
	if m.suspect != nil {
		d.stats.Refuted++
		d.fx.Refuted = append(d.fx.Refuted, m.ID)
		d.clearSuspicion(m)
	}
}

// clearSuspicion ends the suspicion that a member is dead, and withdraws this node's announcements of it.
func (d *Detector) clearSuspicion(m *member) {
	if m.suspect == nil {
		return
	}
	if m.suspect.announced {
		d.batch.removeUndecided(m.ID)
		d.announce(func(n *wire.Notice) { n.Clears = append(n.Clears, wire.Subject{ID: m.ID, Incarnation: m.inc}) })
	}
	if m.suspect.accused {
		d.withdrawAccusation(m.ID)
	}
	m.suspect = nil
}

// startSuspicion marks a member as suspected of being dead.
func (d *Detector) startSuspicion(m *member) {
	if m.suspect != nil {
		return
	}
	d.stats.Suspicions++
	m.suspect = new(suspicion)
	d.fx.Suspected = append(d.fx.Suspected, m.ID)
}

// silent reports whether the node m has been silent long enough to be suspected of being dead. A pilot
// suspects only nodes that have sent it a heartbeat before.
func (d *Detector) silent(m *member) bool {
	return d.time-m.lastSeen >= d.suspectAfter(m) && (d.cfg.Role != wire.RolePilot || m.lastBeatReceived != 0)
}

// suspectAfter returns how long the node m may be silent before it is suspected of being dead.
func (d *Detector) suspectAfter(m *member) time.Duration {
	switch {
	case d.cfg.Role == wire.RolePilot:
		return d.scaleByHealth(3 * slowBeatInterval)
	case !m.linked && m.Role == wire.RoleHub:
		return d.scaleByHealth(d.suspectTimeout() + 2*routedProbeInterval)
	}
	return d.scaleByHealth(d.suspectTimeout())
}

// scaleByHealth extends a timeout for another node's silence in proportion to this node's overload score,
// d.health. If the score is 0, it returns the timeout unchanged.
func (d *Detector) scaleByHealth(after time.Duration) time.Duration {
	return after + time.Duration(d.health)*d.suspectTimeout()
}

// suspicionDeadline returns the time by which the suspected node m must be heard, or else be considered
// dead.
func (d *Detector) suspicionDeadline(m *member) time.Duration {
	at := m.lastSeen + d.scaleByHealth(d.deadTimeout())
	if !m.linked && m.Role == wire.RoleHub {
		at += 2 * routedProbeInterval
	}
	if m.downAt == 0 || m.linked {
		return at
	}
	// Give the node at least 25% more time to reconnect than the longest silence that it has recovered
	// from, but raise the timeout to no more than d.deadTimeout.
	minTimeout := min(m.gap.decayed(d.time)*5/4, d.deadTimeout())
	slow, fast := max(d.cfg.Redial, minTimeout), max(d.cfg.Confirmed, minTimeout)
	const all = 3 // the timeout is shortest once this many other nodes confirm that they cannot reach the suspected node
	c := min(len(m.suspect.confirmed), all)
	wait := slow - (slow-fast)*time.Duration(log2(c+1))/time.Duration(log2(all+1))
	at = min(at, m.downAt+d.scaleByHealth(wait))
	if m.suspect.closedAt != 0 {
		// A closed link is stronger evidence of a node's death than silence, so overload of this node
		// extends the timeout only up to maxClosedTimeout.
		left := m.suspect.closedAt + max(wait, maxClosedTimeout) - d.real
		at = min(at, d.time+max(left, 0))
	}
	return at
}

// log2 returns the approximate base-2 logarithm of a small number, in hundredths.
func log2(n int) int {
	exponent := bits.Len(uint(n)) - 1
	return 100*exponent + 100*(n-1<<exponent)/(1<<exponent)
}

// scan sends the heartbeats that are due and checks all monitored members.
func (d *Detector) scan() {
	if d.health > 0 && d.time-d.healthChangedAt >= recoveryInterval {
		d.health--
		d.healthChangedAt = d.time
	}
	d.scanAt = d.time + d.cfg.Period
	beat := &wire.Beat{Incarnation: d.inc, Health: uint8(d.health)}
	suspects := 0
	for _, m := range d.watched {
		d.sendBeat(m, beat)
		if m.suspect == nil && (d.silent(m) || m.downAt != 0 && !m.linked) {
			d.startSuspicion(m)
		}
		if m.suspect != nil {
			d.advanceSuspicion(m)
			if m.suspect.timedOutAt == 0 || d.decides(m) {
				suspects++
			}
		}
	}
	d.batch.expireUndecided(d.time - d.deadTimeout())
	d.expireOrphans()
	d.decideTimedOut()
	d.answerInquiries()
	if d.urgent > 0 {
		d.urgent--
		d.scanAt = d.time + min(fastScanInterval, d.cfg.Period)
	}
	if suspects > 0 && d.cfg.Role != wire.RolePilot || len(d.checks) > 0 {
		d.scanAt = d.time + min(fastScanInterval, d.cfg.Period)
	}
}

// sendBeat sends a member a heartbeat, if one is due.
func (d *Detector) sendBeat(m *member, beat *wire.Beat) {
	if d.time < m.beatAt && (d.urgent == 0 || m.Role == wire.RolePilot) {
		return
	}
	every := d.cfg.Period
	switch {
	case m.linked:
		if m.Role == wire.RolePilot || d.cfg.Role == wire.RolePilot && d.time-m.lastBeatReceived > 3*slowBeatInterval {
			every = slowBeatInterval // send heartbeats less often to a pilot, and from a pilot to a hub other than its own
		}
		d.send(m.ID, beat)
	case m.Role == wire.RoleHub && d.cfg.Role == wire.RoleHub && !m.unreachable && m.suspect == nil:
		every = routedProbeInterval
		d.send(m.ID, &wire.Beat{Incarnation: d.inc, Health: uint8(d.health), Ask: d.nextProbeSeq()})
	}
	m.beatAt += every
	if m.beatAt <= d.time || m.beatAt > d.time+every {
		m.beatAt = d.time + every
	}
}

func (d *Detector) nextProbeSeq() uint64 {
	d.probeSeq++
	return d.probeSeq
}

// advanceSuspicion performs the steps that are due for a node that is suspected of being dead: it probes
// the node, asks other nodes to probe it, and announces the suspicion to all hubs.
func (d *Detector) advanceSuspicion(m *member) {
	s := m.suspect
	if d.time >= s.probeAt {
		s.probeAt = d.time + suspectProbeInterval
		if s.probeSeq == 0 {
			s.probeSeq = d.nextProbeSeq()
		}
		d.probe(m)
	}
	closed := m.downAt != 0 && !m.linked
	if closed && s.closedAt == 0 {
		s.closedAt = d.real
	}
	if d.decides(m) && !s.inquired && (closed || d.time-m.lastSeen >= d.scaleByHealth(d.deadTimeout()/2)) {
		s.inquired = true
		d.sendInquiries(m)
	}
	if d.cfg.Role != wire.RolePilot && !s.announced && m.Role != wire.RoleLauncher &&
		(closed || d.time-m.lastSeen >= d.scaleByHealth(d.deadTimeout()-time.Second)) {
		s.announced = true
		d.batch.addUndecided(m.ID, d.time)
		d.announce(func(n *wire.Notice) { n.Suspects = append(n.Suspects, wire.Subject{ID: m.ID, Incarnation: m.inc}) })
	}
	if s.timedOutAt == 0 && d.time >= d.suspicionDeadline(m) {
		s.timedOutAt = d.time
	}
}

// probe asks a node that is suspected of being dead to answer, over its link or through other hubs.
func (d *Detector) probe(m *member) {
	b := &wire.Beat{Incarnation: d.inc, Health: uint8(d.health), Ask: m.suspect.probeSeq, Suspected: m.inc + 1}
	if m.linked {
		d.send(m.ID, b)
		if m.Role == wire.RolePilot {
			return
		}
	}
	if m.Role != wire.RoleHub || d.cfg.Role == wire.RolePilot {
		return
	}
	sent := 0
	for _, id := range d.hubs.observers(m.ID) {
		if d.links.role(id) != 0 && sent < 3 {
			sent++
			d.fx.Sends = append(d.fx.Sends, Send{To: m.ID, Relay: id, Msg: b})
		}
	}
	if sent == 0 && !m.linked && !m.unreachable {
		d.send(m.ID, b)
	}
}

// handleBeat handles a heartbeat.
func (d *Detector) handleBeat(from wire.NodeID, b *wire.Beat) {
	m := d.member(from)
	role := d.links.role(from) // the sender's role; 0 if the heartbeat came through hubs
	linked := role != 0
	if !linked && m == nil && b.Ask == 0 && b.Answer == 0 {
		return
	}
	if !linked && m != nil {
		role = m.Role
	}
	fromRelay := role == wire.RoleHub || role == wire.RoleLauncher
	if b.Dead && fromRelay && linked {
		d.fx.DeclaredDead = true
	}
	if b.Suspected > d.inc && fromRelay {
		// A node refutes a suspicion that it is dead by raising its incarnation number. Limit the
		// increase, so that a peer cannot exhaust these numbers by naming a huge one.
		d.inc = min(b.Suspected, d.inc+1000)
		d.worsenHealth(1)
	}
	if b.Ask != 0 {
		d.send(from, &wire.Beat{Incarnation: d.inc, Health: uint8(d.health), Answer: b.Ask})
	}
	if b.Answer != 0 {
		d.handleCheckReply(from, b)
	}
	if linked {
		d.vouch(from, b.Incarnation)
	}
	if m == nil {
		if linked && d.departed.has(from) && b.Ask == 0 && b.Answer == 0 {
			d.send(from, &wire.Beat{Dead: true})
		}
		return
	}
	if linked {
		m.inc = max(m.inc, b.Incarnation)
		if d.cfg.Role == wire.RolePilot {
			m.beatAt = min(m.beatAt, d.time+d.cfg.Period)
			m.lastBeatReceived = d.time
		}
		d.markSeen(m)
		return
	}
	// A relayed heartbeat may be old. It proves that a suspected node is alive only if it answers the
	// probe that was sent to that node alone, or if the node has raised its incarnation number since it
	// was suspected.
	switch s := m.suspect; {
	case s != nil && (b.Answer == s.probeSeq && b.Answer != 0 || b.Incarnation > m.inc):
		d.markSeenIndirectly(m, b.Incarnation)
	case s == nil && b.Answer != 0 && d.watches(m):
		m.inc = max(m.inc, b.Incarnation)
		m.lastSeen = d.time
	}
}

// decideTimedOut handles the suspected nodes that have not answered in time: it declares this node's own
// pilots dead, and votes that hubs are dead. It waits briefly for nodes that are about to time out, so
// that nodes that died together are reported as one change.
func (d *Detector) decideTimedOut() {
	var timedOut []*member
	var oldest time.Duration
	soon := false
	for _, m := range d.watched {
		s := m.suspect
		switch {
		case s == nil || m.Role == wire.RoleLauncher:
		case s.timedOutAt != 0 && !s.accused:
			timedOut = append(timedOut, m)
			if oldest == 0 || s.timedOutAt < oldest {
				oldest = s.timedOutAt
			}
		case s.timedOutAt == 0:
			soon = soon || d.suspicionDeadline(m) <= d.time+batchWait
		}
	}
	if len(timedOut) == 0 || soon && d.time < oldest+batchWait || d.cfg.Role == wire.RolePilot {
		return
	}
	var dead, accused []wire.NodeID
	var reason wire.Reason
	for _, m := range timedOut {
		switch {
		case d.decides(m):
			dead = append(dead, m.ID)
			if reason.IsZero() {
				reason = d.deathReason(m)
			}
		case d.cfg.Role == wire.RoleHub:
			m.suspect.accused = true
			accused = append(accused, m.ID)
		}
	}
	d.declareDead(dead, nil, reason)
	d.accuse(accused)
}

// deathReason returns the reason why a member is considered dead.
func (d *Detector) deathReason(m *member) wire.Reason {
	if m.downAt != 0 && !m.linked {
		return wire.Reason{Code: wire.ReasonDisconnected}
	}
	return wire.Reason{Code: wire.ReasonSilent, Time: (d.time - m.lastSeen).Round(100 * time.Millisecond)}
}

// expireOrphans declares dead the pilots that have lost their hub and have not found another in time.
func (d *Detector) expireOrphans() {
	if d.orphanAt == 0 || d.time < d.orphanAt {
		return
	}
	d.orphanAt = 0
	var dead []wire.NodeID
	for _, m := range d.members {
		switch {
		case m.orphanDeadline == 0:
		case d.time >= m.orphanDeadline:
			dead = append(dead, m.ID)
		default:
			d.setOrphanDeadline(m, m.orphanDeadline)
		}
	}
	if len(dead) > 0 {
		slices.SortFunc(dead, wire.NodeID.Compare)
		d.recordDeaths(dead, wire.Reason{Code: wire.ReasonOrphaned})
	}
}
