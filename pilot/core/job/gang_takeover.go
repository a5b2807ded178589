package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Timeouts of a gang's roll call.
const (
	rollMin   = time.Second     // duration of a roll call if all workers are accounted for
	rollQuiet = 5 * time.Second // otherwise it ends after this long without news
	rollMax   = time.Minute     // and at the latest after this long

	// rollRedial is how long a launcher waits for a worker's pilot that its hub does not know. The hub may be new, and a
	// pilot that has lost its hub redials about every ten seconds.
	rollRedial = 30 * time.Second
)

// A takeover holds the state with which a gang changes its primary. The methods that the rest of the package calls
// accept a nil takeover, which belongs to a job without managers.
//
// The pilots hold the truth about the workers. A primary that takes over, or a launcher that returns, first holds a
// roll call. The pilots report their workers, and the primary adopts those that are newer than the ones it knows.
// Exits and losses wait until the end of the roll call, because another primary may have dealt with them.
//
// These rules keep a gang from running as two halves:
//   - A manager replaces a worker only if it is certainly lost; see [Gang.CertainlyDead].
//   - A primary acts only while most workers follow it, and it is not isolated; see [takeover.count].
//   - If the launcher gives up most workers because their sites are silent, it restarts the others too.
//   - A primary adopts only workers of its own [wire.Generation], or changes to a newer one completely.
type takeover struct {
	gang *Gang
	p    *Primary

	generation wire.Generation
	ownRound   uint32 // the Round of this launcher's latest grants

	began, until mono.Instant // the start and the end of the roll call; until is 0 if there is none
	catchingUp   bool         // the postponed losses are being handled
	starved      bool         // no site can supply pilots; see [takeover.postponeFailure]

	outvoted   bool // another primary may have most workers
	warned     bool // the user knows that the launcher is outvoted
	followers  int  // running workers that follow this primary
	hadWorkers bool // the job has had live attempts under this primary
	mayStart   bool // see [Gang.AllowStart]
	isolated   bool // see [Gang.SetIsolated]
	outdated   bool // this manager has inherited the ranks of an older generation, and so cannot tell which have workers

	mandated    map[string]bool // on a launcher: the sites that were given a mandate
	home        []string        // on a launcher: the sites that may start the job
	homeHeardAt mono.Instant    // when all of those were last reachable

	usedAt map[string]time.Duration // on a launcher: the job's age when each site last had workers
}

func newTakeover(now mono.Instant, g *Gang) *takeover {
	t := &takeover{gang: g, p: g.p, mandated: make(map[string]bool), homeHeardAt: now}
	t.usedAt = make(map[string]time.Duration)
	if g.p.IsManager() || g.p.spec.Earlier != nil {
		t.extendRollCall(now)
	}
	if earlier := g.p.spec.Earlier; earlier != nil {
		t.restore(now, earlier)
	}
	return t
}

func (t *takeover) inRollCall() bool { return t != nil && t.until != 0 && t.p.state.stopping == nil }
func (t *takeover) acting() bool     { return t == nil || (!t.inRollCall() && !t.outvoted) }

// next returns when tick is due, or 0.
func (t *takeover) next() mono.Instant {
	if t == nil || t.until == 0 {
		return 0
	}
	return min(t.until, t.p.lastInput.Add(rollMin))
}

// resume begins a roll call, because managers may have continued the job.
func (t *takeover) resume(now mono.Instant) {
	if t == nil {
		return
	}
	othersMayHaveActed := t.p.IsManager() || len(t.mandated) > 0
	if !othersMayHaveActed {
		return
	}
	t.began = now
	t.until = now.Add(rollQuiet)
}

func (t *takeover) extendRollCall(now mono.Instant) {
	if t.until == 0 {
		t.began = now
	}
	t.until = max(t.until, min(now.Add(rollQuiet), t.began.Add(rollMax)))
}

// current returns the generation of the workers that are granted now.
func (t *takeover) current() wire.Generation {
	if t == nil {
		return wire.Generation{}
	}
	return t.generation
}

// from completes the state with which the next attempt of rank i starts.
func (t *takeover) from(i uint32, from wire.From) wire.From {
	if t != nil {
		from.Retries = uint32(t.gang.history[i].retries)
	}
	return from
}

// granting advances the generation before workers are granted.
func (t *takeover) granting() {
	if t == nil {
		return
	}

	p := t.p
	g := &t.generation
	t.hadWorkers = true
	if p.ranks.live == 0 {
		g.Start = min(g.Start+1, wire.MaxAttempt)
		g.By = p.view.Self
	}
	if !p.IsManager() {
		g.Round = min(g.Round+1, wire.MaxRound)
		t.ownRound = g.Round
	}
	g.Network = p.network.kind
	g.OnlySite = p.network.onlySite
}

