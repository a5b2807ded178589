package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Gang is the policy of a job whose workers each run the program once. A rank is done when its
// outputs have been collected, and the job ends when every rank has a final state. Lost workers are
// handled according to [Spec].OnFailure.
type Gang struct {
	p       *Primary
	history []history // by rank
	once    *once     // rules for a program that runs only in worker 0; nil for other jobs
}

// history is the state of one worker that persists across its restarts.
type history struct {
	retries int         // attempts in which the program failed
	losses  int         // lost attempts that count towards [MaxFails]
	resumes bool        // the rank has saved files that this primary lacks, so a manager must not restart it from the beginning
	saving  bool        // the attempt was stopped, and its changed files are being collected
	source  wire.NodeID // the node that the newest [Collect] names
	missing wire.Reason // why the worker's outputs are missing or incomplete
	limit   wire.Reason // the limit that prevents another attempt
}

func newGang(now mono.Instant, p *Primary) *Gang {
	g := &Gang{p: p, history: make([]history, p.spec.Want)}
	if p.spec.Program.Once != nil {
		g.once = &once{gang: g, p: p}
	}
	if p.spec.Beat > 0 {
		p.takeover = newTakeover(now, g)
	}
	return g
}

func (g *Gang) wanted() int {
	if !g.acceptsClaims() {
		return 0
	}
	return len(g.p.ranks.open)
}

// HasLostWorker reports whether a rank that has had an attempt waits for the next one.
func (g *Gang) HasLostWorker() bool {
	ranks := g.p.ranks
	return slices.ContainsFunc(ranks.open, func(i uint32) bool { return ranks.all[i].attempt > 0 })
}

func (g *Gang) acceptsClaims() bool                   { return g.p.takeover.mayGrant() }
func (g *Gang) acting() bool                          { return g.p.takeover.acting() }
func (g *Gang) woke(now mono.Instant)                 { g.p.takeover.resume(now) }
func (g *Gang) inRollCall() bool                      { return g.p.takeover.inRollCall() }
func (g *Gang) waitsForPilots() bool                  { return g.p.IsManager() || !g.acting() }
func (g *Gang) postponeFailure(now mono.Instant) bool { return g.p.takeover.postponeFailure(now) }
func (g *Gang) needsOwnSite() bool                    { return false }
func (g *Gang) remaining() int                        { return g.p.ranks.count(rankOpen, rankRunning) }
func (g *Gang) uses(node wire.NodeID) bool            { return g.p.Pilots.Granted(node) }

func (g *Gang) runs(node wire.NodeID, a wire.Attempt) bool {
	r := g.p.ranks.current(node, a)
	return r != nil && r.state <= rankRunning
}

// The following policy methods have nothing to do for a Gang, whose only state on pilots is its workers.
// The Primary tracks those.
func (g *Gang) workersChanged(mono.Instant, *member, *Effects)         {}
func (g *Gang) pilotUp(mono.Instant, *member)                          {}
func (g *Gang) pilotLost(mono.Instant, *member, wire.Reason, *Effects) {}
func (g *Gang) stop(wire.Reason)                                       {}

// refusal keeps the replacements of workers with saved files at the manager's site, which has those files.
func (g *Gang) refusal(_ mono.Instant, m *member, _ *wire.Claim, _ *Effects) time.Duration {
	p := g.p
	hasFiles := func(i uint32) bool { return !p.ranks.all[i].saved.from.Root.IsZero() }
	if p.IsManager() && m.site != p.spec.appointment.Mandate.Site && slices.ContainsFunc(p.ranks.open, hasFiles) {
		return otherSitePause
	}
	return 0
}

func (g *Gang) tick(now mono.Instant, fx *Effects) {
	if at, ok := g.next(); ok && now >= at {
		g.once.haltAt = 0
		g.p.halt(now, g.p.state.sitesFailed(), fx)
	}
}

func (g *Gang) next() (mono.Instant, bool) {
	if g.once == nil || g.once.haltAt == 0 {
		return 0, false
	}
	return g.once.haltAt, true
}

