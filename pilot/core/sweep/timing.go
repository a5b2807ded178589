package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A task that its pilot's wall time cuts off loses all its work. A pilot therefore starts a task only if it has enough
// time left. A fresh pilot may always try, because no pilot of its site will ever have more time.
const (
	recentTasks = 100 // the number of recent durations from which the next is estimated
	percentile  = 95

	maxFullRuns = 2 // a task fails when it has outlasted this many whole pilots, unless another site has more time

	// A pilot is fresh for a tenth of its time, from its first worker on. A pilot that is older than the sweep must
	// not have used more than twice that time before.
	freshShare = 10
)

// A lifetime is the time in which a pilot can run tasks, on the dispatcher's clock.
type lifetime struct {
	start      mono.Instant  // when the pilot got its first worker; 0 until then
	end        mono.Instant  // 0 if no limit is known
	total      time.Duration // the time that the pilot had at its own start
	young      bool          // the pilot has joined the sweep as early as it could
	freshUntil mono.Instant
}

func (l *lifetime) limited() bool { return l.end != 0 }

// set records the time that the pilot has reported. The sweep has had pilots since began.
func (l *lifetime) set(now mono.Instant, reported wire.Lifetime, began mono.Instant) {
	if reported.Total == 0 || l.limited() {
		return
	}
	l.end = max(now.Add(reported.Left), 1)
	l.total = reported.Total
	used := reported.Total - reported.Left
	l.young = used <= 2*l.total/freshShare || (now.Add(-used) >= began && used <= l.total/2)
}

// begin records that the pilot has workers.
func (l *lifetime) begin(now mono.Instant) {
	if l.start != 0 {
		return
	}
	l.start = max(now, 1)
	if l.young {
		l.freshUntil = l.start.Add(l.total / freshShare)
	}
}

// fresh reports whether the pilot has, or would have, only just begun.
func (l *lifetime) fresh(now mono.Instant) bool {
	begun := *l
	begun.begin(now)
	return now < begun.freshUntil
}

// lasts reports whether the pilot can run a task for the duration d.
func (l *lifetime) lasts(now mono.Instant, d time.Duration) bool {
	return !l.limited() || now.Add(d) <= l.end
}

// timing estimates how long tasks take, and counts how often their pilots ended first.
type timing struct {
	limit       time.Duration // see Spec.Walltime
	checkpoints bool
	began       mono.Instant // when the first pilot offered workers

	recent   []time.Duration // durations of the latest successful tasks
	observed time.Duration   // their percentile; 0 if it must be computed again
	overruns map[uint32]overrun
}

// An overrun describes a task that was cut off by the wall time of a pilot.
type overrun struct {
	took     time.Duration // the longest time for which it has run
	fullRuns int           // the attempts that had a whole pilot
	lastBy   *pilot        // the pilot whose end has cut the task off last
	isFresh  bool          // the current attempt has started on a fresh pilot
}

// needs returns the time for which the task should get a pilot.
func (o overrun) needs() time.Duration { return o.took + o.took/4 }

// succeeded records the duration of a successful task.
func (t *timing) succeeded(i uint32, took time.Duration) {
	delete(t.overruns, i)
	t.recent = append(t.recent[max(0, len(t.recent)+1-recentTasks):], took)
	t.observed = 0
}

// needs returns the time that a pilot must have left to start a task.
func (t *timing) needs() time.Duration {
	switch {
	case t.checkpoints:
		return 0
	case t.limit > 0:
		return t.limit
	}
	return t.usual()
}

// usual returns the time within which most tasks end, or 0 if none has.
func (t *timing) usual() time.Duration {
	if t.observed == 0 && len(t.recent) > 0 {
		sorted := slices.Sorted(slices.Values(t.recent))
		t.observed = sorted[len(sorted)*percentile/100]
	}
	return t.observed
}

// lastStart returns the time after which p must not start tasks. The pilot's life must be limited.
func (t *timing) lastStart(p *pilot) mono.Instant {
	needs := t.needs()
	if needs == 0 && !t.checkpoints && p.life.start != 0 {
		needs = p.life.end.Sub(p.life.start) / 2 // if no task has ended by then, the next one would not end either
	}
	return max(p.life.freshUntil, p.life.end.Add(-needs).Add(-p.refillTime()))
}

// expectedEnd returns when p will have finished its last task. The pilot's life must be limited.
func (t *timing) expectedEnd(p *pilot) mono.Instant {
	if t.usual() == 0 {
		return p.life.end
	}
	return min(t.lastStart(p).Add(t.usual()), p.life.end)
}

// isLate reports whether p will end before a task that starts now.
func (t *timing) isLate(now mono.Instant, p *pilot) bool {
	return p.life.limited() && !p.life.fresh(now) && now >= t.lastStart(p)
}

// assigned records that p has got task i.
func (t *timing) assigned(now mono.Instant, p *pilot, i uint32) {
	if o, ok := t.overruns[i]; ok {
		o.isFresh = p.life.fresh(now)
		t.overruns[i] = o
	}
}

// cutOff records that the wall time of p has stopped the attempt e.
func (t *timing) cutOff(now mono.Instant, p *pilot, e *wire.TaskEnd) overrun {
	if e.Saved {
		delete(t.overruns, e.Index)
		return overrun{}
	}

	o := t.overruns[e.Index]
	if o.lastBy == p {
		return o // a pilot repeats its report to a new primary
	}

	o.lastBy = p
	o.took = max(o.took, e.Took)
	if total := cmp.Or(p.life.total, now.Sub(p.life.start)); o.isFresh || e.Took >= total/5*4 {
		o.fullRuns++
	}
	t.overruns[e.Index] = o
	return o
}
