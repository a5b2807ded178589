package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Report takes a pilot's report and acknowledges it.
func (p *Primary) Report(now time.Duration, from wire.NodeID, rep *wire.Report, fx *Effects) {
	m := p.member(now, from)
	if m == nil {
		return
	}
	m.involved = true
	for i := range rep.Workers {
		p.status(now, m, &rep.Workers[i], fx)
	}
	if rep.Seq > 0 {
		fx.send(from, &wire.Ack{Job: p.spec.ID, Epoch: p.epoch, Of: wire.KindReport, Seq: rep.Seq})
	}
	p.changed(now)
	p.finish(now, fx)
}

func (p *Primary) status(now time.Duration, m *member, s *wire.Status, fx *Effects) {
	a := s.Attempt
	if int(a.Rank) >= len(p.ranks) {
		return
	}
	r := &p.ranks[a.Rank]
	if s.State == wire.WorkerGone {
		m.stops = slices.DeleteFunc(m.stops, func(x stop) bool { return x.Attempt == a })
	}
	current := r.attempt == a.Attempt && r.node == m.id && r.state >= rankGranted && r.state <= rankExited
	if !current {
		if s.State != wire.WorkerGone {
			p.stop(now, m, stop{Attempt: a, now: true, reason: wire.Reason{Code: wire.ReasonSuperseded}}, fx)
		}
		return
	}
	r.confirmed, m.granted = true, now
	if rankState(s.State) <= r.state {
		return
	}
	switch s.State {
	case wire.WorkerStaging:
		r.state = rankStaging
		p.update(fx, a.Rank, Staging, wire.Reason{})
	case wire.WorkerRunning:
		m.fails = 0
		r.state, r.began = rankRunning, now
		p.update(fx, a.Rank, Running, wire.Reason{})
		fx.Updates[len(fx.Updates)-1].PID = int(s.PID)
	case wire.WorkerExited:
		m.stops = slices.DeleteFunc(m.stops, func(x stop) bool { return x.Attempt == a && x.keep })
		p.exited(now, m, a.Rank, s.Result, fx)
	case wire.WorkerGone:
		p.lost(now, a.Rank, wire.Exit{Reason: wire.ExitLost, Why: wire.Reason{Code: wire.ReasonUnknownAttempt}}, false, fx)
	}
}

// exited decides on an attempt that has ended.
func (p *Primary) exited(now time.Duration, m *member, i uint32, res *wire.Result, fx *Effects) {
	r := &p.ranks[i]
	r.result = res
	if p.runsOnce() && p.onceExited(now, m, i, fx) {
		return
	}
	own := res.Exit.Reason == wire.ExitProgram && p.sweep == nil
	r.saving = p.stopping == nil && res.Exit.Reason == wire.ExitDrained && !res.Root.IsZero() && p.spec.OnFailure == Replace && p.sweep == nil
	switch {
	case p.sweep != nil && p.stopping != nil:
		p.leave(now, i, true, fx)
		p.settle(i, false, wire.Reason{}, fx)
	case r.saving || res.Exit.Reason == wire.ExitLimit || p.stopping != nil || own && (res.Exit.OK() || int(r.retries) >= p.spec.Retries):
		r.state = rankExited
		p.update(fx, i, Exited, wire.Reason{})
		fx.Collects = append(fx.Collects, Collect{wire.Key{Job: p.spec.ID, Rank: i, Attempt: r.attempt}, m.id, *res, r.saving})
	case own:
		r.retries++
		p.update(fx, i, Failed, wire.Reason{})
		p.leave(now, i, true, fx)
		p.reopen(i)
	default:
		if res.Unfit != 0 {
			p.shunUnfit(now, m, res, fx)
		} else if res.Exit.Reason == wire.ExitStartFailed || res.Exit.Reason == wire.ExitStagingFailed {
			p.failed(now, m, res.Exit.Why, fx)
		}
		count := res.Exit.Reason != wire.ExitDrained && res.Exit.Reason != wire.ExitLease && p.sweep == nil && res.Unfit == 0
		if res.Exit.Reason == wire.ExitDrained && p.vain(i, res, true) {
			p.giveUpRank(now, i, fx)
			return
		}
		p.lost(now, i, res.Exit, count, fx)
	}
}

// leave takes a rank's attempt from its pilot; tell says whether to stop it there.
func (p *Primary) leave(now time.Duration, i uint32, tell bool, fx *Effects) {
	r := &p.ranks[i]
	p.live--
	m := p.pilots[r.node]
	if m == nil {
		return
	}
	m.live = slices.DeleteFunc(m.live, func(x uint32) bool { return x == i })
	if tell {
		p.stop(now, m, stop{Attempt: wire.Attempt{Rank: i, Attempt: r.attempt}, now: true}, fx)
	}
	p.offerWorkers(now, m, fx)
}

func (p *Primary) reopen(i uint32) {
	p.ranks[i].state = rankOpen
	p.open = insert(p.open, i)
}

// lost follows the policy for an attempt that ended through no doing of the
// program. Count says that it counts against the rank.
func (p *Primary) lost(now time.Duration, i uint32, exit wire.Exit, count bool, fx *Effects) {
	r := &p.ranks[i]
	if r.state == rankOpen { // it starts again with one that was lost just before
		return
	}
	if r.result == nil {
		r.result = &wire.Result{Exit: exit}
	}
	why := cmp.Or(exit.Why, exit.Reason.Why())
	p.why = wire.Reason{Code: wire.ReasonAttemptLost, Number: int64(i)}.Because(why)
	p.update(fx, i, Lost, why)
	p.leave(now, i, true, fx)
	if count {
		r.fails++
	}
	switch {
	case p.stopping != nil:
		r.state = rankStopped
		p.left--
	case p.runsOnce():
		p.onceLost(now, i, why, fx)
	case r.result.Unfit != 0: // nothing has run
		p.reopen(i)
	case p.spec.OnFailure == Ignore:
		r.state = rankIgnored
		p.left--
	case exit.Reason == wire.ExitStagingFailed && r.fails >= MaxFails && p.spec.OnFailure != Cancel && p.someStarted():
		// A file that is no longer what it was costs who has not got it yet, and
		// nobody else.
		r.state = rankStopped
		r.away = why
		p.left--
	case p.spec.OnFailure == Cancel || r.fails >= MaxFails:
		r.state = rankStopped
		p.left--
		p.halt(now, End{Outcome: Sites, Exit: ExitSites, Reason: p.why}, fx)
	default:
		p.reopen(i)
	}
}

// someStarted reports whether a worker runs, or has run, with the job's files.
func (p *Primary) someStarted() bool {
	return slices.ContainsFunc(p.ranks, func(r rank) bool { return r.state >= rankRunning && r.state <= rankDone })
}

// stop sends a pilot a Stop, and keeps it to be repeated.
func (p *Primary) stop(now time.Duration, m *member, s stop, fx *Effects) {
	if m.gone {
		return
	}
	i, found := slices.BinarySearchFunc(m.stops, s, func(a, b stop) int { return a.Compare(b.Attempt) })
	if found {
		m.stops[i] = s
	} else {
		m.stops = slices.Insert(m.stops, i, s)
	}
	fx.send(m.id, p.stopMessage(s))
	p.repeat(now, m)
}

func (p *Primary) stopMessage(s stop) *wire.Stop {
	return &wire.Stop{Job: p.spec.ID, Epoch: p.epoch, Workers: []wire.Attempt{s.Attempt}, Keep: s.keep, Now: s.now, Reason: s.reason}
}