func (g *Gang) exited(now mono.Instant, m *member, i uint32, fx *Effects) {
	if g.once != nil && g.once.exited(now, i, fx) {
		return
	}

	p := g.p
	h := &g.history[i]
	r := &p.ranks.all[i]
	res := r.result
	reason := res.Exit.Reason
	leftFiles := reason == wire.ExitDrained && !res.Root.IsZero()

	// A roll call postpones the loss of a stopped attempt, and a hub may then report another copy of its files. They would
	// count as a further attempt that has saved nothing new. See TestStoppedAttemptCountsOnce.
	if r.saved.counted == r.attempt && p.state.stopping == nil {
		p.lose(now, i, res.Exit, fx)
		return
	}

	h.saving = p.state.stopping == nil && leftFiles && p.spec.OnFailure == Replace
	switch {
	case p.state.hurried && res.Exit.Stopped():
		p.finishStopped(now, i, fx)
	case h.saving || reason == wire.ExitLimit || p.state.stopping != nil:
		g.collect(i, h.saving, fx)
	case reason == wire.ExitProgram && (res.Exit.OK() || h.retries >= p.spec.Retries):
		g.collect(i, false, fx)
	case reason == wire.ExitProgram:
		h.retries++
		p.restart(now, i, Failed, wire.Reason{}, fx)
	default:
		p.Gathering.checkStart(now, m, res, fx)
		if reason == wire.ExitDrained {
			r.saved.counted = r.attempt
			if r.saved.futile(res, true) {
				g.giveUp(now, i, fx)
				return
			}
		}
		if reason != wire.ExitDrained && reason != wire.ExitLease && res.Unfit == 0 {
			g.countLoss(now, m, i, whyEnded(res.Exit), fx)
		}
		p.lose(now, i, res.Exit, fx)
	}
}

func (g *Gang) discardStopped(now mono.Instant, fx *Effects) {
	for i, r := range g.p.ranks.all {
		if r.state == rankExited && r.result.Exit.Stopped() {
			g.p.finishStopped(now, uint32(i), fx)
		}
	}
}

// collect asks the agent to fetch the outputs of rank i. A manager leaves them where they are.
func (g *Gang) collect(i uint32, save bool, fx *Effects) {
	r := &g.p.ranks.all[i]
	r.state = rankExited
	r.finished = r.result.Exit.Reason == wire.ExitProgram
	g.p.ranks.update(fx, i, Exited, wire.Reason{})
	if !g.p.IsManager() {
		g.download(i, save, fx)
	}
}

func (g *Gang) download(i uint32, save bool, fx *Effects) {
	r := &g.p.ranks.all[i]
	g.history[i].source = r.node
	bundle := wire.WorkerBundle(g.p.ranks.newest(i), *r.result)
	fx.Collects = append(fx.Collects, Collect{Job: g.p.spec.ID, Node: r.node, Bundle: bundle, Save: save})
}

// collecting returns the rank of an attempt whose outputs are being collected, or nil.
func (g *Gang) collecting(key wire.Key) *rank {
	r := g.p.ranks.get(key.Rank)
	if r == nil || r.attempt != key.Attempt || r.state != rankExited {
		return nil
	}
	return r
}

// collected counts the attempt as lost if its outputs could not be fetched from any node.
func (g *Gang) collected(now mono.Instant, _ wire.NodeID, id wire.BundleID, err string, fx *Effects) {
	key := id.Key()
	r := g.collecting(key)
	if r == nil {
		return
	}

	p := g.p
	h := &g.history[key.Rank]
	hasMoved := h.source != r.node
	switch {
	case err != "" && (hasMoved || p.useSpare(now, key.Rank, wire.ErrorReason(err), fx)):
		g.download(key.Rank, h.saving, fx)
	case h.saving && p.state.stopping == nil:
		h.saving = false
		g.saved(now, key.Rank, err, fx)
	case err != "" && p.state.stopping == nil:
		r.result = nil
		why := wire.Reason{Code: wire.ReasonCollectFailed, Detail: err}
		g.countLoss(now, p.Pilots.byID[r.node], key.Rank, why, fx)
		p.lose(now, key.Rank, wire.Exit{Reason: wire.ExitLost, Why: why}, fx)
	default:
		g.settle(now, key.Rank, err == "", wire.ErrorReason(err), fx)
	}

	p.advance(now, fx)
}

// NotStored answers a [Collect] whose results the launcher could not store completely. The program does not run
// again. All copies stay at the site, unless isGone is set.
func (g *Gang) NotStored(now mono.Instant, key wire.Key, why wire.Reason, isGone bool, fx *Effects) {
	if g.collecting(key) == nil {
		return
	}
	g.history[key.Rank].missing = why
	if !isGone {
		g.p.ranks.all[key.Rank].unstored = key.Attempt
	}
	g.settle(now, key.Rank, true, why, fx)
	g.p.advance(now, fx)
}

// settle gives rank i its final state after its outputs were collected. The rank is done only if its
// program ended by itself and its result counts.
func (g *Gang) settle(now mono.Instant, i uint32, counts bool, reason wire.Reason, fx *Effects) {
	p := g.p
	exit := p.ranks.all[i].result.Exit
	p.unassign(now, i, fx)

	if exit.Reason == wire.ExitLimit {
		g.history[i].limit = wire.Reason{Code: wire.ReasonWorkerOverTime, Number: int64(i), Time: p.spec.Program.Walltime}
	}

	if counts && exit.Reason == wire.ExitProgram {
		p.ranks.finish(i, rankDone)
		p.ranks.update(fx, i, Done, reason)
		return
	}
	p.ranks.finish(i, rankStopped)
	p.ranks.update(fx, i, Stopped, reason)
}

