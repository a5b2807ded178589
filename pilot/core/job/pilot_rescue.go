package job

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A pilot that must give up a job may have the only copy of a finished result, because the hub is missing or full, or
// the result is new. It rescues such a result: it makes one last attempt to store it on a disk where the cleanup and a
// later hub find it. Without this, a Ctrl-C before the network is back would delete the results of a night. See
// TestInterruptWhileOnlyPilotHasResults.

// GiveUp is like [Pilot.Close], but the job is dropped only after its finished results are rescued. That includes the
// results which the executor has yet to report.
func (p *Pilot) GiveUp(now mono.Instant, why wire.ExitReason, fx *Effects) {
	if p.Workers.closing {
		return
	}
	p.givenUp = true
	p.Handovers.Rescue(fx)
	p.Close(now, why, fx)
}

// Rescue starts to rescue the finished results that neither the launcher nor a hub has. Each is rescued only once.
func (h *Handovers) Rescue(fx *Effects) {
	for _, w := range h.workers.all {
		h.rescueWorker(w, fx)
	}
	if h.tasks.queue != nil {
		for b := range h.tasks.queue.Unstored() {
			h.rescueTasks(b, fx)
		}
	}
}

func (h *Handovers) rescueWorker(w *worker, fx *Effects) {
	hasFinished := w.result != nil && w.result.Exit.Reason == wire.ExitProgram
	if hasFinished && !w.stored && !h.isSweep {
		h.rescue(wire.WorkerBundle(w.local, *w.result), w.origin, fx)
	}
}

func (h *Handovers) rescueTasks(b wire.Bundle, fx *Effects) {
	if slices.ContainsFunc(b.Ended, func(e wire.TaskEnd) bool { return e.Exit.Reason == wire.ExitProgram }) {
		h.rescue(b, wire.Origin{}, fx)
	}
}

func (h *Handovers) rescue(b wire.Bundle, origin wire.Origin, fx *Effects) {
	if h.workers.rescues.begin(b.ID(h.job)) {
		fx.Handovers = append(fx.Handovers, Handover{Msg: h.message(b, origin), IsRescue: true})
	}
}

// Rescued records that the attempt to rescue a bundle has ended.
func (s *WorkerSet) Rescued(id wire.BundleID, fx *Effects) {
	delete(s.rescues.pending, id)
	if w := s.worker(id.Key()); w != nil && s.closing {
		s.remove(w, fx)
		return
	}
	s.drop(fx)
}

// Rescuing reports whether a rescue is in progress.
func (s *WorkerSet) Rescuing() bool { return len(s.rescues.pending) > 0 }

// rescues tracks the bundles of a job whose rescue has begun.
type rescues struct {
	begun   map[wire.BundleID]bool
	pending map[wire.BundleID]bool // those whose rescue has not ended
}

// begin adds a bundle, and reports whether it is new.
func (r *rescues) begin(id wire.BundleID) bool {
	if r.begun[id] {
		return false
	}
	if r.begun == nil {
		r.begun = make(map[wire.BundleID]bool)
		r.pending = make(map[wire.BundleID]bool)
	}
	r.begun[id] = true
	r.pending[id] = true
	return true
}
