package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A takeover holds the state with which a gang changes its primary. The methods that the rest of the package calls
// accept a nil takeover, which belongs to a job without managers.
//
// There is no election, so after a partition or a sleep two nodes may both be primaries. The danger is that each
// replaces the workers that it cannot reach, and the gang runs as two halves. Three mechanisms prevent that:
//
//   - Roll call (gang_rollcall.go). A new primary, or a launcher that returns, first waits for the pilots to report
//     their workers. Exits and losses wait too, because another primary may have dealt with them.
//   - Generations (gang_adopt.go). A primary adopts only workers of its own [wire.Generation], or changes to a newer
//     one completely.
//   - Quorum (gang_quorum.go). Each running worker has a vote, and a primary grants workers only while it has a quorum.
//     A manager replaces a worker only if it is certainly lost.
//
// TestGangNights checks under random faults that a gang never runs as two halves.
type takeover struct {
	gang *Gang
	p    *Primary

	generation wire.Generation
	ownRound   uint32 // the Round of this launcher's latest grants
	hadWorkers bool   // the job has had live attempts under this primary

	roll         rollCall
	failureWaits bool // no site can supply pilots; see [takeover.postponeFailure]

	noQuorum bool // another primary may be running the gang; see [takeover.checkQuorum]
	warned   bool // the user knows that the launcher waits for a quorum

	// The following fields are used only on a manager.
	followers     int  // running workers that follow this primary
	mayStart      bool // see [Gang.AllowStart]
	isolated      bool // see [Gang.SetIsolated]
	ranksOutdated bool // the inherited ranks are of an older generation, and so do not show which have workers

	// The following fields are used only on a launcher.
	mandated    map[string]bool          // the sites that were given a mandate
	home        []string                 // the sites that may start the job; see [takeover.chooseHome]
	homeHeardAt mono.Instant             // when all of those were last reachable
	usedAt      map[string]time.Duration // the job's age when each site last had workers
}

func newTakeover(now mono.Instant, g *Gang) *takeover {
	t := &takeover{
		gang:        g,
		p:           g.p,
		mandated:    make(map[string]bool),
		homeHeardAt: now,
		usedAt:      make(map[string]time.Duration),
	}

	earlier := g.p.spec.Earlier
	hasPredecessor := g.p.IsManager() || earlier != nil
	if hasPredecessor {
		t.extendRollCall(now)
	}
	if earlier != nil {
		t.restore(now, earlier)
	}
	return t
}

// acting reports whether the primary makes decisions now. It does not during a roll call, or without a quorum.
func (t *takeover) acting() bool {
	if t == nil {
		return true
	}
	return !t.inRollCall() && !t.noQuorum
}

// next returns when tick is due, or 0.
func (t *takeover) next() mono.Instant {
	if t == nil || t.roll.phase != rollOpen {
		return 0
	}
	return min(t.roll.until, t.p.lastInput.Add(rollMin))
}

// tick ends the roll call when that is due, and decides whether the primary acts.
func (t *takeover) tick(now mono.Instant, fx *Effects) {
	if t == nil || t.p.state.end != nil {
		return
	}
	p := t.p

	if t.roll.phase == rollOpen && t.rollCallOver(now) {
		t.endRollCall(now, fx)
	}
	t.checkQuorum(now)
	t.warnWithoutQuorum(fx)

	if !t.acting() {
		t.releaseClaims(now, fx)
	} else if p.IsManager() {
		t.resumeSaved(now, fx)
	}

	failureIsDue := t.failureWaits && !t.inRollCall()
	if failureIsDue && !p.ranks.has(rankGranted, rankExited) { // the roll call has found no worker and no result
		p.Cancel(now, Sites, false, fx)
	}
	p.replan(now)
}

// releaseClaims refuses the claims that the primary holds, because another primary may need those slots. It also
// restarts the time in which pilots must confirm their grants, because another primary may have taken the slots.
func (t *takeover) releaseClaims(now mono.Instant, fx *Effects) {
	p := t.p
	for _, m := range p.Pilots.sorted {
		p.Gathering.refuseHeld(now, m, 0, fx)
		m.grantedAt = now
	}
	p.Gathering.reset()
}

// resumeSaved lets a manager restart the stopped workers whose saved files have reached it.
func (t *takeover) resumeSaved(now mono.Instant, fx *Effects) {
	p := t.p
	for i := range uint32(len(p.ranks.all)) {
		r := &p.ranks.all[i]
		h := &t.gang.history[i]
		filesAreHere := h.saving && r.state == rankExited && r.node == p.view.Self
		if filesAreHere && p.state.stopping == nil {
			h.saving = false
			t.gang.saved(now, i, "", fx)
		}
	}
}

// current returns the generation of the workers that are granted now.
func (t *takeover) current() wire.Generation {
	if t == nil {
		return wire.Generation{}
	}
	return t.generation
}

// from completes the state with which the next attempt of rank i starts. It adds the retries that the rank has used,
// which a later primary learns from the pilot.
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

	if p.ranks.live == 0 { // the gang starts, or starts again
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
	if !t.acting() {
		return false
	}
	if t == nil {
		return true
	}

	// Without this, a replacement would be granted without a network, and would never start.
	// See TestAttachWithoutRunningWorker.
	if t.isNetworkUnknown() {
		return false
	}
	if !t.p.IsManager() {
		return true
	}

	// Without this, two sites that do not reach each other would both start a job that has no workers.
	// See TestOneSiteStartsAgain.
	if !t.hadWorkers && !t.mayStart {
		return false
	}
	return !slices.ContainsFunc(t.p.ranks.open, t.needsLauncher)
}

// isNetworkUnknown reports whether inherited workers may be running in a network that none of them has reported yet.
// A launcher's record does not name the network. A new network is chosen once those workers are lost.
func (t *takeover) isNetworkUnknown() bool {
	p := t.p
	needsNetwork := p.spec.Program.Network != ""
	return needsNetwork && p.network.kind == "" && p.ranks.has(rankGranted, rankRunning)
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

// running reports whether the job of a manager may need further workers. The manager's advert says so, and idle pilots
// then stay. It is false on a launcher.
func (t *takeover) running() bool {
	if t == nil || !t.p.IsManager() {
		return false
	}
	if t.p.state.stopping != nil {
		return false
	}

	mayYetStart := t.inRollCall() || !t.hadWorkers
	if mayYetStart || t.followers > 0 {
		return true
	}

	// No running worker follows this manager, so pilots are of use only if it may grant workers.
	if !t.mayGrant() {
		return false
	}
	awaitsSavedFiles := slices.ContainsFunc(t.gang.history, func(h history) bool { return h.saving })
	return awaitsSavedFiles || t.p.ranks.has(rankOpen, rankRunning)
}
