package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// In a job whose program runs once, in worker 0, the other workers hold its processes. They end when
// it does, and no worker starts again alone: all do, or none. So all attempts have the same number.

// lastWords is how long the program has to end by itself, and to say why, when another worker is lost.
const lastWords = 10 * time.Second

func (p *Primary) runsOnce() bool { return p.spec.Program.Once != nil }

// onceExited decides on an attempt that has ended. It returns false to leave that to the rules of all jobs.
func (p *Primary) onceExited(now time.Duration, m *member, i uint32, fx *Effects) bool {
	r := &p.ranks[i]
	exit := r.result.Exit
	switch {
	case i > 0 && exit.Reason == wire.ExitKilled && p.ranks[0].state >= rankExited && p.stopping == nil:
		res := *r.result
		res.Exit = wire.Exit{Reason: wire.ExitProgram}
		r.result = &res
	case i > 0 || exit.Reason != wire.ExitProgram && exit.Reason != wire.ExitLimit:
		return false
	case exit.Reason == wire.ExitProgram && !exit.OK() && p.mayRestart() && p.retry():
		p.update(fx, i, Failed, wire.Reason{})
		p.leave(now, i, true, fx)
		p.reopen(i)
		p.restart(now, fx)
		return true
	default:
		p.haltAt = 0
		for other, r := range p.ranks {
			if m := p.pilots[r.node]; other > 0 && m != nil && r.state < rankExited {
				p.stop(now, m, stop{Attempt: wire.Attempt{Rank: uint32(other), Attempt: r.attempt}, keep: true, reason: wire.Reason{Code: wire.ReasonCommandEnded}}, fx)
			}
		}
	}
	r.state = rankExited
	p.update(fx, i, Exited, wire.Reason{})
	fx.Collects = append(fx.Collects, Collect{wire.Key{Job: p.spec.ID, Rank: i, Attempt: r.attempt}, m.id, *r.result, false})
	return true
}

// onceLost follows the loss of an attempt, which has left its pilot. Before the program has begun that
// costs no retry.
func (p *Primary) onceLost(now time.Duration, i uint32, why wire.Reason, fx *Effects) {
	r := &p.ranks[i]
	free := p.ranks[0].state < rankRunning || r.result.Requeued
	r.state = rankOpen
	if p.mayRestart() && r.fails < MaxFails && (free || p.spec.OnFailure != Cancel && p.retry()) {
		p.reopen(i)
		p.restart(now, fx)
		return
	}
	r.state, r.away = rankStopped, why
	p.left--
	switch first := p.ranks[0].state; {
	case r.result.Whole:
		p.halt(now, End{Outcome: Limit, Exit: ExitLimit, Reason: wire.Reason{Code: wire.ReasonPilotsExpired}}, fx)
	case i == 0 || first < rankRunning:
		p.halt(now, End{Outcome: Sites, Exit: ExitSites, Reason: p.why}, fx)
	case first == rankRunning && p.haltAt == 0:
		p.haltAt = now + lastWords
	}
}

// mayRestart reports whether no worker has a result yet.
func (p *Primary) mayRestart() bool {
	return p.stopping == nil && !slices.ContainsFunc(p.ranks, func(r rank) bool { return r.state >= rankExited && !r.saving })
}

// retry takes one of the job's retries, if one is left.
func (p *Primary) retry() bool {
	p.ranks[0].retries++
	return int(p.ranks[0].retries) <= p.spec.Retries
}

// restart ends all attempts, and gathers the gang anew.
func (p *Primary) restart(now time.Duration, fx *Effects) {
	p.started = false
	for i := range uint32(len(p.ranks)) {
		if r := &p.ranks[i]; r.state != rankOpen {
			r.saving = false
			p.update(fx, i, Stopped, wire.Reason{Code: wire.ReasonGangRestart})
			p.leave(now, i, true, fx)
			p.reopen(i)
		}
	}
}

// tickOnce ends a job whose program has not noticed that a worker is lost.
func (p *Primary) tickOnce(now time.Duration, fx *Effects) {
	if p.haltAt != 0 && now >= p.haltAt {
		p.haltAt = 0
		p.halt(now, End{Outcome: Sites, Exit: ExitSites, Reason: p.why}, fx)
	}
}
