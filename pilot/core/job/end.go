package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Cancel ends the job with an outcome. If graceful is true, the workers get their grace period and
// their outputs are collected. Otherwise the job ends at once.
func (p *Primary) Cancel(now time.Duration, outcome Outcome, graceful bool, fx *Effects) {
	if p.end != nil || outcome == Sites && p.policy.postponeFailure(now) {
		return
	}
	end := End{Outcome: outcome, Exit: exitOf(outcome)}
	switch {
	case !graceful:
		p.stopping = &end
		p.close(now, end, fx)
	case p.stopping == nil:
		p.halt(now, end, fx)
	default:
		p.stopping = &end
	}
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

// sitesFailed returns the outcome of a job that cannot continue because its sites have failed. The reason
// is the latest failure.
func (p *Primary) sitesFailed() End {
	return End{Outcome: Sites, Exit: ExitSites, Reason: p.lastFailure}
}

// advance runs after the job's state has changed. It reschedules the next advert, and ends the job if it is
// complete.
func (p *Primary) advance(now time.Duration, fx *Effects) {
	p.replan(now)
	p.finish(now, fx)
}

// finish ends the job if it is complete.
func (p *Primary) finish(now time.Duration, fx *Effects) {
	if p.end == nil {
		p.policy.finish(now, fx)
	}
}

// halt begins to stop the job. Running workers get their grace period, and no others are started.
func (p *Primary) halt(now time.Duration, end End, fx *Effects) {
	if !p.active() {
		return
	}
	p.stopping = &end
	p.stopDeadline = now + cmp.Or(p.spec.Program.KillGrace, defaultKillGrace) + collectTimeout
	why := wire.Reason{Code: wire.ReasonJobEnded, Name: string(end.Outcome)}
	p.policy.stop(why)
	for _, i := range p.ranks.open {
		p.ranks.finish(i, rankStopped)
	}
	p.ranks.open = nil
	for _, m := range p.pilots.sorted {
		p.refuseHeld(now, m, 0, fx)
		for _, i := range m.live {
			if p.ranks.all[i].state < rankExited {
				p.stop(now, m, stop{Attempt: p.ranks.newest(i), keep: true, reason: why}, fx)
			}
		}
	}
	p.gathering.reset()
	p.replan(now)
}

// close ends the job now and notifies its pilots. If [Primary.halt] was called earlier, its outcome
// overrides the parameter end.
func (p *Primary) close(now time.Duration, end End, fx *Effects) {
	p.end = cmp.Or(p.stopping, &end)
	p.endedAt = now
	fx.Ended = p.end
	for _, m := range p.pilots.sorted {
		for _, i := range m.live {
			p.ranks.all[i].state = rankStopped
			p.ranks.live--
			p.update(fx, i, Stopped, wire.Reason{})
		}
		p.gathering.dropAll(now, m)
		m.live = nil
		m.stops = nil
		if m.involved {
			p.resend(m, fx)
			m.expectAnswer(now)
		}
	}
	p.ranks.open = nil
	p.ranks.unfinished = 0
}

// Ended returns how the job ended, or nil if it has not.
func (p *Primary) Ended() *End { return p.end }

// Finished reports whether the job has ended, and each of its pilots has acknowledged that or timed out.
func (p *Primary) Finished() bool {
	return p.end != nil && !slices.ContainsFunc(p.pilots.sorted, func(m *member) bool { return m.involved })
}
