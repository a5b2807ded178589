package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Stop handles a Stop message from the job's primary.
func (c *Pilot) Stop(now time.Duration, m *wire.Stop, fx *Effects) {
	for _, a := range m.Workers {
		i, ok := c.Workers.find(a)
		if !ok {
			fx.send(c.Leadership.primary, c.Workers.gone(a))
			continue
		}
		w := c.Workers.all[i]
		if !m.Keep && c.Workers.protects(w) {
			w.kept, c.releaseAt = true, 0
			fx.send(c.Leadership.primary, c.Workers.gone(a))
			continue
		}
		if w.state == wire.WorkerExited && m.Keep && w.changed <= c.Reports.acked {
			c.Workers.touch(w) // report the exit again: the primary acknowledged it, but still asks to stop the worker
		}
		grace := c.grace()
		if m.Now {
			grace = 0
		}
		c.Workers.end(now, w, !m.Keep, wire.ExitKilled, grace, m.Reason, fx)
	}

	c.Reports.report(now, fx)
}

// Fence kills the workers because their membership events contradict the primary's. The pilot drops the job, unless a
// manager would thereby have results discarded.
func (c *Pilot) Fence(now time.Duration, fx *Effects) {
	if slices.ContainsFunc(c.Workers.all, c.Workers.protects) {
		c.Evict(now, wire.Reason{Code: wire.ReasonHistoryDiverged}, fx)
	} else {
		c.Close(now, wire.ExitKilled, fx)
	}
}

// Limit kills the newest workers until at most n run, because the site has more than its mandate allows.
func (c *Pilot) Limit(now time.Duration, n int, fx *Effects) {
	running := slices.DeleteFunc(slices.Clone(c.Workers.all), func(w *worker) bool { return !w.running() })
	slices.SortStableFunc(running, func(a, b *worker) int { return cmp.Compare(a.origin.Claim, b.origin.Claim) })
	for _, w := range running[min(n, len(running)):] {
		c.Workers.end(now, w, false, wire.ExitKilled, 0, wire.Reason{Code: wire.ReasonEnoughWorkers}, fx)
	}
	c.Reports.report(now, fx)
}

// Close kills all workers immediately. It is called when the job has ended, its lease has expired, or the
// pilot leaves.
func (c *Pilot) Close(now time.Duration, why wire.ExitReason, fx *Effects) {
	if c.Workers.closing {
		return
	}
	c.Workers.closing, c.Tasks.queue = true, nil
	if len(c.Workers.all) == 0 {
		c.Workers.drop(fx)
		return
	}
	for _, w := range slices.Clone(c.Workers.all) {
		c.Workers.end(now, w, true, why, 0, why.Why(), fx)
	}
}

// Drain stops the running workers because the pilot is leaving. They have the duration grace to save their
// state; 0 means the program's own grace period.
func (c *Pilot) Drain(now time.Duration, reason wire.Reason, grace time.Duration, fx *Effects) {
	c.Tasks.Recall(reason, fx)
	c.Pause(now, reason, grace, fx)
}

// Pause is like [Pilot.Drain], but the pilot may get workers and tasks again.
func (c *Pilot) Pause(now time.Duration, reason wire.Reason, grace time.Duration, fx *Effects) {
	c.Tasks.Return(fx)
	for _, w := range slices.Clone(c.Workers.all) {
		if w.state < wire.WorkerExited {
			c.Workers.end(now, w, false, wire.ExitDrained, cmp.Or(grace, c.grace()), reason, fx)
		}
	}
	c.Reports.report(now, fx)
}

// Evict kills all workers, and reports that the job cannot run on this pilot. It returns the time since its first
// call.
func (c *Pilot) Evict(now time.Duration, reason wire.Reason, fx *Effects) time.Duration {
	if c.Workers.evictedAt == 0 {
		c.Workers.evictedAt = max(now, 1)
	}
	c.Tasks.Recall(reason, fx)
	for _, w := range slices.Clone(c.Workers.all) {
		if w.state < wire.WorkerExited {
			c.Workers.end(now, w, false, wire.ExitKilled, 0, reason, fx)
		}
	}
	c.Reports.report(now, fx)
	return now - c.Workers.evictedAt
}

func (c *Pilot) grace() time.Duration { return cmp.Or(c.program.KillGrace, defaultKillGrace) }
