package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// noRank is the rank of workers that the job's current primary does not know.
const noRank = wire.MaxRanks

// Obeys reports whether the pilot currently accepts orders from the given node.
func (p *Pilot) Obeys(to wire.NodeID) bool {
	return to == p.Leadership.primary && !p.Workers.closing && !p.Tasks.joining()
}

// SetManager records that a new Pilot got its first workers from the manager l.
func (p *Pilot) SetManager(l Leader, fx *Effects) {
	p.Leadership.leader = l
	p.Leadership.launcher = l.By
	p.Leadership.lastContact = l.Until.Add(-p.Leadership.lease)
	if p.Tasks.queue != nil {
		p.Tasks.queue.UnderManager()
	}
	fx.PrimaryChanges = append(fx.PrimaryChanges, PrimaryChange{p.job, p.Leadership.launcher, l.Source})
}

// Follow handles the advert of a leader l, and switches to l if that takes precedence.
func (p *Pilot) Follow(now mono.Instant, l Leader, ad *wire.Advert, fx *Effects) {
	if p.Workers.closing || !p.Leadership.follow(now, l, ad, fx) {
		return
	}

	p.Workers.departed = nil // the new primary learns which workers remain, and may give their ranks to others
	p.Reports.inFlight = 0
	p.Leadership.renewed = now
	p.Reports.backoff = repeatBackoff.First
	if p.Tasks.queue != nil {
		p.offerWorkers(now, fx)
	} else {
		p.reportAgain(now, fx)
	}
}

// reportAgain reports all workers of a gang to its new primary. They keep their ranks.
func (p *Pilot) reportAgain(now mono.Instant, fx *Effects) {
	p.watchRoster(fx)
	for _, w := range p.Workers.all {
		w.kept = false
		if !w.discard {
			p.Workers.touch(w)
		}
	}
	p.Reports.report(now, fx)
}

// offerWorkers offers the running workers of a sweep to its new primary, which gives them new ranks.
func (p *Pilot) offerWorkers(now mono.Instant, fx *Effects) {
	p.offered = nil
	p.Tasks.queue.Follow(now, p.Leadership.Managed())
	for _, w := range slices.Clone(p.Workers.all) {
		w.Rank = noRank
		switch {
		case w.surplus: // the worker exits after its current task, so it needs no rank
		case w.running():
			p.offered = append(p.offered, w)
		default:
			p.Workers.end(now, w, true, wire.ExitKilled, w.grace, wire.Reason{}, fx)
		}
	}
	p.rejoin(now, fx)
}

func (p *Pilot) rejoin(now mono.Instant, fx *Effects) {
	m := p.Tasks.queue.Rejoin()
	m.Claim = p.first
	m.Workers = uint32(len(p.offered))
	for _, w := range p.Workers.all {
		if w.surplus {
			m.Unranked++
		}
	}
	m.Lifetime = p.span.At(now)
	p.Reports.due = now.Add(p.Reports.backoff)
	fx.send(p.Leadership.primary, m)
}

// Rejoined handles the answer of the sweep's new primary to a Rejoin message. The workers continue with the ranks
// that the answer assigns. The others are killed, but on a rented host they first finish their tasks, which are paid for.
func (p *Pilot) Rejoined(now mono.Instant, m *wire.Rejoined, rented bool, fx *Effects) {
	awaited := false
	p.Tasks.withQueue(fx, func(sx *sweep.Effects) { awaited = p.Tasks.queue.Rejoined(now, m, sx) })
	if !awaited {
		return
	}

	for i, w := range p.offered {
		switch here := slices.Contains(p.Workers.all, w); {
		case i < len(m.Workers) && here:
			w.Attempt = m.Workers[i]
			p.Workers.touch(w)
		case i < len(m.Workers):
			p.Workers.noteDeparture(m.Workers[i])
		case here && (rented || m.AfterTask) && w.started && w.running():
			p.Workers.endAfterTask(w, fx)
		case here:
			p.Workers.end(now, w, true, wire.ExitKilled, wire.GracePeriod, wire.Reason{Code: wire.ReasonEnoughWorkers}, fx)
		}
	}

	p.offered = nil
	p.Workers.sort()
	p.Reports.report(now, fx)
}

// ReleaseIfIdle releases a pilot in a batch job or on a rented host when a manager has no more work for it. The pilot
// drops the job once the hub has its results. Otherwise it would occupy its host until the launcher returns.
func (p *Pilot) ReleaseIfIdle(now mono.Instant, hub wire.NodeID, fx *Effects) {
	switch {
	case p.Workers.closing || !p.Leadership.Managed(): // the pilot is closing already, or the launcher decides about it
	case p.Tasks.queue == nil:
		p.releaseWorkers(now, hub, fx)
	case len(p.Workers.all) > 0 || !p.Tasks.queue.Idle(): // the pilot still has work
	case p.Handovers.AllStored(hub):
		p.Close(now, wire.ExitDrained, fx)
	default:
		p.Handovers.Finish(fx)
	}
}

// How long a pilot keeps a gang for which it has nothing more to do.
const (
	restartTime    = 2 * time.Second // a manager may grant it new workers at once, which need the job's files
	releaseTimeout = time.Minute     // the manager does not know yet that the hub has the results, and would regard them as lost
)

// releaseWorkers drops a gang once the hub has the results of its workers.
func (p *Pilot) releaseWorkers(now mono.Instant, hub wire.NodeID, fx *Effects) {
	if p.Workers.Stopped() {
		p.Handovers.Finish(fx)
	}

	if !p.Workers.Stopped() || !p.Handovers.AllStored(hub) || p.Reports.Pending() {
		p.releaseAt = 0
		return
	}
	if p.releaseAt == 0 {
		p.releaseAt = now.Add(releaseTimeout)
		if !slices.ContainsFunc(p.Workers.all, func(w *worker) bool { return !w.kept }) {
			p.releaseAt = now.Add(restartTime)
		}
	}

	if now >= p.releaseAt {
		p.Close(now, wire.ExitDrained, fx)
	}
}
