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
		i, ok := c.find(a)
		if !ok {
			fx.send(c.primary, c.gone(a))
			continue
		}
		w := c.workers[i]
		if !m.Keep && c.protects(w) {
			w.kept, c.releaseAt = true, 0
			fx.send(c.primary, c.gone(a))
			continue
		}
		if w.state == wire.WorkerExited && m.Keep && w.changed <= c.acked {
			c.touch(w) // report the exit again: the primary acknowledged it, but still asks to stop the worker
		}
		grace := c.grace()
		if m.Now {
			grace = 0
		}
		c.end(now, w, !m.Keep, wire.ExitKilled, grace, m.Reason, fx)
	}
	c.report(now, fx)
}

// protects reports whether the primary may not have the results of w discarded. A manager can discard only failures.
// The hub must also keep saved files, from which a manager starts the next attempt.
func (c *Pilot) protects(w *worker) bool {
	if !c.Managed() || !c.hasResults(w) || c.queue != nil {
		return false
	}
	return w.result.Exit.OK() || w.result.Exit.Reason == wire.ExitDrained
}

// Fence kills the workers because their membership events contradict the primary's. The pilot drops the job, unless a
// manager would thereby have results discarded.
func (c *Pilot) Fence(now time.Duration, fx *Effects) {
	if slices.ContainsFunc(c.workers, c.protects) {
		c.Evict(now, wire.Reason{Code: wire.ReasonHistoryDiverged}, fx)
	} else {
		c.Close(now, wire.ExitKilled, fx)
	}
}

// Limit kills the newest workers until at most n run, because the site has more than its mandate allows.
func (c *Pilot) Limit(now time.Duration, n int, fx *Effects) {
	running := slices.DeleteFunc(slices.Clone(c.workers), func(w *worker) bool { return !w.running() })
	slices.SortStableFunc(running, func(a, b *worker) int { return cmp.Compare(a.origin.Claim, b.origin.Claim) })
	for _, w := range running[min(n, len(running)):] {
		c.end(now, w, false, wire.ExitKilled, 0, wire.Reason{Code: wire.ReasonEnoughWorkers}, fx)
	}
	c.report(now, fx)
}

// Running returns the number of workers that have not ended, and are not being killed.
func (c *Pilot) Running() (n int) {
	for _, w := range c.workers {
		if w.running() {
			n++
		}
	}
	return n
}

func (w *worker) running() bool { return w.state < wire.WorkerExited && w.killed == 0 }

// Close kills all workers immediately. It is called when the job has ended, its lease has expired, or the
// pilot leaves.
func (c *Pilot) Close(now time.Duration, why wire.ExitReason, fx *Effects) {
	if c.closing {
		return
	}
	c.closing, c.queue = true, nil
	if len(c.workers) == 0 {
		c.drop(fx)
		return
	}
	for _, w := range slices.Clone(c.workers) {
		c.end(now, w, true, why, 0, why.Why(), fx)
	}
}

// Drain stops the running workers because the pilot is leaving. They have the duration grace to save their
// state; 0 means the program's own grace period.
func (c *Pilot) Drain(now time.Duration, reason wire.Reason, grace time.Duration, fx *Effects) {
	c.Recall(reason, fx)
	c.Pause(now, reason, grace, fx)
}

// Pause is like [Pilot.Drain], but the pilot may get workers and tasks again.
func (c *Pilot) Pause(now time.Duration, reason wire.Reason, grace time.Duration, fx *Effects) {
	c.ReturnTasks(fx)
	for _, w := range slices.Clone(c.workers) {
		if w.state < wire.WorkerExited {
			c.end(now, w, false, wire.ExitDrained, cmp.Or(grace, c.grace()), reason, fx)
		}
	}
	c.report(now, fx)
}

// Evict kills all workers, and reports that the job cannot run on this pilot. It returns the time since its first
// call.
func (c *Pilot) Evict(now time.Duration, reason wire.Reason, fx *Effects) time.Duration {
	if c.evictedAt == 0 {
		c.evictedAt = max(now, 1)
	}
	c.Recall(reason, fx)
	for _, w := range slices.Clone(c.workers) {
		if w.state < wire.WorkerExited {
			c.end(now, w, false, wire.ExitKilled, 0, reason, fx)
		}
	}
	c.report(now, fx)
	return now - c.evictedAt
}

// end ends a worker in whatever state it is.
func (c *Pilot) end(now time.Duration, w *worker, discard bool, why wire.ExitReason, grace time.Duration, reason wire.Reason, fx *Effects) {
	w.discard = w.discard || discard
	switch {
	case w.state >= wire.WorkerExited:
		if w.discard {
			c.remove(w, fx)
		}
	case !w.started:
		c.exited(w, wire.Result{Exit: wire.Exit{Reason: why, Why: reason}}, fx)
	case w.killed == 0 || grace < w.grace:
		if w.killed == 0 {
			w.killed, w.why = why, reason
		}
		w.grace = grace
		fx.Kills = append(fx.Kills, Kill{c.key(w), grace, cmp.Or(reason, why.Why()), why == wire.ExitDrained && !w.discard})
	}
}

func (c *Pilot) grace() time.Duration { return cmp.Or(c.program.KillGrace, defaultKillGrace) }

// remove drops a worker that has ended, and notifies the job's primary.
func (c *Pilot) remove(w *worker, fx *Effects) {
	if w.started {
		fx.Discards = append(fx.Discards, c.key(w).Bundle())
	}
	c.workers = slices.DeleteFunc(c.workers, func(x *worker) bool { return x == w })
	if !c.closing && w.Rank != noRank {
		fx.send(c.primary, c.gone(w.Attempt))
	}
	c.drop(fx)
}

// drop requests the removal of the job's files once a closing Pilot has no worker left.
func (c *Pilot) drop(fx *Effects) {
	if c.closing && len(c.workers) == 0 {
		fx.DroppedJobs = append(fx.DroppedJobs, c.job)
	}
}
