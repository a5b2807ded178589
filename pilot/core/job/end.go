package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// StopTimeout is how long a job that is being stopped waits for its workers and their results, unless downloads make progress.
const StopTimeout = wire.GracePeriod + collectTimeout

// lingerTime is how long stopped workers may run before the user is told that the job waits for them.
const lingerTime = 5 * time.Second

// A runState records whether a job is active, is being stopped, or has ended.
type runState struct {
	stopping     *End // the outcome, while the workers are being stopped
	stopDeadline mono.Instant
	lingerAt     mono.Instant // when to report the workers that have not exited since the stop; 0 if no report is due
	hurried      bool         // see [Primary.Hurry]
	end          *End
	endedAt      mono.Instant
	lastFailure  wire.Reason
}

// active reports whether the job is neither being stopped nor has ended.
func (s *runState) active() bool { return s.stopping == nil && s.end == nil }

// stopReason returns the reason for stopping the workers of a job that is being stopped.
func (s *runState) stopReason() wire.Reason {
	return wire.Reason{Code: wire.ReasonJobEnded, Name: string(s.stopping.Outcome)}
}

// sitesFailed returns the outcome of a job that cannot continue because its sites have failed. The reason
// is the latest failure.
func (s *runState) sitesFailed() End {
	return End{Outcome: Sites, Exit: ExitSites, Reason: s.lastFailure}
}

// Cancel ends the job with an outcome. If graceful is true, the workers get their grace period and
// their outputs are collected. Otherwise the job ends at once.
func (p *Primary) Cancel(now mono.Instant, outcome Outcome, graceful bool, fx *Effects) {
	if p.state.end != nil {
		return
	}
	if outcome == Sites && p.policy.postponeFailure(now) {
		return
	}

	end := End{Outcome: outcome, Exit: exitOf(outcome)}
	switch {
	case !graceful:
		p.state.stopping = &end
		p.close(now, end, fx)
	case p.state.stopping == nil:
		p.halt(now, end, fx)
	default:
		p.state.stopping = &end
	}
	p.finish(now, fx)
}

// Hurry ends the grace period of a job that is being stopped. Its running workers and tasks are killed, and their files
// are not collected. The job still waits for the results of those that had finished.
func (p *Primary) Hurry(now mono.Instant, fx *Effects) {
	if !p.awaitsStop() {
		return
	}

	p.state.hurried = true
	p.state.lingerAt = 0
	for _, m := range p.Pilots.sorted {
		p.stopWorkers(now, m, fx)
	}
	p.policy.discardStopped(now, fx)
	p.finish(now, fx)
}

func exitOf(o Outcome) int {
	switch o {
	case OK:
		return 0
	case Limit:
		return ExitLimit
	case Interrupted:
		return ExitInterrupted
	case Sites:
		return ExitSites
	}
	return 1
}

// advance runs after the job's state has changed. It reschedules the next advert, and ends the job if it is
// complete.
func (p *Primary) advance(now mono.Instant, fx *Effects) {
	p.replan(now)
	p.finish(now, fx)
}

// finish ends the job if it is complete.
func (p *Primary) finish(now mono.Instant, fx *Effects) {
	if p.state.end == nil {
		p.policy.finish(now, fx)
	}
}

// halt begins to stop the job. Running workers get their grace period, and no others are started.
func (p *Primary) halt(now mono.Instant, end End, fx *Effects) {
	if !p.state.active() {
		return
	}

	fx.Halted = true
	p.state.stopping = &end
	p.state.stopDeadline = now.Add(StopTimeout)
	p.state.lingerAt = now.Add(lingerTime)
	if len(p.unheardPilots()) > 0 {
		p.state.lingerAt = max(now, 1)
	}
	p.policy.stop(p.state.stopReason())
	for _, i := range p.ranks.open {
		p.ranks.finish(i, rankStopped)
	}

	p.ranks.open = nil
	for _, m := range p.Pilots.sorted {
		p.Gathering.refuseHeld(now, m, 0, fx)
		p.stopWorkers(now, m, fx)
	}

	p.Gathering.reset()
	p.replan(now)
}

// stopWorkers orders a pilot to stop its running workers, and to keep their files. The order keeps them even in a
// hurry, because a worker may have finished while the order was on its way. See TestHurryCollectsFinishedWorker.
func (p *Primary) stopWorkers(now mono.Instant, m *member, fx *Effects) {
	if s := p.Sweep(); s != nil {
		s.stopUnranked(m, fx)
	}
	for _, i := range m.live {
		if p.ranks.all[i].state < rankExited {
			p.courier.stop(now, m, stop{Attempt: p.ranks.newest(i), keep: true, now: p.state.hurried, reason: p.state.stopReason()}, fx)
		}
	}
}

// finishStopped ends rank i of a job that is being stopped, without collecting its files.
func (p *Primary) finishStopped(now mono.Instant, i uint32, fx *Effects) {
	p.unassign(now, i, fx)
	p.ranks.finish(i, rankStopped)
	p.ranks.update(fx, i, Stopped, wire.Reason{})
}

// reportLingering reports, once, the workers that have not exited some time after the job began to stop. If a
// pilot is silent, it does so at once.
func (p *Primary) reportLingering(now mono.Instant, fx *Effects) {
	if p.state.lingerAt == 0 || now < p.state.lingerAt {
		return
	}

	p.state.lingerAt = 0
	for _, r := range p.ranks.all {
		if r.state == rankRunning {
			fx.Lingering++
		}
	}
	fx.Unheard = p.unheardPilots()
}

// unheardPilots returns the pilots that have workers, and with which the overlay has lost contact.
func (p *Primary) unheardPilots() (list []wire.NodeID) {
	for _, m := range p.Pilots.sorted {
		if len(m.live) > 0 && p.view.Unheard != nil && p.view.Unheard(m.id) {
			list = append(list, m.id)
		}
	}
	return list
}

// AwaitsOnlyUnheard reports whether the job is being stopped, and no pilot that still has workers is in contact.
func (p *Primary) AwaitsOnlyUnheard() bool {
	busy := 0
	for _, m := range p.Pilots.sorted {
		if len(m.live) > 0 {
			busy++
		}
	}
	return p.awaitsStop() && len(p.unheardPilots()) == busy
}

// close ends the job now and notifies its pilots. If [Primary.halt] was called earlier, its outcome
// overrides the parameter end.
func (p *Primary) close(now mono.Instant, end End, fx *Effects) {
	if s := p.Sweep(); s != nil {
		s.tasks.Acknowledge(now, &fx.Effects)
	}

	p.state.end = cmp.Or(p.state.stopping, &end)
	p.state.endedAt = now
	fx.Ended = p.state.end
	for _, m := range p.Pilots.sorted {
		for _, i := range m.live {
			p.ranks.all[i].state = rankStopped
			p.ranks.live--
			p.ranks.update(fx, i, Stopped, wire.Reason{})
		}
		p.Gathering.dropAll(now, m)
		m.live = nil
		m.stops = nil
		if m.involved {
			p.courier.resend(m, fx)
			m.expectAnswer(now)
		}
	}

	p.ranks.open = nil
	p.ranks.unfinished = 0
}

// Ended returns how the job ended, or nil if it has not.
func (p *Primary) Ended() *End { return p.state.end }

// Finished reports whether the job has ended, and each of its pilots has acknowledged that or timed out.
func (p *Primary) Finished() bool {
	return p.state.end != nil && !slices.ContainsFunc(p.Pilots.sorted, func(m *member) bool { return m.involved })
}
