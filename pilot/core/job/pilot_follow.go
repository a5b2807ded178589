package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A Leader is a node that announces that it manages a sweep: the launcher, or a manager, which stands in
// for the launcher at one site.
type Leader struct {
	Node  wire.NodeID
	Order uint64        // the Order field of the leader's adverts; increases when the same node takes over again
	Place uint8         // position in the order of succession; 0 for a launcher
	By    wire.NodeID   // the launcher: Node itself, or the launcher that authorized Node
	Until time.Duration // when the launcher's permission to manage the sweep ends, on this node's clock
}

// Before reports whether l takes precedence over o when both are active.
func (l Leader) Before(o Leader) bool {
	return cmp.Or(cmp.Compare(l.Place, o.Place), l.Node.Compare(o.Node)) < 0
}

// Latest records the newest advert (job announcement) from a job's launchers. Hubs store adverts and
// replay them to new neighbours, so only a newer advert counts as a heartbeat.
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

// PrimaryChange notifies the executor that a different node now manages a sweep.
type PrimaryChange struct {
	Job      wire.JobID
	Primary  wire.NodeID // the new managing node, which serves the job's files and packages
	Launcher wire.NodeID
}

// following is the state that a pilot needs to switch to another managing node (primary) of a sweep.
type following struct {
	leader        Leader
	launcher      wire.NodeID
	latest        Latest
	primarySeenAt time.Duration // when the last message from the sweep's managing node arrived
	changes       uint32        // number of times that the sweep's managing node has changed
	offered       []*worker     // running workers that the unanswered Rejoin message offers to the new managing node
}

// noRank is the rank of workers that the job's current managing node does not know.
const noRank = wire.MaxRanks

// silentBeats is the number of heartbeat intervals for which a pilot waits for a sweep's managing node,
// before it switches to a node that is later in the order of succession.
const silentBeats = 2

// Launcher returns the node that receives the job's results.
func (c *Pilot) Launcher() wire.NodeID { return c.launcher }

// Managed reports whether the sweep is managed by a node that stands in for the launcher.
func (c *Pilot) Managed() bool { return c.leader.Place > 0 }

// Obeys reports whether the pilot currently accepts orders from the given node.
func (c *Pilot) Obeys(to wire.NodeID) bool { return to == c.primary && !c.closing && !c.joining() }

// IsSweep reports whether the job is a sweep that is still active on this pilot.
func (c *Pilot) IsSweep() bool { return c.queue != nil }

func (c *Pilot) joining() bool { return c.queue != nil && c.queue.Joining() }

// SetManager records that a new Pilot got its first workers from l, a node that stands in for the
// launcher.
func (c *Pilot) SetManager(l Leader, fx *Effects) {
	if c.queue != nil {
		c.leader, c.launcher, c.lastContact = l, l.By, l.Until-c.lease
		c.queue.UnderManager()
		fx.PrimaryChanges = append(fx.PrimaryChanges, PrimaryChange{c.job, c.primary, c.launcher})
	}
}

// Follow handles an announcement that node l manages the sweep. The pilot switches to l if l has
// precedence over the current managing node, or if the current one is silent.
func (c *Pilot) Follow(now time.Duration, l Leader, ad *wire.Advert, fx *Effects) {
	if c.queue == nil || l.Place == 0 && !c.latest.Advance(ad) {
		return
	}
	same := l.Node == c.primary
	if same && l.Order < c.leader.Order || !same && l.Place > 0 && !l.Before(c.leader) && now < c.primarySeenAt+silentBeats*ad.Beat {
		return
	}
	change := !same || l.Place > 0 && l.Order > c.leader.Order
	c.leader, c.primary = l, l.Node
	c.NoteContact(now)
	if l.Place == 0 {
		c.launcher = l.Node
	} else {
		c.lastContact = max(c.lastContact, l.Until-c.lease)
	}
	if !change {
		return
	}
	c.changes++
	c.offered, c.inFlight = nil, 0
	c.queue.Follow(now, c.Managed())
	for _, w := range slices.Clone(c.workers) {
		w.Rank = noRank
		if w.state < wire.WorkerExited && w.killed == 0 {
			c.offered = append(c.offered, w)
		} else {
			c.end(now, w, true, wire.ExitKilled, w.grace, wire.Reason{}, fx)
		}
	}
	fx.PrimaryChanges = append(fx.PrimaryChanges, PrimaryChange{c.job, c.primary, c.launcher})
	c.backoff = repeatBackoff.First
	c.rejoin(now, fx)
}

func (c *Pilot) rejoin(now time.Duration, fx *Effects) {
	m := c.queue.Rejoin()
	m.Claim, m.Workers = c.first, uint32(len(c.offered))
	m.Lifetime = c.span.At(now)
	c.due = now + c.backoff
	fx.send(c.primary, m)
}

// Rejoined handles the answer of the sweep's new managing node to a Rejoin message. The workers continue
// with the ranks that the answer assigns.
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

// ReleaseIfIdle releases a pilot in a batch job when the node that stands in for the launcher has no more
// tasks for it. The pilot transfers its results to the hub and then drops the job. Otherwise it would
// occupy its host until the launcher returns.
func (c *Pilot) ReleaseIfIdle(now time.Duration, hub wire.NodeID, fx *Effects) {
	if c.queue == nil || !c.Managed() || len(c.workers) > 0 || !c.queue.Idle() {
		return
	}
	if c.queue.Safe() {
		c.Close(now, wire.ExitDrained, fx)
	} else if !c.handed && !hub.IsZero() {
		c.handOverTasks(hub, fx)
	}
}
