package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Timeouts of a gang's roll call.
const (
	rollMin   = time.Second     // duration of a roll call if all workers are accounted for
	rollQuiet = 5 * time.Second // otherwise it ends after this long without news
	rollMax   = time.Minute     // and at the latest after this long, unless [takeover.awaitsNodes] prolongs it

	// rollRedial is how long a launcher waits for a worker's pilot that its hub does not know. The hub may be new, and a
	// pilot that has lost its hub redials about every ten seconds.
	rollRedial = 30 * time.Second
)

// A rollCall is the period in which a primary learns from the pilots what has happened to the workers; see [takeover].
type rollCall struct {
	phase rollPhase
	began mono.Instant
	until mono.Instant // when an open roll call ends, unless it is extended
}

// A rollPhase is the state of a [rollCall].
type rollPhase uint8

const (
	rollNone       rollPhase = iota // no roll call is in progress
	rollOpen                        // the pilots report their workers; exits and losses are postponed
	rollCatchingUp                  // the postponed exits and losses are being handled
)

// prolong keeps the roll call open until the next check, regardless of rollMax.
func (r *rollCall) prolong(now mono.Instant) { r.until = max(r.until, now.Add(rollMin)) }

// inRollCall reports whether the primary waits for the pilots' reports. A job that is being stopped does not wait.
func (t *takeover) inRollCall() bool {
	if t == nil {
		return false
	}
	return t.roll.phase == rollOpen && t.p.state.stopping == nil
}

// resume begins a roll call after a sleep or a loss of contact, if other primaries may have continued the job meanwhile.
// An open roll call begins again.
func (t *takeover) resume(now mono.Instant) {
	if t == nil {
		return
	}
	othersMayHaveActed := t.p.IsManager() || len(t.mandated) > 0
	if !othersMayHaveActed {
		return
	}
	t.roll = rollCall{phase: rollOpen, began: now, until: now.Add(rollQuiet)}
}

// extendRollCall waits for further reports, up to rollMax after the start of the roll call. It begins one if none is open.
func (t *takeover) extendRollCall(now mono.Instant) {
	if t.roll.phase != rollOpen {
		t.roll = rollCall{phase: rollOpen, began: now}
	}
	quietUntil := min(now.Add(rollQuiet), t.roll.began.Add(rollMax))
	t.roll.until = max(t.roll.until, quietUntil)
}

// postponeExit reports whether the exit of r, whose result is set, must wait for the end of the roll call. The roll call
// of a launcher that only collects results never ends, so that launcher postpones no exit.
func (t *takeover) postponeExit(r *rank) bool {
	if !t.inRollCall() || t.p.spec.OnlyCollects {
		return false
	}

	reason := r.result.Exit.Reason
	programStarted := reason != wire.ExitStagingFailed && reason != wire.ExitStartFailed
	if programStarted {
		r.state = rankRunning // if another worker is lost, [once.lost] asks whether the program had started
	}
	return true
}

// postponeLoss reports whether the loss of r must wait for the end of the roll call, and if so records it in r. Until
// then, a hub may report that it has the results, or a pilot that it runs a replacement.
func (t *takeover) postponeLoss(now mono.Instant, r *rank, exit wire.Exit) bool {
	if t == nil || t.roll.phase == rollCatchingUp {
		return false
	}

	// The launcher may learn of the end of a pilot before it has reached the pilot's hub again, or has started one. Without
	// a roll call, the worker would run again although its results are on a disk of the site.
	mayBeginRollCall := t.roll.phase == rollNone && !t.p.IsManager()
	pilotHasEnded := !IsTimeout(exit.Why)
	switch {
	case !mayBeginRollCall: // the loss joins the open roll call, if there is one
	case pilotHasEnded && t.p.view.Silent(r.site):
		t.resume(now)
	case t.p.view.AwaitsHub(now, r.site):
		t.roll = rollCall{phase: rollOpen, began: now, until: now.Add(rollMin)}
	}
	if !t.inRollCall() {
		return false
	}

	if r.postponed == nil { // the first reason counts
		r.state = min(r.state, rankRunning)
		r.result = nil
		r.postponed = &exit
	}
	return true
}

// postponeFailure reports whether the job must not fail for lack of pilots yet, because it may have run without
// this launcher. [takeover.tick] fails the job later, if it then has neither workers nor results to collect.
func (t *takeover) postponeFailure(now mono.Instant) bool {
	if t == nil {
		return false
	}
	t.p.noteTime(now) // this begins a roll call if the launcher has just woken
	t.failureWaits = t.inRollCall()
	return t.failureWaits
}

// rollCallOver reports whether the open roll call has nothing more to wait for. If it must wait for a particular node,
// rollCallOver prolongs it until the next check.
func (t *takeover) rollCallOver(now mono.Instant) bool {
	p := t.p
	if p.state.stopping != nil {
		return true
	}

	// A launcher that only collects results stays in its roll call, so that it starts no worker.
	if p.spec.OnlyCollects {
		t.roll.prolong(now)
		return false
	}

	gaps := t.findGaps(now)
	if t.awaitsNodes(now, gaps) {
		t.roll.prolong(now)
		return false
	}

	if now >= t.roll.until {
		return true
	}
	allAccountedFor := !gaps.unreported && !gaps.unknownPilot && !gaps.failure
	return allAccountedFor && now >= t.roll.began.Add(rollMin)
}

