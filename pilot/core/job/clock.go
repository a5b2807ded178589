package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// changed plans a new advert when the number of wanted workers says so.
func (p *Primary) changed(now time.Duration) {
	w := p.wanted(now)
	if w > p.said || (w == 0) != (p.said == 0) {
		p.refloods = 0
		p.floodAt = min(p.floodAt, max(now, p.saidAt+floodPause, p.woundedTo))
	}
}

// Advertise sees to a new advert now, because its last one did not reach enough
// of those that have slots.
func (p *Primary) Advertise(now time.Duration, fx *Effects) {
	p.floodAt = min(p.floodAt, max(now, p.woundedTo))
	p.flood(now, fx)
}

// Wanted returns for how many more workers claims are wanted now.
func (p *Primary) Wanted(now time.Duration) int { return p.wanted(now) }

// Invite tells that just as many claims were asked for as are wanted, and some
// to spare, of slots that should be free: a gang that will be complete in a
// moment sends no Hold, and chooses among the claims.
func (p *Primary) Invite(spare int) { p.invited, p.spare = true, max(0, spare) }

// Open tells that claims may come from anywhere, at any time.
func (p *Primary) Open() { p.invited, p.spare = false, 0 }

// Locate says how the primary finds out where a hub with its pilots is. Without
// it any set of pilots is as good as another.
func (p *Primary) Locate(where func(hub wire.NodeID, site string) flood.Place) { p.where = where }

// Places returns where the job has something, by hub.
func (p *Primary) Places() []flood.Place { return p.places(true, true) }

// flood renews the advert when it is time: often while workers are wanted, for
// a message may be lost, else often enough to keep nodes from forgetting the job.
func (p *Primary) flood(now time.Duration, fx *Effects) {
	if now < p.floodAt || p.end != nil {
		return
	}
	w := p.wanted(now)
	every := p.spec.Lease / 3
	if p.spec.Beat > 0 {
		every = p.spec.Beat
	}
	if w > 0 {
		every = min(every, refloodBackoff.Delay(p.refloods))
		p.refloods++
	}
	p.seq++
	p.said, p.saidAt, p.floodAt = w, now, now+every
	if w == 0 && now < p.pausedTo {
		p.floodAt = min(p.floodAt, p.pausedTo)
	}
	fx.Adverts = append(fx.Adverts, &wire.Advert{Job: p.spec.ID, Epoch: p.epoch, Seq: p.seq, Primary: p.self,
		Order: p.order, Open: uint32(w), Needs: p.spec.Needs, Lease: p.spec.Lease, Beat: p.spec.Beat})
}

// Excuse tells that this node itself is cut off: nobody's silence counts until now.
func (p *Primary) Excuse(now time.Duration) { p.excused = now }

// patience returns when a pilot that is not heard is lost.
func (p *Primary) patience(m *member) time.Duration { return max(m.heard, p.excused) + p.spec.Lease }

// Tick lets time pass. It is wanted at [Primary.Next].
func (p *Primary) Tick(now time.Duration, fx *Effects) {
	if p.spec.Beat > 0 && p.ticked != 0 && now > p.ticked+2*p.spec.Beat {
		p.woke = now
	}
	p.ticked = now
	for _, m := range slices.Clone(p.list) {
		switch {
		case p.end != nil && now >= p.endedAt+p.spec.Lease:
			m.involved = false
		case p.busy(m) && now >= p.patience(m):
			p.PilotDown(now, m.id, wire.Reason{Code: wire.ReasonPilotSilent, Time: p.spec.Lease}, fx)
		case p.deaf(now, m):
			p.refused(now, m, fx)
		default:
			p.tend(now, m, fx)
		}
	}
	if p.holdAt != 0 && now >= p.holdAt {
		p.tell(fx)
	}
	if p.settleAt != 0 && now >= p.settleAt && p.complete(now) {
		p.grantAll(now, fx)
		p.changed(now)
	}
	if p.gathering != 0 && now >= p.gathering+p.spec.GangWait {
		p.disperse(now, fx)
	}
	p.tickSweep(now, fx)
	p.tickOnce(now, fx)
	p.unstick(now, fx)
	if p.stopping != nil && p.end == nil && now >= p.deadline {
		p.close(now, fx)
	}
	p.finish(now, fx)
	p.flood(now, fx)
}

// waiting reports whether a pilot has something to answer.
func (p *Primary) waiting(m *member) bool {
	if p.end != nil {
		return m.involved
	}
	if len(m.stops) > 0 {
		return true
	}
	return p.stopping == nil && p.unconfirmed(m)
}

// deaf reports whether a pilot talks, but not of what it was granted: it has
// claimed slots that it lacks.
func (p *Primary) deaf(now time.Duration, m *member) bool {
	return p.end == nil && p.stopping == nil && now >= m.granted+answerTime && m.heard >= m.granted+answerTime/2 && p.unconfirmed(m)
}

