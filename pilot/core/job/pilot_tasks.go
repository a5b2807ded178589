package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Tasks handles a message in which a sweep's primary assigns or recalls tasks, or acknowledges results.
func (c *Pilot) Tasks(now time.Duration, m *wire.Tasks, fx *Effects) {
	c.withQueue(fx, func(sx *sweep.Effects) { c.queue.Tasks(now, m, sx) })
}

// withQueue calls do, which operates on the task queue, and sends its reports. It does nothing if the
// job is not a sweep.
func (c *Pilot) withQueue(fx *Effects, do func(sx *sweep.Effects)) {
	if c.queue == nil {
		return
	}

	do(&fx.Effects)
	for _, r := range fx.Reports {
		fx.send(c.primary, r)
	}
	fx.Reports = nil
}

// TasksEnded records the executor's next bundle of task results.
func (c *Pilot) TasksEnded(now time.Duration, b wire.Bundle, fx *Effects) {
	c.withQueue(fx, func(sx *sweep.Effects) { c.queue.Ended(now, b, sx) })
	if c.queue != nil && c.handed {
		c.handOverTasks(c.hub, fx)
	}
}

// Recall withdraws the tasks that have not started, because the pilot is leaving. It reports whether the
// job is a sweep whose workers are now idle.
func (c *Pilot) Recall(why wire.Reason, fx *Effects) bool {
	c.withQueue(fx, func(sx *sweep.Effects) { c.queue.Drain(why, sx) })
	return c.queue != nil && c.queue.Idle()
}

// ReturnTasks withdraws the tasks that have not started. Unlike [Pilot.Recall], it does not affect later batches.
func (c *Pilot) ReturnTasks(fx *Effects) {
	c.withQueue(fx, func(sx *sweep.Effects) { c.queue.Recall(sx) })
}
