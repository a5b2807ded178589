package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A Leader is a node that announces that it is the primary of a job: the launcher, or a manager.
type Leader struct {
	Node  wire.NodeID
	Order uint64        // the Order field of the leader's adverts; increases when the same node takes over again
	Place uint8         // position in the order of succession; 0 for a launcher
	By    wire.NodeID   // the launcher: Node itself, or the launcher that authorized Node
	Until time.Duration // when the mandate for this node's site ends, on this node's clock

	Foreign bool // Node is a manager of another site

	// Source is the node of this node's site that has the job's files and packages while Node manages the job.
	// It is zero if there is none. Packages from another site could be another program.
	Source wire.NodeID
}

// Before reports whether l takes precedence over o when both are active.
func (l Leader) Before(o Leader) bool {
	return cmp.Or(cmp.Compare(l.Place, o.Place), l.Node.Compare(o.Node)) < 0
}

// Latest records the newest advert from a job's launchers. Hubs store adverts and replay them to new neighbours,
// so only a newer advert counts as a heartbeat.
type Latest struct {
	epoch uint32
	seq   uint64
}

// Advance reports whether a launcher's advert is newer than all earlier ones, and records it if so.
func (l *Latest) Advance(ad *wire.Advert) bool {
	if cmp.Or(cmp.Compare(ad.Epoch, l.epoch), cmp.Compare(ad.Seq, l.seq)) <= 0 {
		return false
	}
	*l = Latest{ad.Epoch, ad.Seq}
	return true
}

// PrimaryChange notifies the executor that a job has a different primary.
type PrimaryChange struct {
	Job      wire.JobID
	Launcher wire.NodeID // receives the workers' output
	Source   wire.NodeID // serves the job's packages, and the inputs of tasks; see [Leader]
}

// Managed reports whether the launcher is away.
func (c PrimaryChange) Managed() bool { return c.Source != c.Launcher }

// following is the state that a pilot needs to switch to another primary.
type following struct {
	leader        Leader
	launcher      wire.NodeID
	latest        Latest
	primarySeenAt time.Duration // when the last message from the primary arrived
	changes       uint32        // number of times that the primary has changed
	releaseAt     time.Duration // when the pilot drops a gang for which it has nothing more to do; 0 if it has
	offered       []*worker     // running workers that the unanswered Rejoin message offers to the new primary
}

// noRank is the rank of workers that the job's current primary does not know.
const noRank = wire.MaxRanks

// silentBeats is the number of heartbeat intervals for which a pilot waits for its primary,
// before it switches to a node that is later in the order of succession.
const silentBeats = 2

// Launcher returns the node that receives the job's results.
func (c *Pilot) Launcher() wire.NodeID { return c.launcher }

// Managed reports whether the primary is a manager.
func (c *Pilot) Managed() bool { return c.leader.Place > 0 }

// Obeys reports whether the pilot currently accepts orders from the given node.
func (c *Pilot) Obeys(to wire.NodeID) bool { return to == c.primary && !c.closing && !c.joining() }

// IsSweep reports whether the job is a sweep that is still active on this pilot.
func (c *Pilot) IsSweep() bool { return c.queue != nil }

func (c *Pilot) joining() bool { return c.queue != nil && c.queue.Joining() }

// HasForeignManager reports whether the primary is a manager of another site.
func (c *Pilot) HasForeignManager() bool { return c.leader.Foreign }

// HasChangedPrimary reports whether the pilot has followed more than one primary.
func (c *Pilot) HasChangedPrimary() bool { return c.changes > 0 }

// SetManager records that a new Pilot got its first workers from the manager l.
func (c *Pilot) SetManager(l Leader, fx *Effects) {
	c.leader, c.launcher, c.lastContact = l, l.By, l.Until-c.lease
	if c.queue != nil {
		c.queue.UnderManager()
	}
	fx.PrimaryChanges = append(fx.PrimaryChanges, PrimaryChange{c.job, c.launcher, l.Source})
}

// holders returns the nodes from which the workers of a gang get their files, given the ones that the primary has
// named. The digests in the mandate protect the files, so a manager of any site may serve them.
func (c *Pilot) holders(named []wire.NodeID) []wire.NodeID {
	if !c.Managed() {
		return named
	}
	return slices.Compact([]wire.NodeID{cmp.Or(c.leader.Source, c.primary), c.primary})
}

// Precedes reports whether a node switches from its primary old, which has been silent for the given time, to l.
func (l Leader) Precedes(old Leader, silence, beat time.Duration) bool {
	if l.Node == old.Node {
		return l.Order >= old.Order
	}
	return l.Place == 0 || l.Before(old) || silence >= silentBeats*beat
}

