package checkpoints

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	// maxAhead limits the checkpoints that are retained for a rank that has saved later steps than the
	// slowest rank. Of those later checkpoints, the maxAhead oldest and the maxAhead newest are retained.
	maxAhead = 4
	// firstSaveTimeout is how long the checkpoints of an old step are retained while some ranks have not
	// saved any checkpoint.
	firstSaveTimeout = time.Minute
	// maxTries is how often copying a checkpoint may fail before the other ranks' copies move on to a
	// later step.
	maxTries = 3
)

// A point is one checkpoint of one rank or task.
type point struct {
	name      wire.FileVersion
	order     uint64 // sort key: attempt, then checkpoint number
	step      int64
	site      string // site at which the checkpoint was written
	announced time.Time
	atStop    bool        // the program saved the checkpoint when it was asked to stop
	origin    wire.Peer   // pilot on which the checkpoint was written; zero if that pilot is gone
	hubs      []wire.Peer // hubs that store the checkpoint
	copied    bool        // the launcher has a copy
	copying   func()      // cancels the transfer to the launcher; nil if none is in progress
	failures  int         // failed transfers to the launcher

	// volatile is set while the launcher's copy is only in the store of this process. The copy is not yet
	// in the output directory and would not survive a crash.
	volatile  bool
	unwritten bool // writing the checkpoint to the output directory has failed
	retained  bool // its pilot was told to leave it on a disk at the site
}

func (p *point) atHub() bool      { return len(p.hubs) > 0 }
func (p *point) atLauncher() bool { return p.copied }
func (p *point) safe() bool       { return p.atHub() || p.atLauncher() }
func (p *point) durable() bool    { return p.atHub() || p.isStored() }
func (p *point) exists() bool     { return p.safe() || !p.origin.ID.IsZero() }

// isStored reports whether the output directory has the checkpoint.
func (p *point) isStored() bool { return p.atLauncher() && !p.volatile }

// hasFailed reports whether the checkpoint could not be copied to the launcher, or written to the output directory.
func (p *point) hasFailed() bool { return p.unwritten || (!p.atLauncher() && p.failures >= maxTries) }

// isUnstored is the negation of isStored.
func (p *point) isUnstored() bool { return !p.isStored() }

// isAt reports whether a hub stores the checkpoint.
func (p *point) isAt(hub wire.NodeID) bool {
	return slices.ContainsFunc(p.hubs, func(h wire.Peer) bool { return h.ID == hub })
}

// addHub records that a hub stores the checkpoint.
func (p *point) addHub(hub wire.Peer) {
	if !p.isAt(hub.ID) {
		p.hubs = append(p.hubs, hub)
	}
}

// removeHub records that a hub no longer stores the checkpoint.
func (p *point) removeHub(hub wire.NodeID) {
	p.hubs = slices.DeleteFunc(p.hubs, func(h wire.Peer) bool { return h.ID == hub })
}

// hubSite returns the site of the first hub that has stored the checkpoint, or "".
func (p *point) hubSite() string {
	if !p.atHub() {
		return ""
	}
	return p.hubs[0].Site
}

// A unit holds the checkpoints of one rank or one task.
type unit struct {
	points []*point // the checkpoints of the rank or task, oldest first
	order  uint64   // sort key of the newest checkpoint that the rank or task ever had
	inGang bool     // the rank is unfinished and numbers its checkpoints with steps; all such ranks (the gang) resume from the same step

	// When a rank restarts, the other ranks must resume from the same step, boundStep, until they have
	// saved two more checkpoints, which shows that they survived the restart. bound is the number of those
	// saves that are still missing.
	bound     int
	boundStep int64

	pilot   wire.NodeID // the pilot that runs the rank or task; zero if there is none, or it is unknown
	stopped time.Time   // when the last known attempt ended; zero if that is unknown

	endedOutOfContact bool // its last pilot has ended out of contact, so it may have had newer checkpoints

	start    start
	slot     slot
	reported record.Checkpoint
}

// start records the checkpoint that was chosen for the newest attempt of a rank or task.
type start struct {
	attempt uint32
	pilot   wire.NodeID // a manager may use the number of an attempt again
	asked   time.Time
	decided bool
	point   *point // the chosen checkpoint; nil means start from the beginning
}

// A catalog tracks the checkpoints of a job and decides which to copy, use and drop.
type catalog struct {
	ranks   int // number of ranks of the program; 0 for a sweep
	units   map[uint32]*unit
	target  int64 // the step whose checkpoints are being copied for all ranks
	done    int   // number of finished ranks
	dropped func(*point)
	added   int // number of checkpoints ever added
}

func (c *catalog) unit(rank uint32) *unit {
	if c.units[rank] == nil {
		c.units[rank] = new(unit)
	}
	return c.units[rank]
}

func (c *catalog) add(rank uint32, p *point) {
	u := c.unit(rank)
	u.points = append(u.points, p)
	u.order = max(u.order, p.order)
	// Sort, because a hub may report an older checkpoint late.
	slices.SortStableFunc(u.points, func(a, b *point) int { return cmp.Compare(a.order, b.order) })
	c.added++
	u.inGang = u.inGang || (c.ranks > 1 && p.step != wire.NoStep)
	if !p.atStop {
		u.bound = max(u.bound-1, 0)
	}
}

func (c *catalog) drop(u *unit, unwanted func(*point) bool) {
	u.points = slices.DeleteFunc(u.points, func(p *point) bool {
		if !unwanted(p) {
			return false
		}
		c.dropped(p)
		return true
	})
}

