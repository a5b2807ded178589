package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A pilot stops its workers some time before the end of its wall time, so that they can save their state. A task without
// checkpoints has no use for that time. If it has had the whole pilot, no other pilot of the site could finish it either,
// although a plain batch job might. The pilot therefore lets it continue into that time, which is called overtime.
// See TestTaskNeedsWholeWalltime.

const (
	lateSignal  = time.Minute      // how long after the limit a pilot waits for SIGTERM; Slurm checks limits every 30 s
	signalGrace = 30 * time.Second // the usual time from that signal to SIGKILL

	// Bounds of the time in which a pilot reports its stopped tasks and removes its files, if no SIGTERM is expected.
	minLastMoment = 5 * time.Second
	maxLastMoment = 15 * time.Second
)

// overtime is the state of a pilot that takes no more work, but has not begun to stop its workers.
type overtime struct {
	terminates bool         // see [Node.BeginOvertime]
	limit      mono.Instant // the end of the wall time
	stopAt     mono.Instant // when the workers are stopped at the latest
}

// BeginOvertime makes a pilot in a batch job refuse new work, and lets its running work continue. The wall time ends
// after the duration left. Terminates says that the scheduler then sends SIGTERM, and kills the pilot only later. The
// pilot leaves when that work has ended, or when the time is over.
//
// BeginOvertime returns false, and does nothing, if the workers should be stopped now; see [Node.DrainWithin].
func (n *Node) BeginOvertime(now mono.Instant, left time.Duration, terminates bool) bool {
	lv := &n.exit
	if lv.started() {
		return false
	}
	if lv.overtime != nil {
		return true
	}

	o := &overtime{terminates: terminates, limit: now.Add(left)}
	if terminates {
		o.stopAt = o.limit.Add(lateSignal)
	} else {
		span := n.slots.span
		lastMoment := min(max(span.End.Sub(span.Start)/100, minLastMoment), maxLastMoment)
		o.stopAt = o.limit.Add(-lastMoment)
	}
	if !lv.isUseful(now, o) {
		return false
	}

	lv.overtime = o
	lv.refuseWork(wire.Reason{Code: wire.ReasonWalltime})
	n.settle(now)
	return true
}

// isUseful reports whether some job gains from the overtime o, and none needs the time to save its state.
func (lv *leaving) isUseful(now mono.Instant, o *overtime) bool {
	if now >= o.stopAt {
		return false
	}

	gains := false
	for _, c := range lv.jobs.hosting.jobs {
		if c.NeedsEarlyStop() {
			return false
		}
		gains = gains || c.HasEarlyWork()
	}
	return gains
}

// checkOvertime returns the waiting tasks of a pilot in overtime, and starts its departure when that is due.
func (lv *leaving) checkOvertime(now mono.Instant) {
	o := lv.overtime
	if o == nil || lv.started() {
		return
	}
	reason := wire.Reason{Code: wire.ReasonWalltime}

	if lv.isUseful(now, o) {
		for _, c := range lv.jobs.hosting.jobs {
			c.Tasks.Recall(reason, lv.jobs.out.jobEffects())
		}
		lv.jobs.hosting.absorb(now)
		return
	}

	left := max(o.limit.Sub(now), minLastMoment)
	if o.terminates {
		left = max(o.limit.Sub(now), 0) + signalGrace
	}
	lv.drainWithin(now, reason, left)
}
