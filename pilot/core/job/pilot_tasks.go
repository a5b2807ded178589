package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Tasks takes a primary's message about the tasks of a sweep.
func (c *Pilot) Tasks(now time.Duration, m *wire.Tasks, fx *Effects) {
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Tasks(now, m, sx) })
}

// queueing does something with the tasks of a sweep, if the job is one.
func (c *Pilot) queueing(fx *Effects, do func(sx *sweep.Effects)) {
	if c.queue == nil {
		return
	}
	var sx sweep.Effects
	do(&sx)
	for _, r := range sx.Reports {
		fx.send(c.primary, r)
	}
	fx.TaskBatches = append(fx.TaskBatches, sx.TaskBatches...)
	fx.BundleAcks = append(fx.BundleAcks, sx.BundleAcks...)
}

// TasksEnded takes the executor's next bundle.
func (c *Pilot) TasksEnded(now time.Duration, b wire.Bundle, fx *Effects) {
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Ended(now, b, sx) })
}

// Recall takes back the tasks that have not begun, for the pilot leaves. It reports whether that was all
// that the workers had to do.
func (c *Pilot) Recall(fx *Effects) bool {
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Drain(sx) })
	return c.queue != nil && c.queue.Idle()
}