// stop records that no pilot runs the rank or task.
func (u *unit) stop(now time.Time) {
	u.pilot = wire.NodeID{}
	u.stopped = now
}

func (u *unit) isRunning() bool { return !u.pilot.IsZero() }

func (u *unit) newest(ok func(*point) bool) *point {
	for _, p := range slices.Backward(u.points) {
		if ok(p) {
			return p
		}
	}
	return nil
}

func (u *unit) ofStep(step int64, ok func(*point) bool) *point {
	return u.newest(func(p *point) bool { return step != wire.NoStep && p.step == step && ok(p) })
}

// common returns the newest step for which every rank that reports steps has a checkpoint that satisfies
// ok.
func (c *catalog) common(ok func(*point) bool) int64 {
	gang := 0
	have := make(map[int64]int)
	for _, u := range c.units {
		if !u.inGang {
			continue
		}
		gang++
		for _, p := range u.points {
			if u.ofStep(p.step, ok) == p {
				have[p.step]++
			}
		}
	}

	best := int64(wire.NoStep)
	for step, n := range have {
		if n == gang {
			best = max(best, step)
		}
	}
	return best
}

// best returns a function that picks the checkpoint that a rank or task would start from, among those that
// satisfy ok. That function returns nil if there is none.
func (c *catalog) best(ok func(*point) bool) func(*unit) *point {
	step := c.common(ok)
	return func(u *unit) *point {
		if u.inGang {
			return u.ofStep(step, ok)
		}
		return u.newest(ok)
	}
}

// decide chooses the checkpoint that a rank or task starts from. It drops the later checkpoints of that
// rank or task, because the new attempt will write them again.
func (c *catalog) decide(u *unit) *point {
	var p *point
	if u.bound > 0 {
		p = u.ofStep(u.boundStep, (*point).safe)
	}
	if p == nil && (u.bound == 0 || u.boundStep != wire.NoStep) {
		p = c.best((*point).safe)(u)
		step := int64(wire.NoStep)
		if p != nil {
			step = p.step
		}
		for _, other := range c.units {
			if u.inGang && other.inGang {
				other.bound = 2
				other.boundStep = step
			}
		}
	}

	u.bound = 0
	u.start.decided = true
	u.start.point = p
	c.drop(u, func(q *point) bool { return p == nil || q.order > p.order })

	// Keep old checkpoints sorted before the new attempt's, because a launcher that takes over restarts
	// the attempt numbers.
	if first := orderOf(u.start.attempt, 0); u.start.attempt > 0 {
		u.order = min(u.order, first)
		for _, q := range u.points {
			q.order = min(q.order, first)
		}
	}
	return p
}

// next returns a function that picks the next checkpoint of a rank or task to copy to the launcher, or nil.
func (c *catalog) next() func(*unit) *point {
	lacks := func(p *point) bool { return p != nil && !p.atLauncher() }
	target := func(u *unit) *point {
		if p := u.ofStep(c.target, (*point).exists); u.inGang && lacks(p) && p.failures < maxTries {
			return p
		}
		return nil
	}

	reached := true
	for _, u := range c.units {
		reached = reached && target(u) == nil
	}
	if reached {
		c.target = c.common((*point).exists)
	}

	return func(u *unit) *point {
		if p := cmp.Or(target(u), u.newest((*point).exists)); lacks(p) {
			return p
		}
		return nil
	}
}

// pending returns a function that reports whether the output directory lacks a checkpoint, and waiting may change that.
// No waiting helps a rank whose step another rank of its gang cannot supply. See TestNoWaitForIncompleteStep.
func (c *catalog) pending() func(*point) bool {
	next := c.next()
	toWrite := c.best((*point).atLauncher)
	isWanted := func(p *point) bool { return p != nil && p.isUnstored() && !p.hasFailed() }

	hasWork := false
	for _, u := range c.units {
		hasWork = hasWork || isWanted(next(u)) || isWanted(toWrite(u))
	}
	return func(p *point) bool { return hasWork && isWanted(p) }
}

// prune drops the checkpoints that no attempt will start from.
func (c *catalog) prune(now time.Time) {
	gang := 0
	slowest := int64(math.MaxInt64)
	for _, u := range c.units {
		c.drop(u, func(p *point) bool { return !p.exists() })
		if u.inGang {
			gang++
			slowest = min(slowest, cmp.Or(u.newest((*point).exists), &point{step: wire.NoStep}).step)
		}
	}

	known := c.best((*point).exists)
	safe := c.best((*point).safe)
	atLauncher := c.best((*point).atLauncher)
	durable := c.best((*point).durable)
	for _, u := range c.units {
		keep := []*point{known(u), safe(u), atLauncher(u), durable(u), u.newest((*point).exists)}
		if u.inGang {
			ahead := slices.DeleteFunc(slices.Clone(u.points), func(p *point) bool {
				behindSlowest := p.step <= slowest
				return behindSlowest && (gang+c.done >= c.ranks || now.Sub(p.announced) > firstSaveTimeout)
			})
			n := min(len(ahead), maxAhead)
			keep = slices.Concat(keep, ahead[:n], ahead[len(ahead)-n:])
			keep = append(keep, u.ofStep(c.target, (*point).exists))
		}

		if u.bound > 0 {
			keep = append(keep, u.ofStep(u.boundStep, (*point).safe))
		}
		c.drop(u, func(p *point) bool { return p.copying == nil && !slices.Contains(keep, p) })
	}
}