// mayGrant reports whether the primary may give workers to the open ranks.
func (t *takeover) mayGrant() bool {
	if t == nil || !t.p.IsManager() {
		return t.acting()
	}
	mayRun := t.hadWorkers || t.mayStart
	if !t.acting() || !mayRun {
		return false
	}
	return !slices.ContainsFunc(t.p.ranks.open, t.needsLauncher)
}

// needsLauncher reports whether the next attempt of rank i must continue from files that only the launcher can
// provide. A restart from the beginning could discard hours of work.
func (t *takeover) needsLauncher(i uint32) bool {
	r := &t.p.ranks.all[i]
	mayHaveCheckpoint := r.attempt > 0 && len(t.p.spec.Program.Checkpoint) > 0

	// Without this, a worker whose pilot was killed would start again from the files that its predecessor saved, and so
	// from an older checkpoint. See TestLostWorkerKeepsNewestCheckpoint.
	if mayHaveCheckpoint && r.saved.superseded {
		return true
	}

	hasState := t.gang.history[i].resumes || mayHaveCheckpoint
	return hasState && r.saved.from.Root.IsZero()
}

// running reports whether the job of a manager may need further workers.
func (t *takeover) running() bool {
	switch {
	case t == nil || !t.p.IsManager() || t.p.state.stopping != nil:
		return false
	case t.inRollCall() || !t.hadWorkers || t.followers > 0:
		return true
	}
	saving := slices.ContainsFunc(t.gang.history, func(h history) bool { return h.saving })
	return t.mayGrant() && (saving || t.p.ranks.has(rankOpen, rankRunning))
}

// postponeExit reports whether the exit of r, whose result is set, must wait for the end of the roll call.
func (t *takeover) postponeExit(r *rank) bool {
	if !t.inRollCall() || t.p.spec.OnlyCollects {
		return false
	}
	if reason := r.result.Exit.Reason; reason != wire.ExitStagingFailed && reason != wire.ExitStartFailed {
		r.state = rankRunning // the program has started, which matters if another worker is lost
	}
	return true
}

// postponeLoss reports whether the loss of r must wait for the end of the roll call. Until then, a hub may report
// that it has the results, or a pilot that it runs a replacement.
func (t *takeover) postponeLoss(now mono.Instant, r *rank, exit wire.Exit) bool {
	if t == nil || t.catchingUp {
		return false
	}

	// The scheduler may report the end of a pilot before the launcher has reached the pilot's hub again.
	launcherNotCalling := t.until == 0 && !t.p.IsManager()
	if !IsTimeout(exit.Why) && launcherNotCalling && t.lacksHub(now, r.site) {
		t.resume(now)
	}
	if !t.inRollCall() {
		return false
	}
	if r.postponed == nil {
		r.state = min(r.state, rankRunning)
		r.result = nil
		r.postponed = &exit
	}
	return true
}

// lacksHub reports whether a site may have results that no hub can report at present.
func (t *takeover) lacksHub(now mono.Instant, site string) bool {
	return t.p.view.Silent(site) || t.p.view.AwaitsHub(now, site)
}

// CertainlyDead returns the pilots that this primary may give up, of those that a node has declared dead. The
// function believed reports whether that node's decision is reliable for the pilots of a site.
//
// A pilot that has lost its hub for a while is served by the hub of another site. That hub cannot tell a death from a
// partition, after which the pilot follows its own hub again. The workers of such a pilot keep their votes.
func (g *Gang) CertainlyDead(pilots []wire.NodeID, believed func(site string) bool) []wire.NodeID {
	return slices.DeleteFunc(slices.Clone(pilots), func(id wire.NodeID) bool {
		m := g.p.Pilots.byID[id]
		return m != nil && len(m.live) > 0 && !believed(m.site)
	})
}

// IsTimeout reports whether a launcher has given up a node for the reason why only because it could not reach the
// node. Such a node may be alive.
func IsTimeout(why wire.Reason) bool {
	return why.Code == wire.ReasonPilotSilent || why.Code == wire.ReasonUnreachable || why.Code == wire.ReasonOrphaned
}

// postponeFailure reports whether the job must not fail for lack of pilots yet, because it may have run without
// this launcher. The failure is then repeated in tick.
func (t *takeover) postponeFailure(now mono.Instant) bool {
	if t == nil {
		return false
	}
	t.p.noteTime(now)
	t.starved = t.inRollCall()
	return t.starved
}