// Follow handles the advert of a leader l, and switches to l if that takes precedence.
func (c *Pilot) Follow(now time.Duration, l Leader, ad *wire.Advert, fx *Effects) {
	if c.closing || l.Place == 0 && !c.latest.Advance(ad) || !l.Precedes(c.leader, now-c.primarySeenAt, ad.Beat) {
		return
	}

	change := l.Node != c.primary || l.Place > 0 && l.Order > c.leader.Order
	newSource := l.Place > 0 && l.Source != c.leader.Source
	c.leader, c.primary = l, l.Node
	c.NoteContact(now)
	if l.Place == 0 {
		c.launcher = l.Node
	} else {
		c.lastContact = max(c.lastContact, l.Until-c.lease)
	}
	if change || newSource {
		fx.PrimaryChanges = append(fx.PrimaryChanges, PrimaryChange{c.job, c.launcher, l.Source})
	}
	if !change {
		return
	}

	c.changes++
	c.inFlight, c.renewed, c.backoff = 0, now, repeatBackoff.First
	if c.queue != nil {
		c.offerWorkers(now, fx)
	} else {
		c.reportAgain(now, fx)
	}
}

// reportAgain reports all workers of a gang to its new primary. They keep their ranks.
func (c *Pilot) reportAgain(now time.Duration, fx *Effects) {
	if c.program.Network != "" {
		fx.RosterWatches = append(fx.RosterWatches, RosterWatch{c.job, c.primary})
	}
	for _, w := range c.workers {
		w.kept = false
		if !w.discard {
			c.touch(w)
		}
	}
	c.report(now, fx)
}

// offerWorkers offers the running workers of a sweep to its new primary, which gives them new ranks.
func (c *Pilot) offerWorkers(now time.Duration, fx *Effects) {
	c.offered = nil
	c.queue.Follow(now, c.Managed())
	for _, w := range slices.Clone(c.workers) {
		w.Rank = noRank
		if w.running() {
			c.offered = append(c.offered, w)
		} else {
			c.end(now, w, true, wire.ExitKilled, w.grace, wire.Reason{}, fx)
		}
	}
	c.rejoin(now, fx)
}

func (c *Pilot) rejoin(now time.Duration, fx *Effects) {
	m := c.queue.Rejoin()
	m.Claim, m.Workers = c.first, uint32(len(c.offered))
	m.Lifetime = c.span.At(now)
	c.due = now + c.backoff
	fx.send(c.primary, m)
}

// Rejoined handles the answer of the sweep's new primary to a Rejoin message. The workers continue with the ranks
// that the answer assigns.
func (c *Pilot) Rejoined(now time.Duration, m *wire.Rejoined, fx *Effects) {
	awaited := false
	c.withQueue(fx, func(sx *sweep.Effects) { awaited = c.queue.Rejoined(now, m, sx) })
	if !awaited {
		return
	}
	for i, w := range c.offered {
		switch here := slices.Contains(c.workers, w); {
		case i < len(m.Workers) && here:
			w.Attempt = m.Workers[i]
			c.touch(w)
		case i < len(m.Workers):
			fx.send(c.primary, c.gone(m.Workers[i]))
		case here:
			c.end(now, w, true, wire.ExitKilled, c.grace(), wire.Reason{Code: wire.ReasonEnoughWorkers}, fx)
		}
	}
	c.offered = nil
	slices.SortStableFunc(c.workers, func(a, b *worker) int { return a.Compare(b.Attempt) })
	c.report(now, fx)
}

// ReleaseIfIdle releases a pilot in a batch job when a manager has no more work for it. The pilot transfers its
// results to the hub and then drops the job. Otherwise it would occupy its host until the launcher returns.
func (c *Pilot) ReleaseIfIdle(now time.Duration, hub wire.NodeID, fx *Effects) {
	switch {
	case c.closing || !c.Managed():
	case c.queue == nil:
		c.releaseWorkers(now, hub, fx)
	case len(c.workers) > 0 || !c.queue.Idle():
	case c.queue.Safe():
		c.Close(now, wire.ExitDrained, fx)
	case !c.handed && !hub.IsZero():
		c.handOverTasks(hub, fx)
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
	for _, w := range c.workers {
		if c.hasResults(w) && !w.handed && w.changed <= c.acked && !hub.IsZero() {
			c.handOverWorker(w, hub, fx)
		}
	}

	if !c.Stopped() || !c.HandedOver() || c.acked < c.seq {
		c.releaseAt = 0
		return
	}
	if c.releaseAt == 0 {
		c.releaseAt = now + releaseTimeout
		if !slices.ContainsFunc(c.workers, func(w *worker) bool { return !w.kept }) {
			c.releaseAt = now + restartTime
		}
	}
	if now >= c.releaseAt {
		c.Close(now, wire.ExitDrained, fx)
	}
}
