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
	Hub wire.NodeID
	Msg wire.Handover // the sender sets Size and Now
}

// HandOver transfers to the hub the results of workers that ended at least pause ago. The pause lets the
// launcher collect small results directly. HandOver returns the time at which it must be called again, or
// 0 if that is not needed.
func (c *Pilot) HandOver(now, pause time.Duration, hub wire.NodeID, fx *Effects) (next time.Duration) {
	for _, w := range c.workers {
		switch {
		case w.handed || !c.hasResults(w):
		case now < w.ended+pause:
			if next == 0 || w.ended+pause < next {
				next = w.ended + pause
			}
		default:
			c.handOverWorker(w, hub, fx)
		}
	}
	switch {
	case c.queue == nil || c.handed:
	case c.tasksAt == 0:
		c.tasksAt = now + pause
		fallthrough
	case now < c.tasksAt:
		if next == 0 || c.tasksAt < next {
			next = c.tasksAt
		}
	case c.queue.HasUndelivered():
		c.handOverTasks(hub, fx)
	}
	return next
}

// handOverTasks transfers the undelivered bundles of tasks to the hub. [Pilot.TasksEnded] transfers later ones.
func (c *Pilot) handOverTasks(hub wire.NodeID, fx *Effects) {
	c.handed = true
	for _, b := range c.queue.HandOver() {
		c.handOver(b, wire.Origin{}, hub, fx)
	}
}

func (c *Pilot) handOverWorker(w *worker, hub wire.NodeID, fx *Effects) {
	w.handed = true
	c.handOver(wire.WorkerBundle(w.local, *w.result), w.origin, hub, fx)
}

func (c *Pilot) handOver(b wire.Bundle, origin wire.Origin, hub wire.NodeID, fx *Effects) {
	c.hub = hub
	m := wire.Handover{Job: c.job, Epoch: c.epoch, Primary: c.launcher, Lease: c.lease, Bundle: b, Origin: origin}
	fx.Handovers = append(fx.Handovers, Handover{hub, m})
}

// Handed records that the hub has stored a bundle.
func (c *Pilot) Handed(id wire.BundleID) {
	if w := c.worker(id.Key()); w != nil {
		w.stored = true
	} else if c.queue != nil {
		c.queue.Handed(id.Seq)
	}
}

// Stopped reports whether all workers of the job on this pilot have exited.
func (c *Pilot) Stopped() bool {
	return !slices.ContainsFunc(c.workers, func(w *worker) bool { return w.state < wire.WorkerExited })
}

// HandedOver reports whether the hub has stored all results that the launcher has not collected.
func (c *Pilot) HandedOver() bool {
	pending := func(w *worker) bool { return c.hasResults(w) && !w.stored }
	return !slices.ContainsFunc(c.workers, pending) && (c.queue == nil || c.queue.Safe())
}

// hasResults reports whether w has ended, and the launcher would collect its files.
func (c *Pilot) hasResults(w *worker) bool {
	if w.state != wire.WorkerExited {
		return false
	}
	switch r := w.result; r.Exit.Reason {
	case wire.ExitProgram, wire.ExitLimit:
		return true
	case wire.ExitDrained:
		return !r.Root.IsZero()
	case wire.ExitKilled: // the primary has stopped the worker, and wants its output
		return w.started && c.queue == nil && c.evictedAt == 0
	}
	return false
}

// MayRead reports whether a node may fetch the workers' results.
func (c *Pilot) MayRead(with wire.NodeID) bool { return with == c.launcher || with == c.hub }

// AllowReader permits a hub to fetch the workers' results.
func (c *Pilot) AllowReader(hub wire.NodeID) { c.hub = hub }

// NewHolder returns the Pilot in which a hub tracks the results that leaving pilots have transferred to it
// for one job.
func NewHolder(now time.Duration, m *wire.Handover) *Pilot {
	c := NewPilot(now, m.Primary, &wire.Grant{Job: m.Job, Epoch: m.Epoch, Lease: m.Lease})
	c.primarySeenAt -= wire.MaxTime // the hub has not heard from the launcher yet
	return c
}

// Hold records on a hub that a leaving pilot has transferred a bundle to it. It returns the bundle's identity on
// the hub, which numbers the bundles of tasks anew.
func (c *Pilot) Hold(now time.Duration, pilot wire.NodeID, m *wire.Handover, fx *Effects) (wire.BundleID, error) {
	id := m.Bundle.ID(c.job)
	switch {
	case c.closing:
		return id, ErrNotPrimary
	case id.IsWorker():
		return id, c.holdWorker(now, pilot, m.Bundle.Worker, m.Origin, fx)
	case c.queue == nil:
		c.queue = sweep.NewQueue(c.job, uint64(max(now, 1)))
	}
	c.withQueue(fx, func(sx *sweep.Effects) { id.Seq = c.queue.Hold(now, pilot, m.Bundle, sx) })
	return id, nil
}

func (c *Pilot) holdWorker(now time.Duration, pilot wire.NodeID, end *wire.WorkerEnd, origin wire.Origin, fx *Effects) error {
	i, found := c.find(end.Attempt)
	switch {
	case found && c.workers[i].of != pilot:
		return errors.New("another pilot has already handed over the results of this worker")
	case found:
		return nil
	}
	w := &worker{Attempt: end.Attempt, local: end.Attempt, origin: origin, state: wire.WorkerExited, started: true, result: &end.Result, of: pilot}
	c.workers = slices.Insert(c.workers, i, w)
	c.touch(w)
	c.report(now, fx)
	return nil
}