// unconfirmed reports whether a pilot has not told of something it was granted.
func (p *Primary) unconfirmed(m *member) bool {
	return slices.ContainsFunc(m.live, func(i uint32) bool { return !p.ranks[i].confirmed })
}

// refused takes back what a pilot does not tell of, and shuns it.
func (p *Primary) refused(now time.Duration, m *member, fx *Effects) {
	why := wire.Reason{Code: wire.ReasonGrantIgnored}
	m.fails = max(m.fails, ShunAfter)
	p.failed(now, m, why, fx)
	for _, i := range slices.Clone(m.live) {
		if !p.ranks[i].confirmed {
			p.lost(now, i, wire.Exit{Reason: wire.ExitLost, Why: why}, false, fx)
		}
	}
	p.changed(now)
}

// tend repeats what a pilot has not answered, and renews the lease it gives us.
func (p *Primary) tend(now time.Duration, m *member, fx *Effects) {
	if p.waiting(m) && now >= m.due {
		m.due = now + m.backoff
		m.backoff = repeatWithin(p.spec.Lease).Next(m.backoff)
		p.again(m, fx)
	}
	if p.end == nil && p.busy(m) && now >= m.renewAt {
		m.renewed++
		m.unheard++
		m.renewAt = now + RenewEvery(p.spec.Shortest)
		fx.send(m.id, &wire.Renew{Job: p.spec.ID, Epoch: p.epoch, Seq: m.renewed, Lease: p.spec.Alone})
	}
}

func (p *Primary) again(m *member, fx *Effects) {
	if p.end != nil {
		fx.send(m.id, &wire.Closed{Job: p.spec.ID, Epoch: p.epoch, Primary: p.self, Ack: true})
		return
	}
	for _, s := range m.stops {
		fx.send(m.id, p.stopMessage(s))
	}
	var last uint64
	for _, i := range m.live {
		if r := &p.ranks[i]; !r.confirmed && r.claim != last {
			last = r.claim
			if g := p.grant(m, r.claim); g != nil {
				fx.send(m.id, g)
			}
		}
	}
}

// disperse gives up gathering for a while, so that other jobs can have the slots.
func (p *Primary) disperse(now time.Duration, fx *Effects) {
	fx.Dispersed = &Dispersed{Held: p.held, Missing: p.spec.Min - p.held, Waited: now - p.gathering}
	for _, m := range p.list {
		for _, h := range m.claims {
			fx.send(m.id, &wire.Refuse{Job: p.spec.ID, Epoch: p.epoch, Seq: h.seq})
		}
		m.claims = nil
	}
	p.takeNone(now)
	p.gathering, p.holdAt, p.settleAt, p.wounds = 0, 0, 0, 0
	fx.Dispersed.Pause = min(max(p.spec.GangWait/4, 2*time.Second), time.Minute)
	p.pausedTo = now + fx.Dispersed.Pause
	p.changed(now)
}

// unstick ends a job for which every pilot that ever claimed is shunned.
func (p *Primary) unstick(now time.Duration, fx *Effects) {
	stuck := !p.IsManager() && p.stopping == nil && p.end == nil && p.live == 0 && p.held == 0 && len(p.list) > 0 &&
		!slices.ContainsFunc(p.list, func(m *member) bool { return !m.shunned && m.claim > 0 }) &&
		(p.sweep == nil || !p.sweep.Well())
	switch {
	case !stuck:
		p.stuckAt = 0
	case p.stuckAt == 0:
		p.stuckAt = now + stuckPause
	case now >= p.stuckAt:
		p.halt(now, End{Outcome: Sites, Exit: ExitSites, Reason: p.why}, fx)
	}
}

// Next returns when Tick is wanted.
func (p *Primary) Next() time.Duration {
	if p.end != nil {
		next := p.endedAt + p.spec.Lease
		for _, m := range p.list {
			if m.involved {
				next = min(next, m.due)
			}
		}
		return next
	}
	next := p.floodAt
	if p.stopping != nil {
		next = min(next, p.deadline)
	}
	for _, t := range []time.Duration{p.holdAt, p.settleAt, p.haltAt} {
		if t != 0 {
			next = min(next, t)
		}
	}
	if p.gathering != 0 {
		next = min(next, p.gathering+p.spec.GangWait)
	}
	if p.stuckAt != 0 {
		next = min(next, p.stuckAt)
	}
	if p.sweep != nil {
		if t, ok := p.sweep.Next(); ok {
			next = min(next, t)
		}
	}
	for _, m := range p.list {
		if p.busy(m) {
			next = min(next, m.renewAt, p.patience(m))
			if p.waiting(m) {
				next = min(next, m.due)
			}
		}
	}
	return next
}
