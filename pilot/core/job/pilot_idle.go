package job

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// IsBusy reports whether the pilot has tasks that have not ended, or such workers of a gang.
func (p *Pilot) IsBusy() bool {
	if p.Tasks.queue != nil {
		return !p.Tasks.queue.Idle()
	}
	return !p.Workers.Stopped()
}

// Dismiss returns the waiting tasks of a sweep, and makes each of its workers exit after its current task.
func (p *Pilot) Dismiss(now mono.Instant, why wire.Reason, fx *Effects) {
	if p.Tasks.queue == nil {
		return
	}

	p.Tasks.Return(fx)
	for _, w := range slices.Clone(p.Workers.all) {
		w.abandoned = true
		if !w.started {
			p.Workers.end(now, w, true, wire.ExitKilled, 0, why, fx)
		} else if w.running() {
			w.discard = true
			fx.Kills = append(fx.Kills, Kill{Key: p.Workers.key(w), Reason: why, AfterTask: true})
		}
	}
	p.Reports.report(now, fx)
}

// OldestUnstored calls [sweep.Queue.OldestUnstored]. It returns 0 if the job is not a sweep.
func (q *TaskQueue) OldestUnstored() uint64 {
	if q.queue == nil {
		return 0
	}
	return q.queue.OldestUnstored()
}

// AllCopied is like [Handovers.AllStored] for the latest destination of the results, which may be a hub that has died
// since. Its successor finds them on its disk.
func (h *Handovers) AllCopied() bool { return h.AllStored(h.destination) }
