package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A Sweep is the policy of a job whose workers run tasks. No rank is ever done: a worker that ends is
// lost, and its rank is started again while tasks remain. A [sweep.Dispatcher] assigns the tasks.
type Sweep struct {
	p     *Primary
	tasks *sweep.Dispatcher

	// starved is set when no more pilots will come. The job then ends once the results in transit have arrived.
	starved bool

	// steered is set once the user has changed the sweep's limits. A pilot may then have more workers than ranks, because
	// it has missed the change.
	steered bool

	unsearched map[string][]uint32 // by site, the tasks of lost pilots that wait for [View].AwaitsHub
	checkAt    mono.Instant        // when [Sweep.withholdUnsearched] is due
}

func newSweep(now mono.Instant, p *Primary) (*Sweep, error) {
	spec := *p.spec.Sweep
	program := &p.spec.Program
	spec.Beat = p.spec.Beat
	spec.OnlyCollects = p.spec.OnlyCollects
	spec.Walltime = program.Walltime
	spec.Checkpoints = len(program.Checkpoint) > 0
	spec.NextMemory = program.Memory < program.MaxMemory

	tasks, err := sweep.New(p.spec.ID, spec, p.spec.Lease)
	if err != nil {
		return nil, err
	}

	s := &Sweep{p: p, tasks: tasks, unsearched: make(map[string][]uint32)}
	if a := p.spec.appointment; a != nil {
		s.steered = a.Revision > 0
		if a.Dropped {
			p.ranks.resize(0)
		}
	}
	if s.p.IsManager() || p.spec.Epoch > 1 {
		tasks.Takeover.Begin(now)
	}
	return s, nil
}

// Summary returns the number of tasks in each state.
func (s *Sweep) Summary() sweep.Summary { return s.tasks.Summary() }

// Tasks returns the number of tasks.
func (s *Sweep) Tasks() int { return s.p.spec.Sweep.Tasks }

// Dispatcher returns the state of the tasks. The caller must not change it.
func (s *Sweep) Dispatcher() *sweep.Dispatcher { return s.tasks }

// Spare stops assigning tasks to a pilot.
func (s *Sweep) Spare(now mono.Instant, id wire.NodeID) {
	s.tasks.Spare(id)
	s.p.replan(now)
}

// SetOwnSites calls [sweep.Guests.SetOwnSites].
func (s *Sweep) SetOwnSites(available bool) { s.tasks.Guests.SetOwnSites(available) }

// Report handles a report about tasks. If a hub reports for pilots that had to leave, hubSite is
// the hub's site. If a pilot reports for itself, hubSite is empty.
func (s *Sweep) Report(now mono.Instant, from wire.NodeID, hubSite string, rep *wire.TaskReport, fx *Effects) {
	s.dispatch(now, fx, func(sx *sweep.Effects) {
		managed := s.p.Beat() > 0
		if managed && hubSite != "" {
			s.tasks.Locate(from, hubSite)
			s.tasks.AddHolder(from, true)
		}

		for i := range rep.Bundles {
			b := &rep.Bundles[i]
			if wire.IsGuest(s.tasks.Site(from)) {
				b.Host = "" // a guest could pass its results off as those of another host
			}
			if hubSite != "" && s.tasks.Site(b.Of) == hubSite {
				s.tasks.AddHolder(from, managed)
			} else {
				// Only the hub of a pilot's site may report its tasks. A guest could otherwise end the attempts of other pilots.
				b.Of = wire.NodeID{}
			}
		}

		s.tasks.Report(now, from, rep, sx)
	})
	s.p.advance(now, fx)
}

// Prepared reports that the input files of a batch of tasks are ready or, if err is not empty,
// unavailable. It answers a [sweep.InputRequest].
func (s *Sweep) Prepared(now mono.Instant, batch uint64, root, times wire.Digest, err string, fx *Effects) {
	s.dispatch(now, fx, func(sx *sweep.Effects) { s.tasks.Prepared(now, batch, root, times, err, sx) })
	s.p.finish(now, fx)
}

// collected runs the bundle's tasks again if their results could not be fetched.
func (s *Sweep) collected(now mono.Instant, node wire.NodeID, id wire.BundleID, err string, fx *Effects) {
	s.dispatch(now, fx, func(sx *sweep.Effects) { s.tasks.Collected(now, node, id.Seq, err, sx) })
	if s.p.state.stopping != nil && err == "" {
		// Extend the deadline while downloads succeed: thousands of result bundles may have accumulated
		// while the launcher was offline.
		s.p.state.stopDeadline = max(s.p.state.stopDeadline, now.Add(collectTimeout))
	}
	s.p.advance(now, fx)
}

// Recorded reports whether a bundle of task results is on the launcher's disk. It answers a [sweep.Done].
func (s *Sweep) Recorded(now mono.Instant, node wire.NodeID, bundle uint64, stored bool, fx *Effects) {
	s.dispatch(now, fx, func(*sweep.Effects) { s.tasks.Recorded(now, node, bundle, stored) })
	s.p.finish(now, fx)
}

