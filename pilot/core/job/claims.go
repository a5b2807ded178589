package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Claim handles a claim, in which a pilot at the given site offers slots for the job's workers. It returns
// the number of newly offered workers, whether or not the job uses them.
func (p *Primary) Claim(now time.Duration, from wire.NodeID, site string, c *wire.Claim, fx *Effects) int {
	m := p.pilots.add(now, from)
	if m == nil {
		return 0
	}
	m.site = site
	m.noNetwork = c.NoNetwork
	if len(c.Hubs) > 0 {
		m.hub = c.Hubs[0]
	}
	if c.Seq <= m.claim {
		p.answerAgain(m, c.Seq, fx)
		return 0
	}
	m.claim, m.answeredAt = c.Seq, now

	refusal := p.policy.refusal(now, m, c, fx)
	room := p.room(now)
	running := func() bool { return p.ranks.has(rankGranted, rankRunning) }
	if why, unfit := p.pilots.unfitSites[site]; unfit {
		p.shun(now, m, why, fx)
	}
	if !m.shunned && m.noNetwork != "" && room > 0 && p.network.needsJobNetwork(&p.spec, running) {
		p.shunForNetwork(now, m, fx)
	}
	n := min(int(c.Workers), room)
	var pause time.Duration
	if m.isGuest() && n > 0 {
		n = min(n, p.guestRoom(now, m))
		pause = guestPause
	}
	if m.maxWorkers > 0 && n > 0 {
		n = max(0, min(n, m.maxWorkers-p.ranks.occupying(m)-m.claimed()))
		pause = otherSitePause
	}
	switch {
	case m.shunned:
		p.refuse(m, c.Seq, p.spec.Lease, fx)
		return 0
	case refusal > 0:
		p.refuse(m, c.Seq, refusal, fx)
		return 0
	case p.network.excludes(site) && running(), wire.IsGuest(site) && p.policy.needsOwnSite():
		p.refuse(m, c.Seq, otherSitePause, fx)
		return 0
	case n == 0:
		p.refuse(m, c.Seq, pause, fx)
		return int(c.Workers)
	}

	if len(m.claims) == 0 && len(m.live) == 0 {
		m.renewAt = now + renewEvery(p.spec.Shortest)
	}
	m.involved = true
	cores := max(1, int(p.spec.Needs.Cores))
	if p.view.Cores != nil {
		cores = p.view.Cores(from)
	}
	g := &p.gathering
	g.hold(now, m, heldClaim{seq: c.Seq, workers: n, cores: n * cores})
	p.stuckAt = 0
	switch {
	case g.complete(now, &p.spec, len(p.ranks.open)):
		p.grantHeld(now, fx)
	case !g.invited:
		p.sendHolds(fx)
	case g.holdAt == 0:
		g.holdAt = now + holdDelay
	}
	p.replan(now)
	return int(c.Workers)
}

// room returns the number of workers for which the job accepts more claims. A job that has requested spare slots
// accepts those claims too, to choose among them.
func (p *Primary) room(now time.Duration) int {
	g := &p.gathering
	switch {
	case !p.policy.acceptsClaims():
		return 0
	case g.started || p.spec.Min < p.spec.Want || !p.active() || now < g.pausedUntil:
		return p.Wanted(now)
	}
	return max(0, len(p.ranks.open)+g.spare-g.workers)
}

// Fits returns how many workers of the job fit into a pilot's resources o, and for how many more workers
// the pilot may offer slots now. The pilot's workers and held claims may add up to twice its capacity, because the
// reports that end earlier ones can still be in transit. If o has no slots, the capacity is unknown and there is
// no limit.
func (p *Primary) Fits(pilot wire.NodeID, o *wire.Offer) (all, more int) {
	if o.Slots == 0 {
		return wire.MaxRanks, wire.MaxRanks
	}
	if per, ok := flood.PerWorker(o, &p.spec.Needs); ok {
		all = int(o.Slots) / per
	}
	left := 2 * all
	if m := p.pilots.byID[pilot]; m != nil {
		left -= len(m.live) + m.claimed()
	}
	return all, max(0, min(all, left))
}

