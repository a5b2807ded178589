package job

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// report adopts the attempt in the status s from node m, if another primary has granted it and it belongs to the job.
// [Primary.status] handles s afterwards, and stops an attempt that was not adopted.
func (t *takeover) report(now mono.Instant, m *member, s *wire.Status, fx *Effects) {
	if t == nil || s.State == wire.WorkerGone {
		return
	}
	i := s.Attempt.Rank
	t.placeAtHolder(m, s.Attempt)

	r := t.p.ranks.current(m.id, s.Attempt)
	if r == nil { // this primary does not know the attempt
		if !t.mayAdopt(m, s) {
			return
		}
		t.extendRollCall(now) // other pilots may have such attempts too
		t.changeGeneration(now, s.Origin.Generation, fx)
		t.vacate(now, i, wire.Reason{Code: wire.ReasonSuperseded}, fx)
		t.place(s.Attempt, m)
		t.adopt(now, m, s, fx)
		return
	}

	if !r.inherited { // this primary has granted the attempt, or has already adopted it
		return
	}
	if t.precedesRestart(s) {
		t.vacate(now, i, wire.Reason{Code: wire.ReasonGangRestart}, fx)
		return
	}
	if t.generation.Start == 0 { // a launcher's record has no generation
		t.generation = s.Origin.Generation
	}
	t.adopt(now, m, s, fx)
}

// placeAtHolder records that node m has attempt a, if an earlier launcher has recorded only the attempt's site.
//
// Without this, a launcher would order a hub to discard the results that its killed predecessor had just found there.
// See TestAttachKeepsRecordedWorkers.
func (t *takeover) placeAtHolder(m *member, a wire.Attempt) {
	r := t.p.ranks.get(a.Rank)
	if r == nil || !r.awaitsHolder() {
		return
	}
	if r.attempt == a.Attempt && r.site == m.site {
		t.place(a, m)
	}
}

// adopt makes the inherited attempt in s, which is placed on m, one of this primary's own. It restores what the primary
// that granted the attempt knew about it.
func (t *takeover) adopt(now mono.Instant, m *member, s *wire.Status, fx *Effects) {
	p := t.p
	i := s.Attempt.Rank
	origin := &s.Origin

	g := &t.generation
	g.Round = max(g.Round, origin.Generation.Round)
	if s.State < wire.WorkerExited { // further workers must join the network of the running ones
		g.Network = origin.Generation.Network
		g.OnlySite = origin.Generation.OnlySite
		p.network = networkChoice{kind: g.Network, onlySite: g.OnlySite}
	}

	h := &t.gang.history[i]
	h.retries = max(h.retries, int(min(origin.From.Retries, MaxRetries)))
	h.resumes = !origin.From.Root.IsZero()

	// The saved files that this primary has are of use only if the attempt has started from them, at their site.
	r := &p.ranks.all[i]
	if r.saved.from.Root != origin.From.Root || r.saved.site != m.site {
		r.saved.from = wire.From{}
	}
	r.saved.from.Used = origin.From.Used
	r.saved.site = m.site

	r.inherited = false
	r.began = now
	r.claim = origin.Claim
	if !s.Of.IsZero() {
		r.claim = 0 // a hub holds the results of another node, and has no claim
	}

	u := p.ranks.update(fx, i, Granted, wire.Reason{})
	u.Placement = p.network.placement(m, p.spec.Want)
	u.From = origin.From
	u.Adopted = true
}

// mayAdopt reports whether an attempt that this primary does not know replaces the one that it knows.
func (t *takeover) mayAdopt(m *member, s *wire.Status) bool {
	p := t.p
	if !p.state.active() {
		return false
	}

	// A guest has no mandate. It could otherwise take any rank, and with it the job's inputs.
	// See TestNewerAttemptAfterTakeOver.
	trusted := t.mandated[m.site] || p.IsManager()
	if !trusted {
		return false
	}

	// A final state never changes. Without this, a site could replace a failure that has been delivered.
	r := p.ranks.get(s.Attempt.Rank)
	if r == nil || r.state > rankExited {
		return false
	}

	isNewer := s.Attempt.Attempt > r.attempt
	if !isNewer || s.Attempt.Attempt > wire.MaxAttempt {
		return false
	}
	return t.acceptsGeneration(r, s.Origin.Generation)
}

