package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Stop handles a Stop message from the job's primary.
func (p *Pilot) Stop(now mono.Instant, m *wire.Stop, fx *Effects) {
	grace := wire.GracePeriod
	if m.Now {
		grace = 0
	}
	for _, w := range slices.Clone(p.Workers.all) {
		if m.Unranked && w.surplus {
			p.Workers.end(now, w, true, wire.ExitKilled, grace, m.Reason, fx)
		}
	}

	for _, a := range m.Workers {
		i, ok := p.Workers.find(a)
		if !ok {
			fx.send(p.Leadership.primary, p.Workers.gone(a))
			continue
		}
		w := p.Workers.all[i]
		if m.AfterTask && w.started && w.running() {
			p.Workers.endAfterTask(w, fx)
			p.Workers.sort()
			fx.send(p.Leadership.primary, p.Workers.gone(a))
			continue
		}

		w.refused = w.refused || m.Reason.Code == wire.ReasonResultsNotStored
		lacksCopy := w.refused && !w.stored
		isSpare := m.Reason.Code == wire.ReasonHeldByHub
		isProtected := !m.Keep && p.Workers.protects(w)
		if lacksCopy || isSpare || isProtected {
			w.kept = true
			p.releaseAt = 0
			fx.send(p.Leadership.primary, p.Workers.gone(a))
			continue
		}
		if w.state == wire.WorkerExited && m.Keep && w.changed <= p.Reports.acked {
			p.Workers.touch(w) // report the exit again: the primary acknowledged it, but still asks to stop the worker
		}
		p.Workers.end(now, w, !m.Keep, wire.ExitKilled, grace, m.Reason, fx)
	}

	p.Reports.report(now, fx)
}

// Fence kills the workers because their membership events contradict the primary's. The pilot drops the job, unless a
// manager would thereby have results discarded.
func (p *Pilot) Fence(now mono.Instant, fx *Effects) {
	if slices.ContainsFunc(p.Workers.all, p.Workers.protects) {
		p.Evict(now, wire.Reason{Code: wire.ReasonHistoryDiverged}, fx)
	} else {
		p.Close(now, wire.ExitKilled, fx)
	}
}

// Limit kills the newest workers until at most n run, because the site has more than its mandate allows.
func (p *Pilot) Limit(now mono.Instant, n int, fx *Effects) {
	running := slices.DeleteFunc(slices.Clone(p.Workers.all), func(w *worker) bool { return !w.running() })
	slices.SortStableFunc(running, func(a, b *worker) int { return cmp.Compare(a.origin.Claim, b.origin.Claim) })
	for _, w := range running[min(n, len(running)):] {
		p.Workers.end(now, w, false, wire.ExitKilled, 0, wire.Reason{Code: wire.ReasonEnoughWorkers}, fx)
	}
	p.Reports.report(now, fx)
}

// Halt kills all workers immediately, and starts no more tasks. The finished results remain.
func (p *Pilot) Halt(now mono.Instant, why wire.ExitReason, fx *Effects) {
	p.Tasks.Recall(why.Why(), fx)
	p.Handovers.halt(fx)
	p.haltWorkers(now, why, fx)
}

func (p *Pilot) haltWorkers(now mono.Instant, why wire.ExitReason, fx *Effects) {
	for _, w := range slices.Clone(p.Workers.all) {
		if w.state < wire.WorkerExited {
			w.halted = true
			p.Workers.end(now, w, false, why, 0, why.Why(), fx)
		}
	}
}

// Close kills all workers immediately, and drops the job when they have exited. It is called when the job has ended,
// its lease has expired, or the pilot leaves.
func (p *Pilot) Close(now mono.Instant, why wire.ExitReason, fx *Effects) {
	if p.Workers.closing {
		return
	}
	p.Workers.closing = true
	p.Tasks.queue = nil
	if len(p.Workers.all) == 0 {
		p.Workers.drop(fx)
		return
	}

	for _, w := range slices.Clone(p.Workers.all) {
		if w.state >= wire.WorkerExited {
			p.Workers.remove(w, fx)
		}
	}
	p.haltWorkers(now, why, fx)
}

// Drain stops the running workers because the pilot is leaving. They have the duration grace to save their
// state; 0 means [wire.GracePeriod].
func (p *Pilot) Drain(now mono.Instant, reason wire.Reason, grace time.Duration, fx *Effects) {
	p.Tasks.Recall(reason, fx)
	p.Pause(now, reason, grace, fx)
}

// Pause is like [Pilot.Drain], but the pilot may get workers and tasks again.
func (p *Pilot) Pause(now mono.Instant, reason wire.Reason, grace time.Duration, fx *Effects) {
	p.Tasks.Return(fx)
	for _, w := range slices.Clone(p.Workers.all) {
		if w.state < wire.WorkerExited {
			p.Workers.end(now, w, false, wire.ExitDrained, cmp.Or(grace, wire.GracePeriod), reason, fx)
		}
	}
	p.Reports.report(now, fx)
}

// Evict kills all workers, and reports that the job cannot run on this pilot. It returns the time since its first
// call.
func (p *Pilot) Evict(now mono.Instant, reason wire.Reason, fx *Effects) time.Duration {
	if p.Workers.evictedAt == 0 {
		p.Workers.evictedAt = max(now, 1)
	}
	p.Tasks.Recall(reason, fx)
	for _, w := range slices.Clone(p.Workers.all) {
		if w.state < wire.WorkerExited {
			p.Workers.end(now, w, false, wire.ExitKilled, 0, reason, fx)
		}
	}
	p.Reports.report(now, fx)
	return now.Sub(p.Workers.evictedAt)
}