// report adopts the attempt in a pilot's status s, if it is news to this primary and belongs to the job.
func (t *takeover) report(now mono.Instant, m *member, s *wire.Status, fx *Effects) {
	if t == nil || s.State == wire.WorkerGone {
		return
	}
	p := t.p
	i := s.Attempt.Rank
	origin := &s.Origin

	// Without this, a launcher would order a hub to discard the results that its killed predecessor had just found
	// there. See TestAttachKeepsRecordedWorkers.
	if r := p.ranks.get(i); r != nil && r.awaitsHolder() {
		if r.attempt == s.Attempt.Attempt && r.site == m.site {
			t.place(s.Attempt, m)
		}
	}

	r := p.ranks.current(m.id, s.Attempt)
	switch {
	case r != nil && !r.inherited:
		return
	case r != nil && t.precedesRestart(s):
		t.vacate(now, i, wire.Reason{Code: wire.ReasonGangRestart}, fx)
		return
	case r == nil && !t.mayAdopt(m, s):
		return
	case r == nil:
		t.extendRollCall(now)
		t.changeGeneration(now, origin.Generation, fx)
		t.vacate(now, i, wire.Reason{Code: wire.ReasonSuperseded}, fx)
		r = t.place(s.Attempt, m)
	case t.generation.Start == 0: // a launcher's record has no generation
		t.generation = origin.Generation
	}

	g := &t.generation
	h := &t.gang.history[i]
	g.Round = max(g.Round, origin.Generation.Round)
	if s.State < wire.WorkerExited {
		g.Network = origin.Generation.Network
		g.OnlySite = origin.Generation.OnlySite
		p.network = networkChoice{kind: g.Network, onlySite: g.OnlySite}
	}

	h.retries = max(h.retries, int(min(origin.From.Retries, MaxRetries)))
	h.resumes = !origin.From.Root.IsZero()
	if r.saved.from.Root != origin.From.Root || r.saved.site != m.site {
		r.saved.from = wire.From{}
	}
	r.saved.from.Used = origin.From.Used
	r.saved.site = m.site
	r.inherited = false
	r.began = now
	r.claim = origin.Claim
	if !s.Of.IsZero() {
		r.claim = 0 // as in HeldByHub
	}

	u := p.ranks.update(fx, i, Granted, wire.Reason{})
	u.Placement = p.network.placement(m, p.spec.Want)
	u.From = origin.From
	u.Adopted = true
}

// mayAdopt reports whether an attempt that this primary does not know replaces the one that it knows.
func (t *takeover) mayAdopt(m *member, s *wire.Status) bool {
	p := t.p
	own := t.generation
	other := s.Origin.Generation
	r := p.ranks.get(s.Attempt.Rank)

	// A guest has no mandate. It could otherwise take any rank, and with it the job's inputs.
	trusted := t.mandated[m.site] || p.IsManager()
	unfinished := r != nil && r.state <= rankExited
	if !trusted || !p.state.active() || !unfinished {
		return false
	}
	if s.Attempt.Attempt <= r.attempt || s.Attempt.Attempt > wire.MaxAttempt || other.Round < t.ownRound {
		return false
	}

	restarted := other.Start > own.Start
	if restarted && t.gang.once != nil {
		return !p.ranks.has(rankDone, rankDone)
	}
	if t.gang.once != nil && r.state == rankOpen { // this primary has given up the run to which the attempt belongs
		return false
	}
	sameStart := other.Start > 0 && other.Start == own.Start && other.By == own.By
	return (restarted || sameStart) && !r.hasSucceeded()
}

// precedesRestart reports whether the gang has been started again since the attempt in s began, and has no use for it.
func (t *takeover) precedesRestart(s *wire.Status) bool {
	start := s.Origin.Generation.Start // 0 if the launcher that granted the attempt did not know the generation yet
	isOlder := start > 0 && start < t.generation.Start
	succeeded := s.Result != nil && s.Result.Exit.OK()
	return isOlder && !t.survivesRestart(succeeded)
}

// survivesRestart reports whether an attempt still counts after the gang has been started again.
func (t *takeover) survivesRestart(succeeded bool) bool { return succeeded && t.gang.once == nil }

