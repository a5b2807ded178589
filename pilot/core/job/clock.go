package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// NoteCutOff records that this node is disconnected. The silence of pilots before now does not count
// towards their timeouts.
func (p *Primary) NoteCutOff(now mono.Instant) { p.cutOffUntil = now }

// lostAt returns when a pilot is considered dead if nothing more arrives from it.
func (p *Primary) lostAt(m *member) mono.Instant {
	// A gang's pilot may be working behind a partition, and only its site can declare it dead. The successor of a hub cannot
	// restore a broken link to a pilot that works. See TestPausedPilotWithoutHub.
	managesGang := p.takeover != nil && p.IsManager()
	succeedsHub := p.spec.Sweep != nil && p.spec.Sweep.SucceedsHub
	if managesGang || succeedsHub {
		return p.lastInput.Add(wire.MaxTime)
	}
	return max(m.lastContact, m.excusedAt, p.cutOffUntil).Add(p.patience(m))
}

// patience returns how long a pilot may be silent.
func (p *Primary) patience(m *member) time.Duration { return max(p.spec.Lease, m.timeout) }

// Excuse restarts the timeouts of silent pilots.
func (p *Primary) Excuse(now mono.Instant, ids []wire.NodeID) {
	for _, id := range ids {
		if m := p.Pilots.byID[id]; m != nil {
			m.excusedAt = now
		}
	}
}

// noteTime detects that this machine has slept. It must precede the handling of anything that happened meanwhile.
func (p *Primary) noteTime(now mono.Instant) {
	if p.spec.Beat > 0 && p.lastInput != 0 && now > p.lastInput.Add(2*p.spec.Beat) {
		p.wokeAt = now
		p.policy.woke(now)
	}
	p.lastInput = now
}

// Resume records that this launcher has reached a site again whose managers may have continued the job.
func (p *Primary) Resume(now mono.Instant) { p.takeover.resume(now) }

// Tick handles timeouts and repeats unanswered messages. Call it at [Primary.Next].
func (p *Primary) Tick(now mono.Instant, fx *Effects) {
	p.noteTime(now)
	p.takeover.tick(now, fx)
	for _, m := range slices.Clone(p.Pilots.sorted) {
		p.tickPilot(now, m, fx)
	}

	g := p.Gathering
	if g.holdAt != 0 && now >= g.holdAt {
		g.sendHolds(fx)
	}

	settled := g.settleAt != 0 && now >= g.settleAt
	if settled && g.complete(now) {
		p.grantHeld(now, fx)
		p.replan(now)
	}

	if g.since != 0 && now >= g.since.Add(p.spec.GangWait) {
		g.disperse(now, fx)
		p.replan(now)
	}
	if p.state.end == nil {
		p.policy.tick(now, fx)
	}

	p.haltIfStuck(now, fx)
	if p.awaitsStop() {
		p.reportLingering(now, fx)
	}
	if p.awaitsStop() && now >= p.state.stopDeadline {
		p.state.stopping.TimedOut = true
		p.close(now, *p.state.stopping, fx)
	}

	p.finish(now, fx)
	p.advertiseIfDue(now, fx)
}

// awaitsStop reports whether the job is being stopped, and will end at p.stopDeadline at the latest.
func (p *Primary) awaitsStop() bool {
	return p.state.stopping != nil && p.state.end == nil && !p.IsManager()
}

func (p *Primary) tickPilot(now mono.Instant, m *member, fx *Effects) {
	if now >= p.lostAt(m) && p.view.Describe != nil {
		m.timeout = max(m.timeout, p.view.Describe(m.id).Timeout) // a claim can arrive before the hub has described its pilot
	}

	grantOverdue := now >= m.grantedAt.Add(grantTimeout) && m.lastContact >= m.grantedAt.Add(grantTimeout/2)
	switch {
	case p.state.end != nil && now >= p.state.endedAt.Add(p.spec.Lease):
		m.involved = false
	case p.courier.busy(m) && now >= p.lostAt(m):
		p.PilotsDown(now, []wire.NodeID{m.id}, wire.Reason{Code: wire.ReasonPilotSilent, Time: p.patience(m)}, fx)
	case p.state.active() && grantOverdue && p.ranks.unconfirmed(m):
		// The pilot sends messages but does not confirm the workers assigned to it, so it has offered
		// slots that it lacks.
		why := wire.Reason{Code: wire.ReasonGrantIgnored}
		p.Gathering.exclude(now, m, why, fx)
		p.loseWhere(now, m, why, fx, func(r *rank) bool { return !r.confirmed })
		p.replan(now)
	default:
		p.courier.sendDue(now, m, fx)
	}
}

// haltIfStuck ends a job whose pilots have all been excluded from it (see [Gathering.exclude]) for
// stuckTimeout.
func (p *Primary) haltIfStuck(now mono.Instant, fx *Effects) {
	idle := p.state.active() && p.ranks.live == 0 && p.Gathering.workers == 0
	switch {
	case !idle || !p.Pilots.allExcluded() || p.policy.waitsForPilots():
		p.stuckAt = 0
	case p.stuckAt == 0:
		p.stuckAt = now.Add(stuckTimeout)
	case now >= p.stuckAt:
		p.halt(now, p.state.sitesFailed(), fx)
	}
}

// Next returns when [Primary.Tick] is due.
func (p *Primary) Next() mono.Instant {
	if p.state.end != nil {
		next := p.state.endedAt.Add(p.spec.Lease)
		for _, m := range p.Pilots.sorted {
			if m.involved {
				next = min(next, m.repeatAt)
			}
		}
		return next
	}

	next := p.advert.due
	if p.awaitsStop() {
		next = min(next, cmp.Or(p.state.lingerAt, p.state.stopDeadline))
	}

	g := p.Gathering
	for _, t := range []mono.Instant{g.holdAt, g.settleAt, p.stuckAt, p.takeover.next()} {
		if t != 0 {
			next = min(next, t)
		}
	}

	if g.since != 0 {
		next = min(next, g.since.Add(p.spec.GangWait))
	}
	if t, ok := p.policy.next(); ok {
		next = min(next, t)
	}

	for _, m := range p.Pilots.sorted {
		if !p.courier.busy(m) {
			continue
		}
		next = min(next, m.renewAt, p.lostAt(m))
		if p.courier.awaitsAnswer(m) {
			next = min(next, m.repeatAt)
		}
	}
	return next
}
