package job

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Report handles a pilot's report about its workers, and acknowledges it.
func (p *Primary) Report(now mono.Instant, from wire.NodeID, rep *wire.Report, fx *Effects) {
	m := p.Pilots.add(now, from)
	if m == nil {
		return
	}

	m.involved = true
	m.answeredAt = now
	if len(rep.Hubs) > 0 {
		m.hub = rep.Hubs[0]
	}

	for i := range rep.Workers {
		if isSpare := p.noteCopy(now, m, &rep.Workers[i], fx); isSpare {
			continue
		}
		p.takeover.report(now, m, &rep.Workers[i], fx)
		p.status(now, m, &rep.Workers[i], fx)
	}
	if rep.Seq > 0 {
		fx.send(from, &wire.Ack{Job: p.spec.ID, Epoch: p.spec.Epoch, Of: wire.KindReport, Seq: rep.Seq})
	}
	p.advance(now, fx)
}

// status handles the status of one worker in a pilot's report.
func (p *Primary) status(now mono.Instant, m *member, s *wire.Status, fx *Effects) {
	a := s.Attempt
	if p.ranks.get(a.Rank) == nil {
		return
	}
	if s.State == wire.WorkerGone {
		m.stops = slices.DeleteFunc(m.stops, func(x stop) bool { return x.Attempt == a })
	}

	r := p.ranks.current(m.id, a)
	if r == nil {
		finishesTask := slices.ContainsFunc(m.stops, func(x stop) bool { return x.Attempt == a && x.afterTask })
		if s.State != wire.WorkerGone && !finishesTask && !p.leavesForAttach(s) {
			p.courier.stop(now, m, stop{Attempt: a, now: true, reason: wire.Reason{Code: wire.ReasonSuperseded}}, fx)
		}
		return
	}

	if s.State != wire.WorkerGone {
		delete(p.missing, a.Rank)
	}
	r.confirmed = true
	r.ran = cmp.Or(m.ranBy(s), r.ran)
	m.grantedAt = now
	if rankState(s.State) <= r.state {
		return
	}

	if s.Sandbox != (wire.Sandbox{}) && s.Sandbox != m.sandbox {
		m.sandbox = s.Sandbox
		fx.Sandboxed = append(fx.Sandboxed, Sandboxed{m.id, s.Sandbox})
	}

	switch s.State {
	case wire.WorkerStaging:
		r.state = rankStaging
		p.ranks.update(fx, a.Rank, Staging, wire.Reason{})
	case wire.WorkerRunning:
		m.failedStarts = 0
		m.ranWorker = true
		r.state = rankRunning
		r.began = now
		r.saved.superseded = true
		p.ranks.update(fx, a.Rank, Running, wire.Reason{}).PID = int(s.PID)
	case wire.WorkerExited:
		m.stops = slices.DeleteFunc(m.stops, func(x stop) bool { return x.Attempt == a && x.keep })
		r.result = s.Result
		if !p.takeover.postponeExit(r) {
			p.policy.exited(now, m, a.Rank, fx)
		}
	case wire.WorkerGone:
		p.loseCopy(now, a.Rank, wire.Reason{Code: wire.ReasonUnknownAttempt}, fx)
	}
}

// leavesForAttach reports whether a result that the job does not expect must stay at its site. A job that is being stopped
// starts no attempt that could replace it. See TestWorkerIsLostDuringStop.
func (p *Primary) leavesForAttach(s *wire.Status) bool {
	r := p.ranks.get(s.Attempt.Rank)
	hasFinished := s.State == wire.WorkerExited && s.Result.Exit.Reason == wire.ExitProgram
	isLacking := r.state != rankDone && s.Attempt.Attempt >= r.attempt
	return p.state.stopping != nil && hasFinished && isLacking
}

// Collected answers a [Collect] for a bundle at node. If err is not empty, the bundle could not be fetched.
func (p *Primary) Collected(now mono.Instant, node wire.NodeID, id wire.BundleID, err string, fx *Effects) {
	p.policy.collected(now, node, id, err, fx)
}

// unassign takes the attempt of rank i from its pilot, which kills it and removes its files.
func (p *Primary) unassign(now mono.Instant, i uint32, fx *Effects) {
	p.ranks.live--
	if spare := p.Pilots.byID[p.ranks.all[i].spare.node]; spare != nil {
		p.courier.stop(now, spare, stop{Attempt: p.ranks.newest(i), now: true}, fx)
	}
	p.ranks.all[i].spare = holder{}

	m := p.Pilots.byID[p.ranks.all[i].node]
	if m == nil {
		return
	}
	m.remove(i)
	p.courier.stop(now, m, stop{Attempt: p.ranks.newest(i), now: true}, fx)
	p.policy.workersChanged(now, m, fx)
}

// restart ends the attempt of rank i with a final change, and reopens the rank.
func (p *Primary) restart(now mono.Instant, i uint32, c Change, reason wire.Reason, fx *Effects) {
	p.ranks.update(fx, i, c, reason)
	p.unassign(now, i, fx)
	p.ranks.reopen(i)
}

// lose handles an attempt that has ended for a reason other than its program.
func (p *Primary) lose(now mono.Instant, i uint32, exit wire.Exit, fx *Effects) {
	r := &p.ranks.all[i]
	if r.state == rankOpen { // the loss of another worker has already restarted all workers
		return
	}
	if p.takeover.postponeLoss(now, r, exit) {
		return
	}

	if r.result == nil {
		r.result = &wire.Result{Exit: exit}
	}

	p.state.lastFailure = wire.Reason{Code: wire.ReasonAttemptLost, Number: int64(i)}.Because(whyEnded(exit))
	p.ranks.update(fx, i, Lost, whyEnded(exit))
	p.unassign(now, i, fx)
	if p.state.stopping != nil {
		p.ranks.finish(i, rankStopped)
		return
	}
	p.policy.lost(now, i, exit, fx)
	if r.finished && r.state == rankOpen {
		fx.Losses = append(fx.Losses, sweep.Loss{Site: r.site, Count: 1, Reason: whyEnded(exit)})
	}
}

// whyEnded returns the most exact reason of an exit.
func whyEnded(exit wire.Exit) wire.Reason { return cmp.Or(exit.Why, exit.Reason.Why()) }

// loseWhere marks as lost those attempts of a pilot for which match returns true.
func (p *Primary) loseWhere(now mono.Instant, m *member, why wire.Reason, fx *Effects, match func(*rank) bool) {
	for _, i := range slices.Clone(m.live) {
		if match(&p.ranks.all[i]) {
			p.loseCopy(now, i, why, fx)
		}
	}
}