// dispatch calls the dispatcher through do, unless the job has ended, and applies its effects.
func (s *Sweep) dispatch(now mono.Instant, fx *Effects, do func(*sweep.Effects)) {
	p := s.p
	if p.state.end != nil {
		return
	}

	do(&fx.Effects)
	if s.p.IsManager() { // only the launcher records results
		fx.Requeues = nil
		fx.Done = nil
		fx.Notices = nil
	}

	// Dismissing a pilot calls dispatch again.
	broken := fx.Broken
	released := fx.Released
	fx.Broken = nil
	fx.Released = nil
	for _, b := range broken {
		if m := p.Pilots.byID[b.Node]; m != nil {
			p.Gathering.exclude(now, m, b.Reason, fx)
			s.dismiss(now, m, b.Reason, fx)
		}
	}
	for _, r := range released {
		if m := p.Pilots.byID[r.Node]; m != nil {
			s.dismiss(now, m, r.Reason, fx)
			fx.send(m.id, &wire.Refuse{Job: p.spec.ID, Epoch: p.spec.Epoch, Backoff: p.spec.Lease, Final: r.Reason})
		}
	}
}

// dismiss ends all workers of a pilot.
func (s *Sweep) dismiss(now mono.Instant, m *member, why wire.Reason, fx *Effects) {
	for _, i := range slices.Clone(m.live) {
		s.p.restart(now, i, Stopped, why, fx)
	}
}

// meet introduces a pilot to the dispatcher.
func (s *Sweep) meet(now mono.Instant, id wire.NodeID, site string, life wire.Lifetime) {
	about := sweep.Pilot{ID: id, Site: site, Host: id.String(), Lifetime: life}
	if describe := s.p.view.Describe; describe != nil {
		if peer := describe(id); peer.Name != "" {
			about.Host = site + " " + peer.Name
			about.InBatchJob = peer.Job != ""
			about.Memory = peer.Offer.Memory
		}
	}
	if terms := s.p.spec.Managers; terms != nil {
		about.Paid = terms(site).Paid
	}
	s.tasks.Meet(now, about)
}

func (s *Sweep) refusal(now mono.Instant, m *member, c *wire.Claim, fx *Effects) (pause time.Duration) {
	s.meet(now, m.id, m.site, c.Lifetime)
	s.dispatch(now, fx, func(sx *sweep.Effects) { pause = s.tasks.Refusal(now, m.id, sx) })
	return pause
}

func (s *Sweep) wanted() int { return s.tasks.Wanted(len(s.p.ranks.open)) }

// acceptsClaims returns false during a roll call, so that running workers get their ranks first.
func (s *Sweep) acceptsClaims() bool { return s.acting() }
func (s *Sweep) acting() bool        { return !s.inRollCall() }
func (s *Sweep) inRollCall() bool    { return s.tasks.Takeover.InRollCall() }

func (s *Sweep) woke(now mono.Instant) { s.tasks.Takeover.Woke(now) }

func (s *Sweep) needsOwnSite() bool { return s.tasks.Guests.OnlyOwnTasksWait() }

func (s *Sweep) remaining() int {
	if !s.tasks.Stopped().IsZero() || s.tasks.Hosts.Awaiting() { // no machine is rented only to try a failing command
		return 0
	}
	return min(s.p.spec.Want, s.tasks.Unanswered()-s.tasks.Finishing())
}

func (s *Sweep) uses(node wire.NodeID) bool { return s.tasks.Busy(node) }

func (s *Sweep) runs(node wire.NodeID, a wire.Attempt) bool {
	return s.tasks.Runs(node, a.Rank, a.Attempt)
}

func (s *Sweep) exited(now mono.Instant, m *member, i uint32, fx *Effects) {
	p := s.p
	if p.state.stopping != nil {
		p.finishStopped(now, i, fx)
		return
	}

	res := p.ranks.all[i].result
	if res.Unfit == wire.UnfitFurther && p.ranks.occupying(m) > 1 {
		p.restart(now, i, Stopped, res.Exit.Why, fx)
		m.maxWorkers = p.ranks.occupying(m)
		return
	}

	p.Gathering.checkStart(now, m, res, fx)
	p.lose(now, i, res.Exit, fx)
}

func (s *Sweep) lost(_ mono.Instant, i uint32, _ wire.Exit, _ *Effects) { s.p.ranks.reopen(i) }

func (s *Sweep) workersChanged(now mono.Instant, m *member, fx *Effects) {
	if s.p.state.stopping != nil {
		return
	}
	workers := s.p.ranks.occupying(m)
	s.dispatch(now, fx, func(sx *sweep.Effects) { s.tasks.Slots(now, m.id, workers, sx) })
}

func (s *Sweep) pilotUp(now mono.Instant, m *member) { s.tasks.Up(now, m.id) }
func (s *Sweep) stop(why wire.Reason)                { s.tasks.Stop(why) }

func (s *Sweep) next() (mono.Instant, bool) {
	at, ok := s.tasks.Next()
	checkIsFirst := len(s.unsearched) > 0 && (!ok || s.checkAt < at)
	if checkIsFirst {
		return s.checkAt, true
	}
	return at, ok
}