// acceptsGeneration reports whether a newer attempt of the unfinished rank r may come from the generation other.
func (t *takeover) acceptsGeneration(r *rank, other wire.Generation) bool {
	// The manager that granted the attempt did not know this launcher's latest grants. Both may have repaired the gang,
	// and the launcher's workers then count.
	if other.Round < t.ownRound {
		return false
	}

	own := t.generation
	restarted := other.Start > own.Start

	// All results of a program that runs once must come from one run.
	if t.gang.once != nil {
		if restarted {
			hasDeliveredResult := t.p.ranks.has(rankDone, rankDone)
			return !hasDeliveredResult
		}
		if r.state == rankOpen { // this primary has given up the run to which the attempt belongs
			return false
		}
	}

	if r.hasSucceeded() {
		return false
	}

	// Two primaries may each have started the gang, with the same number. Their workers must not be mixed.
	// See TestStartsOfTwoPrimariesAreNotMixed.
	sameStart := other.Start > 0 && other.Start == own.Start && other.By == own.By
	return restarted || sameStart
}

// precedesRestart reports whether the gang has been started again since the attempt in s began, and has no use for it.
//
// Without this, a recorded worker that reports after the workers of a restart would continue beside them.
// See TestAttachKeepsRecordedWorkers.
func (t *takeover) precedesRestart(s *wire.Status) bool {
	start := s.Origin.Generation.Start // 0 if the launcher that granted the attempt did not know the generation yet
	isOlder := start > 0 && start < t.generation.Start
	succeeded := s.Result != nil && s.Result.Exit.OK()
	return isOlder && !t.survivesRestart(succeeded)
}

// survivesRestart reports whether an attempt still counts after the gang has been started again.
func (t *takeover) survivesRestart(succeeded bool) bool { return succeeded && t.gang.once == nil }

// changeGeneration gives up the running workers if another primary has started the gang again. The pilots of the new
// workers are unknown until they report.
func (t *takeover) changeGeneration(now mono.Instant, newer wire.Generation, fx *Effects) {
	if newer.Start <= t.generation.Start {
		return
	}
	hadNoGeneration := t.generation.Start == 0
	t.generation.Start = newer.Start
	t.generation.By = newer.By
	t.ranksOutdated = t.p.IsManager()

	for i := range t.p.ranks.all {
		r := &t.p.ranks.all[i]
		isFinal := r.state > rankExited
		if isFinal || t.survivesRestart(r.hasSucceeded()) {
			continue
		}

		// A launcher's record has no generation, so the attempts in it are checked when their pilots report them. Without
		// this, the replacement of one worker would end all others if it reported first. See TestAttachKeepsRecordedWorkers.
		//
		// A rank whose recorded attempt has been given up is vacated. Without this, it would start again beside the workers
		// of the newer generation. See TestRestartedOnceIsNotMixed.
		awaitsReport := r.inherited && r.state != rankOpen
		if hadNoGeneration && awaitsReport {
			continue
		}
		t.vacate(now, uint32(i), wire.Reason{Code: wire.ReasonGangRestart}, fx)
	}

	if once := t.gang.once; once != nil {
		once.haltAt = 0 // the lost worker belonged to the earlier run
	}
}

// vacate ends the attempt that rank i has, if any. The rank then counts as live on an unknown pilot.
func (t *takeover) vacate(now mono.Instant, i uint32, why wire.Reason, fx *Effects) {
	p := t.p
	r := &p.ranks.all[i]

	switch {
	case r.state == rankOpen:
		p.ranks.open = slices.DeleteFunc(p.ranks.open, func(open uint32) bool { return open == i })
	case r.node.IsZero():
		return // the rank is already vacant
	case r.postponed != nil:
		r.result = &wire.Result{Exit: *r.postponed}
		p.ranks.update(fx, i, Lost, whyEnded(*r.postponed))
		p.unassign(now, i, fx)
	default:
		p.ranks.update(fx, i, Stopped, why)
		p.unassign(now, i, fx)
	}

	p.ranks.live++
	*r = rank{attempt: r.attempt, state: rankGranted, confirmed: true, claim: unknownClaim, saved: r.saved}
	t.gang.history[i].saving = false
}

// place records that attempt a of a vacated rank is on pilot m. The attempt is inherited until [takeover.adopt].
func (t *takeover) place(a wire.Attempt, m *member) {
	r := &t.p.ranks.all[a.Rank]
	r.attempt = a.Attempt
	r.node = m.id
	r.site = m.site
	r.inherited = true

	m.live = insert(m.live, a.Rank)
	m.involved = true
	t.p.Gathering.started = true
	t.hadWorkers = true
}
