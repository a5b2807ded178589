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
	// maxAhead is how many of its oldest steps, and of its newest, a rank keeps for slower ranks.
	maxAhead = 4
	// firstSave is how long a step is kept for ranks that have never saved.
	firstSave = time.Minute
	// maxTries is how often a copy may fail before the other ranks go on to a later step.
	maxTries = 3
)

// A place is where a checkpoint is safe.
type place int

const (
	home place = iota
	peer       // of another site, or a depot
	places
)

// A point is one checkpoint.
type point struct {
	name      wire.FileVersion
	encrypted wire.FileVersion // as the peer has it
	order     uint64           // by attempt, then by its count
	step      int64
	site      string // that made it
	heard     time.Time
	atStop    bool              // its program saved it when it was told to stop
	origin    wire.Peer         // zero: it is gone
	copies    [places]wire.Peer // zero: there is none
	copying   [places]func()    // cancels; nil: nothing is being copied
	failures  [places]int

	// volatile is set while the copy at home is only in the store of this process: it is not
	// yet in the output directory, and would not survive a crash.
	volatile  bool
	unwritten bool // writing it to the output directory has failed
}

func (p *point) at(where place) bool { return !p.copies[where].ID.IsZero() }
func (p *point) atHome() bool        { return p.at(home) }
func (p *point) safe() bool          { return p.at(home) || p.at(peer) }
func (p *point) durable() bool       { return p.at(peer) || p.at(home) && !p.volatile }
func (p *point) exists() bool        { return p.safe() || !p.origin.ID.IsZero() }

// A unit is a rank or a task.
type unit struct {
	points []*point // the oldest first
	order  uint64   // of the newest that it ever had
	inGang bool     // it is a rank that names steps, and has not ended

	// A rank that has started anew binds the others to its step, until they have saved twice more:
	// then they have outlived it.
	bound     int
	boundStep int64

	start start
	slots [places]slot
	told  record.Checkpoint
}

// start is what the newest attempt of a unit was told.
type start struct {
	attempt uint32
	asked   time.Time
	decided bool
	point   *point // nil: it begins anew
}

// A book knows the checkpoints of a job.
type book struct {
	ranks   int // of one program; 0 for a sweep
	units   map[uint32]*unit
	targets [places]int64 // the steps that are being copied for all ranks
	done    int           // ranks
	dropped func(*point)
	added   int // points, ever
}

func (b *book) unit(rank uint32) *unit {
	if b.units[rank] == nil {
		b.units[rank] = new(unit)
	}
	return b.units[rank]
}

func (b *book) add(rank uint32, p *point) {
	u := b.unit(rank)
	u.points, u.order = append(u.points, p), max(u.order, p.order)
	slices.SortStableFunc(u.points, func(a, b *point) int { return cmp.Compare(a.order, b.order) }) // deposits are heard of late
	b.added++
	u.inGang = u.inGang || b.ranks > 1 && p.step != wire.NoStep
	if !p.atStop {
		u.bound = max(u.bound-1, 0)
	}
}

func (b *book) drop(u *unit, unwanted func(*point) bool) {
	u.points = slices.DeleteFunc(u.points, func(p *point) bool {
		if !unwanted(p) {
			return false
		}
		b.dropped(p)
		return true
	})
}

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

// common returns the newest step of which all ranks of the gang have a point that is ok.
func (b *book) common(ok func(*point) bool) int64 {
	gang, have := 0, make(map[int64]int)
	for _, u := range b.units {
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

// best returns which of its points that are ok a unit would start with, or nil.
func (b *book) best(ok func(*point) bool) func(*unit) *point {
	step := b.common(ok)
	return func(u *unit) *point {
		if u.inGang {
			return u.ofStep(step, ok)
		}
		return u.newest(ok)
	}
}

// decide chooses what a unit starts with, and drops its later points: it will make them again.
func (b *book) decide(u *unit) *point {
	var p *point
	if u.bound > 0 {
		p = u.ofStep(u.boundStep, (*point).safe)
	}
	if p == nil && (u.bound == 0 || u.boundStep != wire.NoStep) {
		p = b.best((*point).safe)(u)
		step := int64(wire.NoStep)
		if p != nil {
			step = p.step
		}
		for _, other := range b.units {
			if u.inGang && other.inGang {
				other.bound, other.boundStep = 2, step
			}
		}
	}
	u.bound, u.start.decided, u.start.point = 0, true, p
	b.drop(u, func(q *point) bool { return p == nil || q.order > p.order })
	if first := orderOf(u.start.attempt, 0); u.start.attempt > 0 { // a launcher that takes over counts attempts anew
		u.order = min(u.order, first)
		for _, q := range u.points {
			q.order = min(q.order, first)
		}
	}
	return p
}

// next returns which point of a unit is to be copied to a place, or nil. Can says whether there is
// such a place for a point.
func (b *book) next(to place, can func(*point) bool) func(*unit) *point {
	lacks := func(p *point) bool { return p != nil && !p.at(to) && can(p) }
	target := func(u *unit) *point {
		if p := u.ofStep(b.targets[to], (*point).exists); u.inGang && lacks(p) && p.failures[to] < maxTries {
			return p
		}
		return nil
	}
	reached := true
	for _, u := range b.units {
		reached = reached && target(u) == nil
	}
	if reached {
		b.targets[to] = b.common((*point).exists)
	}
	return func(u *unit) *point {
		if p := cmp.Or(target(u), u.newest((*point).exists)); lacks(p) {
			return p
		}
		return nil
	}
}

// prune drops the points that no start will want.
func (b *book) prune(now time.Time) {
	gang, slowest := 0, int64(math.MaxInt64)
	for _, u := range b.units {
		b.drop(u, func(p *point) bool { return !p.exists() })
		if u.inGang {
			gang++
			slowest = min(slowest, cmp.Or(u.newest((*point).exists), &point{step: wire.NoStep}).step)
		}
	}
	known, safe, atHome := b.best((*point).exists), b.best((*point).safe), b.best((*point).atHome)
	durable := b.best((*point).durable)
	for _, u := range b.units {
		keep := []*point{known(u), safe(u), atHome(u), durable(u), u.newest((*point).exists)}
		if u.inGang {
			ahead := slices.DeleteFunc(slices.Clone(u.points), func(p *point) bool {
				return p.step <= slowest && (gang+b.done >= b.ranks || now.Sub(p.heard) > firstSave)
			})
			n := min(len(ahead), maxAhead)
			keep = slices.Concat(keep, ahead[:n], ahead[len(ahead)-n:])
			keep = append(keep, u.ofStep(b.targets[home], (*point).exists), u.ofStep(b.targets[peer], (*point).exists))
		}
		if u.bound > 0 {
			keep = append(keep, u.ofStep(u.boundStep, (*point).safe))
		}
		b.drop(u, func(p *point) bool {
			return p.copying[home] == nil && p.copying[peer] == nil && !slices.Contains(keep, p)
		})
	}
}