func (s *Sweep) discardStopped(mono.Instant, *Effects) { s.tasks.DiscardStopped() }

func (s *Sweep) pilotLost(now mono.Instant, m *member, why wire.Reason, fx *Effects) {
	if !sweep.HasMovedOn(why) {
		s.unsearched[m.site] = append(s.unsearched[m.site], s.tasks.AssignedTo(m.id)...)
	}
	if !m.ranWorker && !sweep.HasMovedOn(why) {
		why = wire.Reason{Code: wire.ReasonUnknownAttempt} // no task has started, so none can be the cause
	}
	s.dispatch(now, fx, func(sx *sweep.Effects) {
		s.tasks.Lost(now, m.id, why, sx)
		s.withholdUnsearched(now)
	})
}

// searchPoll is the interval at which a sweep checks [View].AwaitsHub for the tasks of lost pilots.
const searchPoll = 500 * time.Millisecond

// withholdUnsearched keeps the tasks of lost pilots from starting again while a new hub may yet report their results or
// checkpoints. See TestOtherPilotAwaitsSearch.
func (s *Sweep) withholdUnsearched(now mono.Instant) {
	s.checkAt = now.Add(searchPoll)
	for site, list := range s.unsearched {
		if s.p.view.AwaitsHub(now, site) {
			s.tasks.Shares.WithholdUntil(list, s.checkAt.Add(searchPoll))
		} else {
			delete(s.unsearched, site)
		}
	}
}

// ExplainLoss calls [sweep.Deaths.Explain].
func (s *Sweep) ExplainLoss(now mono.Instant, pilot wire.NodeID, cause wire.Reason, fx *Effects) {
	s.dispatch(now, fx, func(sx *sweep.Effects) { s.tasks.Deaths.Explain(now, pilot, cause, sx) })
}

// ExpectHosts calls [sweep.Hosts.Expect].
func (s *Sweep) ExpectHosts(wait time.Duration) { s.tasks.Hosts.Expect(wait) }

// tick runs the task dispatcher's timers, detects silent pilots, and ends the workers for which no tasks
// are left.
func (s *Sweep) tick(now mono.Instant, fx *Effects) {
	p := s.p
	for _, m := range p.Pilots.sorted {
		// Silence is measured in unanswered renewals and not in time, because this machine may have slept.
		silence := time.Duration(m.unanswered) * renewEvery(p.spec.Shortest)
		unheard := p.view.Unheard != nil && p.view.Unheard(m.id)
		s.tasks.Silent(m.id, unheard || silence > 3*renewEvery(p.spec.Lease))
	}

	s.withholdUnsearched(now)
	s.dispatch(now, fx, func(sx *sweep.Effects) { s.tasks.Tick(now, sx) })
	if !p.state.active() {
		return
	}

	for _, id := range s.tasks.Unused(now, len(p.ranks.open) == 0) {
		if m := p.Pilots.byID[id]; m != nil {
			s.dismiss(now, m, wire.Reason{Code: wire.ReasonNoMoreTasks}, fx)
		}
	}
}

// waitsForPilots returns true once a task has succeeded, because the program then works on some host.
func (s *Sweep) waitsForPilots() bool { return s.p.IsManager() || s.tasks.Hosts.AnySucceeded() }

// postponeFailure returns true while hubs may still deliver results: some are in transit, or the
// launcher has only just woken up.
func (s *Sweep) postponeFailure(now mono.Instant) bool {
	justWoke := s.p.wokeAt != 0 && now < s.p.wokeAt.Add(3*s.p.Beat())
	if s.p.Beat() == 0 || (!s.tasks.Gathering() && !justWoke) {
		return false
	}
	s.starved = true
	s.tasks.Takeover.AwaitNoSites()
	return true
}

func (s *Sweep) finish(now mono.Instant, fx *Effects) {
	p := s.p
	switch {
	case s.p.IsManager(): // only the launcher ends the job
	case p.state.stopping == nil && !s.tasks.Stopped().IsZero():
		p.halt(now, s.verdict(), fx)
	case s.tasks.Ended() && (p.state.stopping == nil || p.ranks.unfinished == 0):
		p.close(now, s.verdict(), fx)
	case s.starved && p.state.stopping == nil:
		p.Cancel(now, Sites, false, fx)
	}
}

// verdict returns the outcome of a sweep that starts no more tasks.
func (s *Sweep) verdict() End {
	sum := s.tasks.Summary()
	status, limit := s.tasks.Status()
	reason := wire.Reason{Code: wire.ReasonTasksFailed, Number: int64(sum.Failed), Total: int64(sum.Tasks)}.Because(s.tasks.Stopped())
	switch {
	case sum.Failed == 0:
		return End{Outcome: OK}
	case limit:
		reason.Time = s.p.spec.Program.Walltime
		return End{Outcome: Limit, Exit: ExitLimit, Reason: reason}
	case status == 0: // no task failed because of its program
		return End{Outcome: Sites, Exit: ExitSites, Reason: reason}
	}
	return End{Outcome: App, Exit: status, Reason: reason}
}
