package job

import (
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// What a worker left waits at its pilot until it is home. A pilot that must leave at a known
// time hands it over to the hub of its site, which outlives it. The hub has a [Pilot] of such
// workers, and stands in the pilot's place for the primary: it reports them, what they left is
// collected from it, and it forgets them when it is told to, or when the job's lease ends.

// Handover asks the shell of a pilot to give a hub what a worker left, for as long as it takes.
type Handover struct {
	Key     wire.Key
	Tasks   bool // it is what tasks of the job left, and will leave: all bundles that are not forgotten
	Hub     wire.NodeID
	Epoch   uint32
	Primary wire.NodeID
	Lease   time.Duration // the job's
	Result  wire.Result
}

// HandOver hands over what workers left that ended a pause ago, or longer: home has had the time
// to collect what does not take long. It returns when to look again; 0 is never.
func (c *Pilot) HandOver(now, pause time.Duration, hub wire.NodeID, fx *Effects) (next time.Duration) {
	for _, w := range c.workers {
		switch {
		case w.state != wire.WorkerExited || w.handed || !collected(w.result):
		case now < w.ended+pause:
			if next == 0 || w.ended+pause < next {
				next = w.ended + pause
			}
		default:
			c.handOver(w, hub, fx)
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
	case c.queue.Waits():
		c.handOverTasks(hub, fx)
	}
	return next
}

func (c *Pilot) handOverTasks(hub wire.NodeID, fx *Effects) {
	c.handed, c.hub = true, hub
	fx.Handovers = append(fx.Handovers, Handover{Key: wire.Key{Job: c.job}, Tasks: true, Hub: hub, Epoch: c.epoch, Primary: c.launcher, Lease: c.lease})
}

func (c *Pilot) handOver(w *worker, hub wire.NodeID, fx *Effects) {
	w.handed, c.hub = true, hub
	fx.Handovers = append(fx.Handovers, Handover{Key: c.key(w), Hub: hub, Epoch: c.epoch, Primary: c.primary, Lease: c.lease, Result: *w.result})
}

// collected reports whether a primary collects what an attempt left.
func collected(r *wire.Result) bool {
	switch r.Exit.Reason {
	case wire.ExitProgram, wire.ExitLimit:
		return true
	case wire.ExitDrained:
		return !r.Root.IsZero()
	}
	return false
}

// MayRead reports whether a node may have what workers left.
func (c *Pilot) MayRead(with wire.NodeID) bool { return with == c.launcher || with == c.hub }

// AllowReader lets a hub have what workers left.
func (c *Pilot) AllowReader(hub wire.NodeID) { c.hub = hub }

// NewHolder returns the Pilot with which a hub keeps what workers of a job left.
func NewHolder(now time.Duration, m *wire.Handover) *Pilot {
	c := NewPilot(now, m.Primary, &wire.Grant{Job: m.Job, Epoch: m.Epoch, Lease: m.Lease})
	c.ledAt -= wire.MaxTime // it has not heard the launcher
	return c
}

// HoldWorker takes a worker that a pilot has handed over.
func (c *Pilot) HoldWorker(now time.Duration, pilot wire.NodeID, m *wire.Handover, fx *Effects) error {
	i, found := c.find(m.Worker)
	switch {
	case c.closing || c.primary != m.Primary:
		return errors.New("the job has ended, or is another node's")
	case found && c.workers[i].of != pilot:
		return errors.New("another pilot has handed it over")
	case found:
		return nil
	}
	w := &worker{Attempt: m.Worker, local: m.Worker, state: wire.WorkerExited, started: true, result: &m.Result, of: pilot}
	c.workers = slices.Insert(c.workers, i, w)
	c.touch(w)
	c.report(now, fx)
	return nil
}

// HoldTasks takes a bundle of a sweep's tasks that a pilot has handed over, and returns the number under
// which it will be forgotten.
func (c *Pilot) HoldTasks(now time.Duration, pilot wire.NodeID, m *wire.Handover, fx *Effects) (seq uint64, err error) {
	if c.closing {
		return 0, errors.New("the job has ended, or is another node's")
	}
	if c.queue == nil {
		c.queue = sweep.NewQueue(c.job, uint64(max(now, 1)))
	}
	c.queueing(fx, func(sx *sweep.Effects) { seq = c.queue.Hold(now, pilot, *m.Bundle, sx) })
	return seq, nil
}
