package job

import (
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// ErrNotPrimary is returned for a request about results that names a job that has ended, or a node that
// does not manage the job.
var ErrNotPrimary = errors.New("the job has ended or has a different primary")

// Results remain on their pilot until the launcher has collected them. A pilot that must leave at a known
// time hands them over to its site's hub, which outlives it. The hub holds a [Pilot] for such results and
// takes the pilot's place towards the primary. It reports the results and serves them. It drops them when
// the primary orders that or the job's lease ends.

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

	hub     wire.NodeID   // the hub that may fetch the workers' results; zero if none
	writer  wire.NodeID   // the hub that writes the output directory at its site, and may fetch them too; zero if none
	tasksAt time.Duration // when a leaving pilot hands over task results; 0 if it is not leaving
	handed  bool          // task results are being handed to the hub
}

// Start transfers to the hub the results of workers that ended at least pause ago. The pause lets the
// launcher collect small results directly. Start returns the time at which it must be called again, or 0 if that
// is not needed.
func (h *Handovers) Start(now, pause time.Duration, hub wire.NodeID, fx *Effects) (next time.Duration) {
	for _, w := range h.workers.all {
		switch {
		case w.handed || !h.workers.hasResults(w):
		case now < w.ended+pause:
			if next == 0 || w.ended+pause < next {
				next = w.ended + pause
			}
		default:
			h.startWorker(w, hub, fx)
		}
	}

	switch {
	case h.tasks.queue == nil || h.handed:
	case h.tasksAt == 0:
		h.tasksAt = now + pause
		fallthrough
	case now < h.tasksAt:
		if next == 0 || h.tasksAt < next {
			next = h.tasksAt
		}
	case h.tasks.queue.HasUndelivered():
		h.startTasks(hub, fx)
	}

	return next
}

// startTasks transfers the undelivered bundles of tasks to the hub. [Pilot.TasksEnded] transfers later ones.
func (h *Handovers) startTasks(hub wire.NodeID, fx *Effects) {
	h.handed = true
	h.startBundles(hub, fx)
}

// startBundles transfers the undelivered bundles of tasks whose transfer has not started.
func (h *Handovers) startBundles(hub wire.NodeID, fx *Effects) {
	for _, b := range h.tasks.queue.HandOver() {
		h.start(b, wire.Origin{}, hub, fx)
	}
}

// startWorkers transfers the results of a gang's workers, once the manager has acknowledged their end and has not
// restarted them.
func (h *Handovers) startWorkers(acked uint64, hub wire.NodeID, fx *Effects) {
	for _, w := range h.workers.all {
		unhanded := h.workers.hasResults(w) && !w.handed
		if unhanded && w.changed <= acked {
			h.startWorker(w, hub, fx)
		}
	}
}

func (h *Handovers) startWorker(w *worker, hub wire.NodeID, fx *Effects) {
	w.handed = true
	h.start(wire.WorkerBundle(w.local, *w.result), w.origin, hub, fx)
}

func (h *Handovers) start(b wire.Bundle, origin wire.Origin, hub wire.NodeID, fx *Effects) {
	h.hub = hub
	m := wire.Handover{Job: h.job, Epoch: h.epoch, Primary: h.leadership.launcher, Lease: h.leadership.lease, Bundle: b, Origin: origin}
	fx.Handovers = append(fx.Handovers, Handover{hub, m})
}

// Stored records that the hub has stored a bundle.
func (h *Handovers) Stored(id wire.BundleID) {
	if w := h.workers.worker(id.Key()); w != nil {
		w.stored = true
	} else if h.tasks.queue != nil {
		h.tasks.queue.Handed(id.Seq)
	}
}

// AllStored reports whether the hub has stored all results that the launcher has not collected.
func (h *Handovers) AllStored() bool {
	pending := func(w *worker) bool { return h.workers.hasResults(w) && !w.stored }
	return !slices.ContainsFunc(h.workers.all, pending) && (h.tasks.queue == nil || h.tasks.queue.Safe())
}

// MayRead reports whether a node may fetch the workers' results.
func (h *Handovers) MayRead(with wire.NodeID) bool {
	return with == h.leadership.launcher || with == h.hub || with == h.writer
}

// AllowReader permits a hub to fetch the workers' results.
func (h *Handovers) AllowReader(hub wire.NodeID) { h.hub = hub }

// AllowWriter permits the hub that writes the job's output directory to fetch the workers' results.
func (h *Handovers) AllowWriter(hub wire.NodeID) { h.writer = hub }

// HandOverSiteOut transfers results to the hub as soon as they exist, if a manager runs the job and its output directory
// is at the pilot's site. The files are there already, but the work would run again if its exit status were lost with
// the pilot.
func (p *Pilot) HandOverSiteOut(site string, hub wire.NodeID, fx *Effects) {
	out := p.program.SiteOut
	switch {
	case out == nil || out.Site != site:
	case hub.IsZero(), p.Workers.closing, !p.Leadership.Managed():
	case p.Tasks.queue == nil:
		p.Handovers.startWorkers(p.Reports.acked, hub, fx)
	default:
		p.Handovers.startBundles(hub, fx)
	}
}

// NewHolder returns the Pilot in which a hub tracks the results that leaving pilots have transferred to it
// for one job.
func NewHolder(now time.Duration, m *wire.Handover) *Pilot {
	c := NewPilot(now, m.Primary, &wire.Grant{Job: m.Job, Epoch: m.Epoch, Lease: m.Lease})
	c.Leadership.primarySeenAt -= wire.MaxTime // the hub has not heard from the launcher yet
	return c
}

// Hold records on a hub that a leaving pilot has transferred a bundle to it. It returns the bundle's identity on
// the hub, which numbers the bundles of tasks anew.
func (p *Pilot) Hold(now time.Duration, pilot wire.NodeID, m *wire.Handover, fx *Effects) (wire.BundleID, error) {
	id := m.Bundle.ID(p.job)
	switch {
	case p.Workers.closing:
		return id, ErrNotPrimary
	case id.IsWorker():
		return id, p.holdWorker(now, pilot, m.Bundle.Worker, m.Origin, fx)
	case p.Tasks.queue == nil:
		p.Tasks.queue = sweep.NewQueue(p.job, uint64(max(now, 1)))
	}
	p.Tasks.withQueue(fx, func(sx *sweep.Effects) { id.Seq = p.Tasks.queue.Hold(now, pilot, m.Bundle, sx) })
	return id, nil
}

func (p *Pilot) holdWorker(now time.Duration, pilot wire.NodeID, end *wire.WorkerEnd, origin wire.Origin, fx *Effects) error {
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
