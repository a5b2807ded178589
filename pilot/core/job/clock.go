package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// NoteCutOff records that this node is disconnected. The silence of pilots before now does not count
// towards their timeouts.
func (p *Primary) NoteCutOff(now time.Duration) { p.cutOffUntil = now }

// lostAt returns when a pilot is considered dead if nothing more arrives from it.
func (p *Primary) lostAt(m *member) time.Duration {
	if p.takeover != nil && p.IsManager() {
		return p.lastInput + wire.MaxTime // the pilot may be working behind a partition; only its site can declare it dead
	}
	return max(m.lastContact, p.cutOffUntil) + p.spec.Lease
}

// noteTime detects that this machine has slept. It must precede the handling of anything that happened meanwhile.
func (p *Primary) noteTime(now time.Duration) {
	if p.spec.Beat > 0 && p.lastInput != 0 && now > p.lastInput+2*p.spec.Beat {
		p.wokeAt = now
		p.takeover.resume(now, "")
	}
	p.lastInput = now
}

// Resume records that this launcher has reached a site again whose managers may have continued the job.
func (p *Primary) Resume(now time.Duration, site string) { p.takeover.resume(now, site) }

// Tick handles timeouts and repeats unanswered messages. Call it at [Primary.Next].
func (p *Primary) Tick(now time.Duration, fx *Effects) {
	p.noteTime(now)
	p.takeover.tick(now, fx)
	for _, m := range slices.Clone(p.pilots.sorted) {
		p.tickPilot(now, m, fx)
	}
	g := &p.gathering
	if g.holdAt != 0 && now >= g.holdAt {
		p.sendHolds(fx)
	}
	if g.settleAt != 0 && now >= g.settleAt && g.complete(now, &p.spec, len(p.ranks.open)) {
		p.grantHeld(now, fx)
		p.replan(now)
	}
	if g.since != 0 && now >= g.since+p.spec.GangWait {
		p.disperse(now, fx)
	}
	if p.end == nil {
		p.policy.tick(now, fx)
	}
	p.haltIfStuck(now, fx)
	if p.awaitsStop() && now >= p.stopDeadline {
		p.close(now, *p.stopping, fx)
	}
	p.finish(now, fx)
	p.advertiseIfDue(now, fx)
}

// awaitsStop reports whether the job is being stopped, and will end at p.stopDeadline at the latest.
func (p *Primary) awaitsStop() bool { return p.stopping != nil && p.end == nil && !p.IsManager() }

func (p *Primary) tickPilot(now time.Duration, m *member, fx *Effects) {
	switch {
	case p.end != nil && now >= p.endedAt+p.spec.Lease:
		m.involved = false
	case p.busy(m) && now >= p.lostAt(m):
		p.PilotsDown(now, []wire.NodeID{m.id}, wire.Reason{Code: wire.ReasonPilotSilent, Time: p.spec.Lease}, fx)
	case p.active() && now >= m.grantedAt+grantTimeout && m.lastContact >= m.grantedAt+grantTimeout/2 && p.ranks.unconfirmed(m):
		// The pilot sends messages but does not confirm the workers assigned to it, so it has offered
		// slots that it lacks.
		why := wire.Reason{Code: wire.ReasonGrantIgnored}
		p.shun(now, m, why, fx)
		p.loseWhere(now, m, why, fx, func(r *rank) bool { return !r.confirmed })
		p.replan(now)
	default:
		p.sendDue(now, m, fx)
	}
}

// busy reports whether a pilot has reserved slots, work or results of the job.
func (p *Primary) busy(m *member) bool {
	return len(m.live) > 0 || len(m.claims) > 0 || len(m.stops) > 0 || p.policy.uses(m.id)
}

// awaitsAnswer reports whether a pilot has yet to answer a Closed, Stop or Grant message.
func (p *Primary) awaitsAnswer(m *member) bool {
	if p.end != nil {
		return m.involved
	}
	return len(m.stops) > 0 || p.stopping == nil && p.ranks.unconfirmed(m)
}

// sendDue repeats a pilot's unanswered messages and renews the job's lease there, if either is due.
func (p *Primary) sendDue(now time.Duration, m *member, fx *Effects) {
	if p.awaitsAnswer(m) && now >= m.repeatAt {
		m.repeatAt = now + m.backoff
		m.backoff = repeatWithin(p.spec.Lease).Next(m.backoff)
		p.resend(m, fx)
	}
	if p.end == nil && p.busy(m) && now >= m.renewAt {
		m.renewals++
		m.unanswered++
		m.renewAt = now + renewEvery(p.spec.Shortest)
		fx.send(m.id, &wire.Renew{Job: p.spec.ID, Epoch: p.epoch, Seq: m.renewals, Lease: p.spec.Alone})
	}
}

// resend sends the messages that a pilot has not answered.
func (p *Primary) resend(m *member, fx *Effects) {
	if p.end != nil {
		fx.send(m.id, &wire.Closed{Job: p.spec.ID, Epoch: p.epoch, Primary: p.view.Self, Ack: true})
		return
	}
	for _, s := range m.stops {
		p.sendStop(m, s, fx)
	}
	var last uint64
	for _, i := range m.live {
		r := &p.ranks.all[i]
		if r.confirmed || r.claim == last {
			continue
		}
		last = r.claim
		if g := p.grant(m, r.claim); g != nil {
			fx.send(m.id, g)
		}
	}
}

// haltIfStuck ends a job whose pilots have all been excluded from it (see [Primary.shun]) for
// stuckTimeout.
func (p *Primary) haltIfStuck(now time.Duration, fx *Effects) {
	idle := p.active() && p.ranks.live == 0 && p.gathering.workers == 0
	switch {
	case !idle || !p.pilots.allShunned() || p.policy.waitsForPilots():
		p.stuckAt = 0
	case p.stuckAt == 0:
		p.stuckAt = now + stuckTimeout
	case now >= p.stuckAt:
		p.halt(now, p.sitesFailed(), fx)
	}
}

// Next returns when [Primary.Tick] is due.
func (p *Primary) Next() time.Duration {
	if p.end != nil {
		next := p.endedAt + p.spec.Lease
		for _, m := range p.pilots.sorted {
			if m.involved {
				next = min(next, m.repeatAt)
			}
		}
		return next
	}
	next := p.advert.due
	if p.awaitsStop() {
		next = min(next, p.stopDeadline)
	}
	g := &p.gathering
	for _, t := range []time.Duration{g.holdAt, g.settleAt, p.stuckAt, p.takeover.next()} {
		if t != 0 {
			next = min(next, t)
		}
	}
	if g.since != 0 {
		next = min(next, g.since+p.spec.GangWait)
	}
	if t, ok := p.policy.next(); ok {
		next = min(next, t)
	}
	for _, m := range p.pilots.sorted {
		if !p.busy(m) {
			continue
		}
		next = min(next, m.renewAt, p.lostAt(m))
		if p.awaitsAnswer(m) {
			next = min(next, m.repeatAt)
		}
	}
	return next
}
