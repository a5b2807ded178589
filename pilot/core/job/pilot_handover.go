package job

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// ErrNotPrimary is returned for a request about results that names a job that has ended, or a node that
// does not manage the job.
var ErrNotPrimary = errors.New("the job has ended or has a different primary")

// A pilot gives its site's hub a copy of each result that the launcher has not collected within [HandoverDelay]. It keeps
// its own copy too, so the result survives the death of either node. The hub holds a [Pilot] for its copies, reports
// them to the primary and serves them. It drops them when the primary orders that or the job's lease ends.

// HandoverDelay is how long a result waits for the launcher before it is copied to the hub. It is longer than a
// launcher that keeps up needs to download, sync and acknowledge a result.
const HandoverDelay = 5 * time.Second

// Handover asks a pilot to transfer a bundle to a hub. The transfer has no timeout.
type Handover struct {
	Hub wire.NodeID   // the site's hub at the start of the transfer, if there is one
	Msg wire.Handover // the sender sets Size and Now
}

// Handovers transfers the results of one job from a pilot to its hub.
type Handovers struct {
	job        wire.JobID
	epoch      uint32
	leadership *Leadership
	tasks      *TaskQueue
	workers    *WorkerSet

	hub    wire.NodeID // the hub that may fetch the workers' results; zero if none
	writer wire.NodeID // the hub that writes the output directory at its site, and may fetch them too; zero if none

	destination wire.NodeID  // the hub that has the stored results; zero for the site's shared directory
	final       bool         // see [Handovers.Finish]
	halted      bool         // see [Pilot.Halt]
	failedAt    mono.Instant // when transfers began to fail; 0 after a success
}

// Start transfers the results that have waited for delay. They go to hub, or to the site's shared directory if that is
// zero. Start returns the time at which it must be called again, or 0 if that is not needed.
func (h *Handovers) Start(now mono.Instant, delay time.Duration, hub wire.NodeID, fx *Effects) (next mono.Instant) {
	if hub != h.destination {
		h.redirect(hub)
	}
	due := func(ended mono.Instant) {
		if next == 0 || ended.Add(delay) < next {
			next = ended.Add(delay)
		}
	}

	for _, w := range h.workers.all {
		switch {
		case w.handed || !h.mayCopy(w): // nothing to transfer
		case now < w.ended.Add(delay):
			due(w.ended)
		default:
			w.handed = true
			h.start(wire.WorkerBundle(w.local, *w.result), w.origin, hub, fx)
		}
	}

	if queue := h.tasks.queue; queue != nil {
		for _, b := range queue.HandOver(now.Add(-delay), h.final) {
			h.start(b, wire.Origin{}, hub, fx)
		}
		if ended, ok := queue.WaitingSince(); ok {
			due(ended)
		}
	}
	return next
}

// Finish records that the pilot is about to give up the job, so that [Handovers.Start] transfers all results.
//
// Until then it omits the workers of a sweep, and results with files that cannot be sent. The launcher might otherwise
// take the hub's incomplete copy, and the pilot would delete those files although they were never sent. See
// TestIncompleteResultStaysWithPilot.
func (h *Handovers) Finish(fx *Effects) {
	if !h.final {
		h.final = true
		fx.RetryHandovers = true // a transfer that has failed may be pausing for minutes
	}
}

// mayCopy reports whether w has results that the hub should get now.
func (h *Handovers) mayCopy(w *worker) bool {
	if !h.workers.hasResults(w) {
		return false
	}
	return h.final || (h.tasks.queue == nil && w.result.Missing == 0)
}

// redirect transfers the stored results again, to another destination. The previous hub may have lost its disk, and the
// pilot would later leave with the only copy. See TestNewHubGetsResultsAgain.
func (h *Handovers) redirect(hub wire.NodeID) {
	h.destination = hub
	h.failedAt = 0
	for _, w := range h.workers.all {
		if w.stored {
			w.handed = false
			w.stored = false
		}
	}
	if h.tasks.queue != nil {
		h.tasks.queue.HandOverAgain()
	}
}

func (h *Handovers) start(b wire.Bundle, origin wire.Origin, hub wire.NodeID, fx *Effects) {
	// A copy of the programs that the end of the job has killed would make the cleanup keep its directory.
	isWorkerOfSweep := b.Worker != nil && h.tasks.IsSweep()
	if h.halted && (isWorkerOfSweep || !b.HasWork()) {
		h.markStored(b.ID(h.job))
		return
	}
	h.hub = hub
	fx.Handovers = append(fx.Handovers, Handover{Hub: hub, Msg: h.message(b, origin)})
}

func (h *Handovers) message(b wire.Bundle, origin wire.Origin) wire.Handover {
	return wire.Handover{Job: h.job, Epoch: h.epoch, Primary: h.leadership.launcher, Lease: h.leadership.lease, Bundle: b, Origin: origin}
}

// NeedsNoCopies records that this pilot holds its results on a disk that outlives it.
func (h *Handovers) NeedsNoCopies() {
	if h.tasks.queue != nil {
		h.tasks.queue.NeedsNoCopies()
	}
}