// rollGaps lists what a roll call has not found out yet. Each field is set if it applies to any rank that is open or
// whose exit has not been handled.
type rollGaps struct {
	unreported   bool // the rank is open, or its inherited attempt has not been reported to this primary
	unknownPilot bool // the rank counts as live, but its pilot is unknown
	failure      bool // the attempt has failed or is lost
	silentSite   bool // the attempt is at a site that the launcher cannot reach
	absentPilot  bool // the attempt is inherited, and its pilot is not in the overlay
	absentHub    bool // the attempt is lost or its pilot is absent, and its site waits for a new hub
}

func (t *takeover) findGaps(now mono.Instant) (gaps rollGaps) {
	p := t.p
	for i := range p.ranks.all {
		r := &p.ranks.all[i]
		if r.state > rankRunning {
			continue
		}

		lost := r.postponed != nil
		failed := r.result != nil && !r.result.Exit.OK()
		if lost || failed {
			gaps.failure = true
		}

		if r.state == rankOpen {
			gaps.unreported = true
			continue
		}
		if r.node.IsZero() {
			gaps.unknownPilot = true
		}
		if t.isSilent(r) {
			gaps.silentSite = true
		}
		if r.inherited {
			gaps.unreported = true
		}

		absent := r.inherited && !lost && !t.inOverlay(r.node)
		if absent {
			gaps.absentPilot = true
		}
		if (lost || absent) && p.view.AwaitsHub(now, r.site) {
			gaps.absentHub = true
		}
	}
	return gaps
}

// inOverlay reports whether the overlay knows a node.
func (t *takeover) inOverlay(id wire.NodeID) bool { return t.p.view.Describe(id).Site != "" }

// awaitsNodes reports whether the roll call must continue for a hub, a pilot or a site that has not answered.
func (t *takeover) awaitsNodes(now mono.Instant, gaps rollGaps) bool {
	p := t.p

	// Without the wait for a new hub, a worker whose result is on the disk of that hub's host would run again.
	// See TestGangAwaitsNextHub.
	if gaps.absentHub {
		return true
	}

	// Without this, a launcher that has replaced a dead hub would end the roll call before the pilots have found the new
	// hub, and would run their workers again. See TestAttachWaitsForPilotsOfKilledHub.
	pilotMayRedial := gaps.absentPilot && now < t.roll.began.Add(rollRedial)
	if pilotMayRedial && !p.IsManager() {
		return true
	}

	// Some logins take longer than others, so a silent site always gets rollMax. It gets a whole lease if it may have the
	// workers that nobody has reported, or the explanation of a failure. For example, a manager stops the other workers
	// when an MPI program ends. Without the longer wait, that job would fail if the site of worker 0 answered last.
	// See TestSlowSiteAfterTheNight.
	wait := rollMax
	siteMayExplainFailure := gaps.failure && gaps.silentSite
	if gaps.unknownPilot || siteMayExplainFailure {
		wait = p.spec.Lease
	}
	return now < t.roll.began.Add(wait) && t.anySiteSilent()
}

// anySiteSilent reports whether the launcher cannot reach some site that has a mandate.
func (t *takeover) anySiteSilent() bool {
	for site := range t.mandated {
		if t.p.view.Silent(site) {
			return true
		}
	}
	return false
}

// endRollCall handles the losses and exits that have waited for the end of the roll call. Losses come first, because
// they may have caused the exits.
func (t *takeover) endRollCall(now mono.Instant, fx *Effects) {
	p := t.p
	t.roll.phase = rollCatchingUp
	t.checkQuorum(now) // the effect of a loss depends on the quorum; see [takeover.losesMajority]

	for i := range uint32(len(p.ranks.all)) {
		if p.ranks.all[i].state.between(rankGranted, rankRunning) {
			t.loseIfMissing(now, i, fx)
		}
	}

	for i := range uint32(len(p.ranks.all)) {
		r := &p.ranks.all[i]
		exitWaits := r.result != nil && r.state.between(rankGranted, rankRunning)
		if m := p.Pilots.byID[r.node]; m != nil && exitWaits {
			p.policy.exited(now, m, i, fx)
		}
	}

	t.roll.phase = rollNone
}

// loseIfMissing ends the live attempt of rank i if its loss was postponed, or if the roll call has not found it.
func (t *takeover) loseIfMissing(now mono.Instant, i uint32, fx *Effects) {
	p := t.p
	r := &p.ranks.all[i]
	if r.postponed != nil {
		exit := *r.postponed
		r.postponed = nil
		p.lose(now, i, exit, fx)
		return
	}

	// A gang that may start with fewer workers than it wants may never have had one for this rank, so that is no loss.
	// A manager with outdated ranks must not assume that. It would count only the workers that it reaches, and always
	// have a quorum.
	pilotUnknown := r.node.IsZero()
	mayBeUnused := pilotUnknown && p.spec.Min < p.spec.Want
	if mayBeUnused && !t.ranksOutdated {
		p.ranks.live--
		p.ranks.reopen(i)
		return
	}

	// The worker may be running behind a partition, so a manager waits until its pilot is declared dead.
	if p.IsManager() {
		return
	}

	vanished := wire.Exit{Reason: wire.ExitLost, Why: wire.Reason{Code: wire.ReasonUnknownAttempt}}
	if pilotUnknown {
		r.attempt++
		p.lose(now, i, vanished, fx)
		return
	}

	pilotIsGone := !p.view.Silent(r.site) && !t.inOverlay(r.node) // its site answers, and does not have it
	if r.inherited && pilotIsGone {
		p.lose(now, i, vanished, fx)
	}
}