// saved decides whether rank i restarts, after the files that its stopped worker changed have been
// downloaded. A non-empty err means that the files were lost.
func (g *Gang) saved(now mono.Instant, i uint32, err string, fx *Effects) {
	r := &g.p.ranks.all[i]
	futile := r.saved.futile(r.result, err == "")
	r.saved.record(r.result, now.Sub(r.began), err == "")
	if futile {
		g.giveUp(now, i, fx)
		return
	}
	exit := r.result.Exit
	if err == "" {
		r.saved.counted = r.attempt
	} else {
		exit.Why = wire.Reason{Code: wire.ReasonSaveLost, Detail: err}.Because(exit.Why)
	}
	g.p.lose(now, i, exit, fx)
}

// giveUp ends a rank that would be restarted for ever. The other ranks continue.
func (g *Gang) giveUp(now mono.Instant, i uint32, fx *Effects) {
	p := g.p
	why := p.ranks.all[i].saved.whyFutile(i)
	g.history[i].limit = why
	p.unassign(now, i, fx)
	p.ranks.finish(i, rankStopped)
	p.ranks.update(fx, i, Stopped, why)
}

func (g *Gang) lost(now mono.Instant, i uint32, exit wire.Exit, fx *Effects) {
	p := g.p
	h := &g.history[i]
	onFailure := p.spec.OnFailure
	keepsFailingToStage := exit.Reason == wire.ExitStagingFailed && h.losses >= MaxFails

	switch {
	case g.once != nil:
		g.once.lost(now, i, exit, fx)
	case onFailure == Replace && p.takeover.losesMajority(&p.ranks.all[i]):
		p.ranks.reopen(i)
		p.takeover.restartRunning(now, fx)
	case p.ranks.all[i].result.Unfit != 0 || p.ranks.all[i].withdrawn: // the program never ran, so always try elsewhere
		p.ranks.reopen(i)
	case onFailure == Ignore:
		p.ranks.finish(i, rankIgnored)
	case keepsFailingToStage && onFailure != Cancel && p.ranks.has(rankRunning, rankDone):
		// An input has changed during the run. That ends only the workers that do not have it yet.
		h.missing = whyEnded(exit)
		p.ranks.finish(i, rankStopped)
	case onFailure == Cancel || h.losses >= MaxFails:
		p.ranks.finish(i, rankStopped)
		p.halt(now, p.state.sitesFailed(), fx)
	default:
		p.ranks.reopen(i)
	}
}

func (g *Gang) finish(now mono.Instant, fx *Effects) {
	if g.p.ranks.unfinished == 0 && !g.p.IsManager() {
		g.p.close(now, g.verdict(), fx)
	}
}

// verdict returns the outcome of a job whose ranks all have a final state. The exit status is that of
// the failed workers if they agree, and 1 otherwise.
func (g *Gang) verdict() End {
	var status, failures, done int
	var missing, limit wire.Reason

	for i, r := range g.p.ranks.all {
		h := &g.history[i]
		limit = cmp.Or(limit, h.limit)
		if r.state != rankDone {
			if missing.IsZero() && !h.missing.IsZero() {
				missing = wire.Reason{Code: wire.ReasonWorkerLost, Number: int64(i)}.Because(h.missing)
			}
			continue
		}

		done++
		if missing.IsZero() && !h.missing.IsZero() {
			missing = wire.Reason{Code: wire.ReasonOutputIncomplete, Number: int64(i)}.Because(h.missing)
		}
		exit := r.result.Exit
		if exit.OK() {
			continue
		}

		s := int(exit.Code)
		if exit.Signal != 0 {
			s = 128 + int(exit.Signal)
		}
		if failures > 0 && s != status {
			s = 1
		}
		status = s
		failures++
	}

	switch {
	case !limit.IsZero():
		return End{Outcome: Limit, Exit: ExitLimit, Reason: limit}
	case done == 0, g.once != nil && done < len(g.history):
		return g.p.state.sitesFailed()
	case failures > 0:
		why := wire.Reason{Code: wire.ReasonWorkersFailed, Number: int64(failures), Total: int64(done)}
		return End{Outcome: App, Exit: status, Reason: why}
	case !missing.IsZero():
		return End{Outcome: Sites, Exit: ExitSites, Reason: missing}
	}
	return End{Outcome: OK}
}