// changeGeneration gives up the running workers if the gang has been started again. The pilots of the new workers
// are unknown until they report.
//
// A launcher's record has no generation, so the attempts in it are judged when their pilots report them. Otherwise the
// replacement of one worker would end all others if it reported first. See TestAttachKeepsRecordedWorkers.
func (t *takeover) changeGeneration(now mono.Instant, newer wire.Generation, fx *Effects) {
	if newer.Start <= t.generation.Start {
		return
	}
	isFirst := t.generation.Start == 0
	t.generation.Start = newer.Start
	t.generation.By = newer.By
	t.outdated = t.p.IsManager()

	for i := range t.p.ranks.all {
		r := &t.p.ranks.all[i]
		mayBeCurrent := isFirst && r.inherited
		if r.state <= rankExited && !mayBeCurrent && !t.survivesRestart(r.hasSucceeded()) {
			t.vacate(now, uint32(i), wire.Reason{Code: wire.ReasonGangRestart}, fx)
		}
	}
	if once := t.gang.once; once != nil {
		once.haltAt = 0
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
		return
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

// place records that attempt a of a vacated rank is on pilot m.
func (t *takeover) place(a wire.Attempt, m *member) *rank {
	r := &t.p.ranks.all[a.Rank]
	r.attempt = a.Attempt
	r.node = m.id
	r.site = m.site
	r.inherited = true
	m.live = insert(m.live, a.Rank)
	m.involved = true
	t.p.Gathering.started = true
	t.hadWorkers = true
	return r
}

// tick ends the roll call when that is due, and decides whether the primary acts.
func (t *takeover) tick(now mono.Instant, fx *Effects) {
	if t == nil || t.p.state.end != nil {
		return
	}
	p := t.p

	if t.until != 0 && t.rollCallOver(now) {
		t.until = 0
		t.count(now)
		t.catchingUp = true
		t.catchUp(now, fx)
		t.catchingUp = false
	}
	t.count(now)

	waits := t.outvoted && len(p.ranks.open) > 0 && !p.IsManager()
	fx.Outvoted = fx.Outvoted || (waits && !t.warned)
	t.warned = waits

	if !t.acting() { // another primary may need the slots, or have taken them
		for _, m := range p.Pilots.sorted {
			p.Gathering.refuseHeld(now, m, 0, fx)
			m.grantedAt = now
		}
		p.Gathering.reset()
	}
	if p.IsManager() && t.acting() {
		t.resumeSaved(now, fx)
	}
	if t.starved && !t.inRollCall() && !p.ranks.has(rankGranted, rankExited) {
		p.Cancel(now, Sites, false, fx)
	}
	p.replan(now)
}

// rollCallOver reports whether the roll call has nothing more to wait for.
func (t *takeover) rollCallOver(now mono.Instant) bool {
	p := t.p
	if p.state.stopping != nil {
		return true
	}
	if p.spec.OnlyCollects {
		t.until = max(t.until, now.Add(rollMin))
		return false
	}

	var unknown, unclear, failure, silent, missing, awaitsHub bool
	for i := range p.ranks.all {
		r := &p.ranks.all[i]
		if r.state > rankRunning {
			continue
		}

		assigned := r.state != rankOpen
		failed := r.result != nil && !r.result.Exit.OK()
		unknown = unknown || (assigned && r.node.IsZero())
		failure = failure || r.postponed != nil || failed
		silent = silent || (assigned && t.isSilent(r))
		missing = missing || (assigned && r.inherited && r.postponed == nil && p.view.Describe(r.node).Site == "")
		awaitsHub = awaitsHub || (r.postponed != nil && p.view.AwaitsHub(now, r.site))
		unclear = unclear || !assigned || r.inherited
	}
	unclear = unclear || unknown || failure

	// Some logins take longer than others, and a silent site may have the workers that nobody has reported. It may also
	// have the explanation of a failure: a manager stops the other workers when an MPI program ends.
	limit := t.began.Add(rollMax)
	if unknown || (failure && silent) {
		limit = t.began.Add(p.spec.Lease)
	}
	mayRedial := missing && !p.IsManager() && now < t.began.Add(rollRedial)
	awaitsSite := now < limit && t.anySilent()

	// Without the wait for a dead hub's successor, a worker whose result is on that hub's disk would run again.
	// See TestGangAwaitsNextHub.
	if mayRedial || awaitsSite || awaitsHub {
		t.until = max(t.until, now.Add(rollMin))
		return false
	}
	return now >= t.until || (!unclear && now >= t.began.Add(rollMin))
}

func (t *takeover) anySilent() bool {
	for site := range t.mandated {
		if t.p.view.Silent(site) {
			return true
		}
	}
	return false
}

// catchUp handles the losses and exits that have waited for the end of the roll call. Losses come first, because
// they may have caused the exits.
func (t *takeover) catchUp(now mono.Instant, fx *Effects) {
	p := t.p
	vanished := wire.Exit{Reason: wire.ExitLost, Why: wire.Reason{Code: wire.ReasonUnknownAttempt}}

	for i := range uint32(len(p.ranks.all)) {
		r := &p.ranks.all[i]
		switch {
		case !r.state.between(rankGranted, rankRunning):
		case r.postponed != nil:
			exit := *r.postponed
			r.postponed = nil
			p.lose(now, i, exit, fx)
		case r.node.IsZero() && p.spec.Min < p.spec.Want && !t.outdated: // the rank may never have had a worker
			p.ranks.live--
			p.ranks.reopen(i)
		case p.IsManager():
		case r.node.IsZero():
			r.attempt++
			p.lose(now, i, vanished, fx)
		case r.inherited && !p.view.Silent(r.site) && p.view.Describe(r.node).Site == "":
			p.lose(now, i, vanished, fx)
		}
	}

	for i := range uint32(len(p.ranks.all)) {
		r := &p.ranks.all[i]
		if m := p.Pilots.byID[r.node]; m != nil && r.result != nil && r.state.between(rankGranted, rankRunning) {
			p.policy.exited(now, m, i, fx)
		}
	}
}

// resumeSaved lets a manager restart the workers whose saved files have reached it.
func (t *takeover) resumeSaved(now mono.Instant, fx *Effects) {
	p := t.p
	for i := range uint32(len(p.ranks.all)) {
		r := &p.ranks.all[i]
		h := &t.gang.history[i]
		arrived := r.state == rankExited && r.node == p.view.Self
		if h.saving && arrived && p.state.stopping == nil {
			h.saving = false
			t.gang.saved(now, i, "", fx)
		}
	}
}

// count decides whether the primary is outvoted. Each running worker has one vote.
//
// A manager needs most votes. A site must vote as a whole, because its hub may have replaced the workers that it
// cannot reach. For the same reason, a pilot needs all votes. The launcher is outvoted only if most workers are at
// silent sites. It also waits for a lease before it starts a job that a silent site may have started.
func (t *takeover) count(now mono.Instant) {
	p := t.p
	total := 0
	silent := 0
	// Both maps are indexed by site.
	present := make(map[string]bool)
	absent := make(map[string]bool)
	t.followers = 0

	for i := range p.ranks.all {
		r := &p.ranks.all[i]
		if !r.state.between(rankGranted, rankRunning) {
			continue
		}
		if r.postponed != nil && (p.IsManager() || !t.isSilent(r)) { // a loss at a silent site is unconfirmed, and keeps its vote
			continue
		}
		total++
		switch {
		case !p.IsManager():
			if t.isSilent(r) {
				silent++
			}
		case t.follows(now, r):
			t.followers++
			present[r.site] = true
		default:
			absent[r.site] = true
		}
	}

	if !p.IsManager() {
		if !slices.ContainsFunc(t.home, p.view.Silent) {
			t.homeHeardAt = now
		}
		t.homeHeardAt = max(t.homeHeardAt, min(p.wokeAt, now))
		mayHaveStarted := p.ranks.live == 0 && now < t.homeHeardAt.Add(p.spec.Lease) && slices.ContainsFunc(t.home, p.view.Silent)
		t.outvoted = 2*silent > total || mayHaveStarted
		return
	}

	t.outvoted = t.isolated || (total > 0 && 2*t.followers <= total)
	isHub := p.view.Role == wire.RoleHub
	for site := range absent {
		t.outvoted = t.outvoted || present[site] || !isHub
	}
}

// follows reports whether the pilot of r can be reached, and takes its orders from this manager.
func (t *takeover) follows(now mono.Instant, r *rank) bool {
	p := t.p
	m := p.Pilots.byID[r.node]
	if m == nil || r.inherited {
		return false
	}
	return m.id == p.view.Self || (p.view.Linked(m.id) && now < m.answeredAt.Add(3*renewEvery(p.spec.Shortest)))
}

// isSilent reports whether r runs at a site whose managers may be leading it instead of this launcher.
func (t *takeover) isSilent(r *rank) bool { return t.p.view.Silent(r.site) && !t.p.view.Linked(r.node) }

// losesMajority reports whether the launcher gives up r as one of the silent workers that have outvoted it.
func (t *takeover) losesMajority(r *rank) bool {
	return t != nil && !t.p.IsManager() && t.outvoted && t.isSilent(r)
}

// restartRunning restarts all running workers. The workers that the launcher can reach must not continue, because
// the others may be continuing without them.
func (t *takeover) restartRunning(now mono.Instant, fx *Effects) {
	p := t.p
	for i := range uint32(len(p.ranks.all)) {
		if p.ranks.all[i].state.between(rankGranted, rankRunning) {
			p.restart(now, i, Stopped, wire.Reason{Code: wire.ReasonMajoritySilent}, fx)
		}
	}
	p.Gathering.started = false
	t.outvoted = false
}