// AllowsSite reports whether the job's workers may run at the named site.
func (p *Primary) AllowsSite(name string) bool { return p.spec.Needs.AllowsSite(name) }

// WorkersAt returns the number of the job's workers for which the pilots of a site reserve slots.
func (p *Primary) WorkersAt(site string) int {
	n := 0
	for _, m := range p.pilots.sorted {
		if m.site == site {
			n += m.claimed() + p.ranks.occupying(m)
		}
	}
	return n
}

// Postpone stores a pilot's claim that exceeds the pilot's known free capacity, and reports whether it stored the
// claim. A claim can overtake the report that frees its slots, and a refusal would leave the slots idle for a
// second. A repeated claim is not postponed again.
func (p *Primary) Postpone(now time.Duration, pilot wire.NodeID, c *wire.Claim) bool {
	m := p.pilots.byID[pilot]
	if m == nil || len(m.live) == 0 || p.Wanted(now) == 0 {
		return false
	}
	if c.Seq <= m.claim || m.early != nil && c.Seq <= m.early.Seq {
		return false
	}
	m.early = c
	m.earlyUntil = now + min(c.TTL/2, repeatBackoff.First)
	return true
}

// Postponed returns the pilot's claim that [Primary.Postpone] has stored, or nil.
func (p *Primary) Postponed(now time.Duration, pilot wire.NodeID) *wire.Claim {
	if m := p.pilots.byID[pilot]; m != nil && now < m.earlyUntil && m.early.Seq > m.claim {
		return m.early
	}
	return nil
}

// grantHeld assigns the ranks that need a worker to the pending claims, and refuses those that get no rank.
func (p *Primary) grantHeld(now time.Duration, fx *Effects) {
	g := &p.gathering
	list := p.allot()
	for !p.ranks.has(rankGranted, rankRunning) {
		unable := p.network.choose(p.spec.Program.Network, list, len(p.ranks.open), g.started)
		if len(unable) == 0 {
			break
		}
		for _, m := range unable {
			p.shunForNetwork(now, m, fx)
		}
		if !g.complete(now, &p.spec, len(p.ranks.open)) {
			p.sendHolds(fx)
			return
		}
		list = p.allot()
	}
	p.takeover.granting()
	g.started = true
	g.reset()
	p.Open()
	for _, a := range list {
		m := a.pilot
		g.dropAll(now, m)
		if a.workers == 0 {
			p.refuse(m, a.seq, 0, fx)
			continue
		}
		if !p.ranks.unconfirmed(m) {
			m.grantedAt = now
		}
		if m.isGuest() {
			p.pilots.guestOf(m).countStarts(now, a.workers)
		}
		for _, i := range p.ranks.assign(a.workers, m, a.seq) {
			saved := &p.ranks.all[i].saved
			saved.moveTo(m.site, len(p.spec.Program.Checkpoint) > 0)
			u := p.update(fx, i, Granted, wire.Reason{})
			u.From = saved.from
			u.Placement = p.network.placement(m, p.spec.Want)
		}
		fx.send(m.id, p.grant(m, a.seq))
		m.expectAnswer(now)
		p.policy.workersChanged(now, m, fx)
	}
}

// grant returns the Grant message for the workers that were assigned to claim number seq and that the
// pilot has not confirmed yet. It returns nil if there are none.
func (p *Primary) grant(m *member, seq uint64) *wire.Grant {
	if p.stopping != nil {
		return nil
	}
	var workers []wire.Attempt
	var from []wire.From
	for _, i := range m.live {
		if r := &p.ranks.all[i]; r.claim == seq && !r.confirmed {
			workers = append(workers, p.ranks.newest(i))
			from = append(from, p.takeover.from(i, r.saved.from))
		}
	}
	if workers == nil {
		return nil
	}
	if !slices.ContainsFunc(from, func(f wire.From) bool { return f != wire.From{} }) {
		from = nil
	}
	return &wire.Grant{
		Job:     p.spec.ID,
		Epoch:   p.epoch,
		Seq:     seq,
		Lease:   p.spec.Alone,
		Size:    uint32(p.spec.Want),
		Workers: workers,
		Program: p.spec.Program,
		From:    from,

		Generation: p.takeover.current(),
	}
}