// Stored records that the hub has stored a bundle. The pilot deletes it if the launcher has refused it.
func (h *Handovers) Stored(now mono.Instant, id wire.BundleID, fx *Effects) {
	h.failedAt = 0
	h.markStored(id)

	if w := h.workers.worker(id.Key()); w != nil && w.refused {
		h.workers.end(now, w, true, wire.ExitKilled, 0, wire.Reason{}, fx)
	}
	h.tasks.withQueue(fx, h.tasks.queue.Settle)
}

func (h *Handovers) markStored(id wire.BundleID) {
	if w := h.workers.worker(id.Key()); w != nil {
		w.stored = true
	} else if h.tasks.queue != nil {
		h.tasks.queue.Handed(id.Seq)
	}
}

// Failed records that a try to transfer a bundle to hub has failed. A try for an earlier destination says nothing about the
// current one. See TestPilotContinuesWhileHubIsPaused.
func (h *Handovers) Failed(now mono.Instant, hub wire.NodeID) {
	if hub == h.destination {
		h.failedAt = cmp.Or(h.failedAt, max(now, 1))
	}
}

// SharedDirRefuses reports whether the results go to the site's shared directory, and the latest try has failed.
func (h *Handovers) SharedDirRefuses() bool { return h.destination.IsZero() && h.failedAt != 0 }

// failureTime is how long all tries must fail before transfers count as failing. One may have begun on a connection
// that has since been replaced.
const failureTime = 3 * time.Second

// IsFailing reports whether the transfers keep failing since [Pilot.Halt].
func (h *Handovers) IsFailing(now mono.Instant) bool {
	hasFailed := h.halted && h.failedAt != 0
	return hasFailed && now >= h.failedAt.Add(failureTime)
}

// halt gives the transfers in progress another chance, because they are the last ones.
func (h *Handovers) halt(fx *Effects) {
	if !h.halted {
		h.halted = true
		h.failedAt = 0
		fx.RetryHandovers = true
	}
}

// AllStored reports whether every task has ended, and no result lacks a copy; see [Handovers.LacksCopies].
func (h *Handovers) AllStored(hub wire.NodeID) bool {
	isIdle := h.tasks.queue == nil || h.tasks.queue.Idle()
	return isIdle && !h.LacksCopies(hub)
}

// LacksCopies reports whether hub lacks some results that the launcher has not collected. A zero hub stands for the
// site's shared directory.
//
// The copies at a hub that has died do not count. An idle pilot would otherwise drop its own, and the next manager
// would repeat the work. See TestIdlePilotStaysWithoutHub.
func (h *Handovers) LacksCopies(hub wire.NodeID) bool {
	sameHub := hub == h.destination
	pending := func(w *worker) bool { return h.workers.hasResults(w) && (!w.stored || !sameHub) }
	if slices.ContainsFunc(h.workers.all, pending) {
		return true
	}

	queue := h.tasks.queue
	if queue == nil || !queue.HasUndelivered() {
		return false
	}
	return !sameHub || !queue.AllHanded()
}

// MayRead reports whether a node may fetch the workers' results.
func (h *Handovers) MayRead(with wire.NodeID) bool {
	return with == h.leadership.launcher || with == h.hub || with == h.writer
}

// AllowReader permits a hub to fetch the workers' results.
func (h *Handovers) AllowReader(hub wire.NodeID) { h.hub = hub }

// AllowWriter permits the hub that writes the job's output directory to fetch the workers' results.
func (h *Handovers) AllowWriter(hub wire.NodeID) { h.writer = hub }

// NewHolder returns the Pilot in which a hub tracks the results that pilots have transferred to it
// for one job.
func NewHolder(now mono.Instant, m *wire.Handover) *Pilot {
	c := NewPilot(now, m.Primary, &wire.Grant{Job: m.Job, Epoch: m.Epoch, Lease: m.Lease})
	c.Leadership.primarySeenAt = c.Leadership.primarySeenAt.Add(-wire.MaxTime) // the hub has not heard from the launcher yet
	return c
}

// Hold records on a hub that a pilot has transferred a bundle to it. It returns the bundle's identity on
// the hub, which numbers the bundles of tasks anew.
func (p *Pilot) Hold(now mono.Instant, pilot wire.NodeID, m *wire.Handover, fx *Effects) (wire.BundleID, error) {
	id := m.Bundle.ID(p.job)
	switch {
	case p.Workers.closing:
		return id, ErrNotPrimary
	case id.IsWorker():
		return id, p.holdWorker(now, pilot, m.Bundle.Worker, m.Origin, fx)
	case p.Tasks.queue == nil:
		p.Tasks.queue = sweep.NewQueue(p.job, uint64(max(now, 1)))
		p.Tasks.queue.NeedsNoCopies()
	}
	p.Tasks.withQueue(fx, func(sx *sweep.Effects) { id.Seq = p.Tasks.queue.Hold(now, pilot, m.Bundle, sx) })
	return id, nil
}

func (p *Pilot) holdWorker(now mono.Instant, pilot wire.NodeID, end *wire.WorkerEnd, origin wire.Origin, fx *Effects) error {
	i, found := p.Workers.find(end.Attempt)
	switch {
	case found && p.Workers.all[i].of != pilot:
		return errors.New("another pilot has already handed over the results of this worker")
	case found:
		return nil
	}
	w := &worker{Attempt: end.Attempt, local: end.Attempt, origin: origin, state: wire.WorkerExited, started: true, result: &end.Result, of: pilot}
	p.Workers.add(w)
	p.Reports.report(now, fx)
	return nil
}
