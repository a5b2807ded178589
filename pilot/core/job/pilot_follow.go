package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// noRank is the rank of workers that the job's current primary does not know.
const noRank = wire.MaxRanks

// Obeys reports whether the pilot currently accepts orders from the given node.
func (c *Pilot) Obeys(to wire.NodeID) bool {
	return to == c.Leadership.primary && !c.Workers.closing && !c.Tasks.joining()
}

// SetManager records that a new Pilot got its first workers from the manager l.
func (c *Pilot) SetManager(l Leader, fx *Effects) {
	c.Leadership.leader, c.Leadership.launcher, c.Leadership.lastContact = l, l.By, l.Until-c.Leadership.lease
	if c.Tasks.queue != nil {
		c.Tasks.queue.UnderManager()
	}
	fx.PrimaryChanges = append(fx.PrimaryChanges, PrimaryChange{c.job, c.Leadership.launcher, l.Source})
}

// Follow handles the advert of a leader l, and switches to l if that takes precedence.
func (c *Pilot) Follow(now time.Duration, l Leader, ad *wire.Advert, fx *Effects) {
	if c.Workers.closing || !c.Leadership.follow(now, l, ad, fx) {
		return
	}

	c.Reports.inFlight, c.Leadership.renewed, c.Reports.backoff = 0, now, repeatBackoff.First
	if c.Tasks.queue != nil {
		c.offerWorkers(now, fx)
	} else {
		c.reportAgain(now, fx)
	}
}

// reportAgain reports all workers of a gang to its new primary. They keep their ranks.
func (c *Pilot) reportAgain(now time.Duration, fx *Effects) {
	if c.program.Network != "" {
		fx.RosterWatches = append(fx.RosterWatches, RosterWatch{c.job, c.Leadership.primary})
	}
	for _, w := range c.Workers.all {
		w.kept = false
		if !w.discard {
			c.Workers.touch(w)
		}
	}
	c.Reports.report(now, fx)
}

// offerWorkers offers the running workers of a sweep to its new primary, which gives them new ranks.
func (c *Pilot) offerWorkers(now time.Duration, fx *Effects) {
	c.offered = nil
	c.Tasks.queue.Follow(now, c.Leadership.Managed())
	for _, w := range slices.Clone(c.Workers.all) {
		w.Rank = noRank
		if w.running() {
			c.offered = append(c.offered, w)
		} else {
			c.Workers.end(now, w, true, wire.ExitKilled, w.grace, wire.Reason{}, fx)
		}
	}
	c.rejoin(now, fx)
}

func (c *Pilot) rejoin(now time.Duration, fx *Effects) {
	m := c.Tasks.queue.Rejoin()
	m.Claim, m.Workers = c.first, uint32(len(c.offered))
	m.Lifetime = c.span.At(now)
	c.Reports.due = now + c.Reports.backoff
	fx.send(c.Leadership.primary, m)
}

// Rejoined handles the answer of the sweep's new primary to a Rejoin message. The workers continue with the ranks
// that the answer assigns.
func (c *Pilot) Rejoined(now time.Duration, m *wire.Rejoined, fx *Effects) {
	awaited := false
	c.Tasks.withQueue(fx, func(sx *sweep.Effects) { awaited = c.Tasks.queue.Rejoined(now, m, sx) })
	if !awaited {
		return
	}

	for i, w := range c.offered {
		switch here := slices.Contains(c.Workers.all, w); {
		case i < len(m.Workers) && here:
			w.Attempt = m.Workers[i]
			c.Workers.touch(w)
		case i < len(m.Workers):
			fx.send(c.Leadership.primary, c.Workers.gone(m.Workers[i]))
		case here:
			c.Workers.end(now, w, true, wire.ExitKilled, c.grace(), wire.Reason{Code: wire.ReasonEnoughWorkers}, fx)
		}
	}

	c.offered = nil
	slices.SortStableFunc(c.Workers.all, func(a, b *worker) int { return a.Compare(b.Attempt) })
	c.Reports.report(now, fx)
}

// ReleaseIfIdle releases a pilot in a batch job when a manager has no more work for it. The pilot transfers its
// results to the hub and then drops the job. Otherwise it would occupy its host until the launcher returns.
func (c *Pilot) ReleaseIfIdle(now time.Duration, hub wire.NodeID, fx *Effects) {
	switch {
	case c.Workers.closing || !c.Leadership.Managed():
	case c.Tasks.queue == nil:
		c.releaseWorkers(now, hub, fx)
	case len(c.Workers.all) > 0 || !c.Tasks.queue.Idle():
	case c.Tasks.queue.Safe():
		c.Close(now, wire.ExitDrained, fx)
	case !c.Handovers.handed && !hub.IsZero():
		c.Handovers.startTasks(hub, fx)
	}
}

// How long a pilot keeps a gang for which it has nothing more to do.
const (
	restartTime    = 2 * time.Second // a manager may grant it new workers at once, which need the job's files
	releaseTimeout = time.Minute     // the manager does not know yet that the hub has the results, and would regard them as lost
)

// releaseWorkers transfers the results of a gang's workers to the hub, once the manager has seen that they ended
// and has not restarted them.
func (c *Pilot) releaseWorkers(now time.Duration, hub wire.NodeID, fx *Effects) {
	for _, w := range c.Workers.all {
		seen := w.changed <= c.Reports.acked
		unhanded := c.Workers.hasResults(w) && !w.handed
		if seen && unhanded && !hub.IsZero() {
			c.Handovers.startWorker(w, hub, fx)
		}
	}

	if !c.Workers.Stopped() || !c.Handovers.AllStored() || c.Reports.Pending() {
		c.releaseAt = 0
		return
	}
	if c.releaseAt == 0 {
		c.releaseAt = now + releaseTimeout
		if !slices.ContainsFunc(c.Workers.all, func(w *worker) bool { return !w.kept }) {
			c.releaseAt = now + restartTime
		}
	}

	if now >= c.releaseAt {
		c.Close(now, wire.ExitDrained, fx)
	}
}