// sendHolds asks the pilots to keep their offered slots reserved. It sends a Hold message for each pending
// claim that has had no answer.
func (p *Primary) sendHolds(fx *Effects) {
	p.gathering.holdAt = 0
	for _, m := range p.pilots.sorted {
		for i := range m.claims {
			if !m.claims[i].holdSent {
				p.sendHold(m, &m.claims[i], fx)
			}
		}
	}
}

func (p *Primary) sendHold(m *member, h *heldClaim, fx *Effects) {
	h.holdSent = true
	fx.send(m.id, &wire.Hold{Job: p.spec.ID, Epoch: p.epoch, Seq: h.seq, Workers: uint32(h.workers), TTL: p.spec.Lease})
}

// refuse refuses a pilot's claim with number seq. The pilot must not offer slots again during pause.
func (p *Primary) refuse(m *member, seq uint64, pause time.Duration, fx *Effects) {
	fx.send(m.id, &wire.Refuse{Job: p.spec.ID, Epoch: p.epoch, Seq: seq, Backoff: pause})
}

// refuseHeld refuses and drops all pending claims of a pilot.
func (p *Primary) refuseHeld(now time.Duration, m *member, pause time.Duration, fx *Effects) {
	for _, h := range m.claims {
		p.refuse(m, h.seq, pause, fx)
	}
	p.gathering.dropAll(now, m)
}

// answerAgain answers a claim that the pilot has retransmitted.
func (p *Primary) answerAgain(m *member, seq uint64, fx *Effects) {
	for i := range m.claims {
		if m.claims[i].seq == seq {
			p.sendHold(m, &m.claims[i], fx)
			return
		}
	}
	if g := p.grant(m, seq); g != nil {
		fx.send(m.id, g)
	} else if !p.ranks.grantedTo(m, seq) {
		p.refuse(m, seq, 0, fx)
	}
}

// Release handles a pilot's message that withdraws offered slots, or that asks to give them to an older
// job.
func (p *Primary) Release(now time.Duration, from wire.NodeID, rel *wire.Release, fx *Effects) {
	m := p.pilots.byID[from]
	if m == nil {
		return
	}
	m.earlyUntil = 0
	why := cmp.Or(rel.Reason, wire.Reason{Code: wire.ReasonClaimReleased})
	switch {
	case rel.Ask:
		// Slots that already have workers assigned are not given up, because a job whose workers start
		// together would lose some of them.
		held := p.gathering.drop(now, m, rel.Seq, rel.Seq)
		if held || !p.ranks.grantedTo(m, rel.Seq) {
			p.gathering.wound(now)
			p.refuse(m, rel.Seq, 0, fx)
		}
	case rel.All:
		p.dropClaimsUpTo(now, m, rel.Seq, why, fx)
		p.loseWhere(now, m, why, fx, func(r *rank) bool { return r.inherited })
		m.claim = max(m.claim, rel.Seq)
		m.stops = nil
		if len(m.live) == 0 && p.end == nil {
			p.policy.pilotLost(now, m, wire.Reason{}, fx)
		}
	default:
		p.gathering.drop(now, m, rel.Seq, rel.Seq)
		p.loseWhere(now, m, why, fx, func(r *rank) bool { return r.claim == rel.Seq && !r.confirmed })
	}
	p.advance(now, fx)
}

// dropClaimsUpTo drops a pilot's claims up to number seq, and marks the workers in those slots as lost.
func (p *Primary) dropClaimsUpTo(now time.Duration, m *member, seq uint64, why wire.Reason, fx *Effects) {
	p.gathering.drop(now, m, 0, seq)
	p.loseWhere(now, m, why, fx, func(r *rank) bool { return r.claim <= seq })
}
