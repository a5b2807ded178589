package grow

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// maxSmallDelay is the longest delay between submissions of small pilots that the scheduler refuses, in intervals.
const maxSmallDelay = 16

// smallState is the pace at which a hub adds small pilots; see [wire.GrowSmall].
type smallState struct {
	submitAt mono.Instant  // the earliest time of the next submission
	delay    time.Duration // the delay after the last submission, if that was refused

	yielded     int // number of ordinary pilots that have given up their place in the queue
	maxOrdinary int // limit on the ordinary pilots while none is running; 0 means none
}

// submittedSmall records that the scheduler has accepted n small pilots.
func (g *Growth) submittedSmall(now mono.Instant, n int) {
	s := &g.small
	interval := g.Order.Interval
	switch {
	case n > 0:
		s.delay = 0
	case s.delay > 0 && g.mayYield():
		s.yielded++
		s.maxOrdinary = g.count(false).pending - 1
	default:
		s.delay = min(max(2*s.delay, interval), maxSmallDelay*interval)
	}
	s.submitAt = now.Add(max(s.delay, interval))
}

// mayYield reports whether the newest ordinary pilot should give its place to a small one, because the site may limit the
// submitted jobs. The oldest always keeps its own. Each small pilot must start before another gets a place.
func (g *Growth) mayYield() bool {
	ordinary := g.count(false)
	small := g.count(true)
	allHaveStarted := small.pending == 0 && g.small.yielded <= small.connected
	return allHaveStarted && ordinary.connected == 0 && ordinary.pending > 1
}

// smallSuffices reports whether only small pilots run, and no ordinary one waits. A small pilot that ends is then replaced
// by another, and not by ordinary ones that would be cancelled again.
func (g *Growth) smallSuffices(v View, ordinary, small tally) bool {
	runAlone := small.connected > 0 && small.connected == v.Pilots
	return runAlone && ordinary.pending == 0 && g.Order.Small.Submit != ""
}

// batch returns the maximum number of pilots in the next submission.
func (s *smallState) batch() int {
	if s.delay > 0 {
		return 1
	}
	return MaxBatch
}

// workersOf returns the number of workers for which a connected pilot has room.
func (g *Growth) workersOf(v View, job string) int {
	return max(1, v.Cores[job]/max(1, int(g.Order.Small.Cores)))
}

// room returns how many more workers the site's pilots may run. It is negative if they have room for too many.
func (g *Growth) room(v View) int {
	room := int(g.Order.Small.Workers)
	each := max(1, room/max(1, int(g.Order.Pilots))) // the workers of an ordinary pilot
	room -= each*g.count(false).revoked + g.count(true).revoked

	for id := range v.Joined {
		if !slices.ContainsFunc(g.jobs, func(j growJob) bool { return j.ID == id && j.spared }) {
			room -= g.workersOf(v, id)
		}
	}
	return room
}

// allowedSmall returns how many small pilots may wait in the queue.
func (g *Growth) allowedSmall(v View, small tally) int {
	switch {
	case !v.Work:
		return 0
	case !v.Manages: // the demand is unknown
		return small.pending
	case v.Open == 0:
		return 0
	}
	return max(0, min(max(int(g.Order.Small.First), small.connected), g.room(v)))
}

// smallIsDue reports whether the cluster starts no ordinary pilots, so that the hub should add small ones now.
func (g *Growth) smallIsDue(v View, small tally) bool {
	if g.Order.Small.Submit == "" || v.Now < g.small.submitAt {
		return false
	}

	runAlone := small.connected > 0 && small.connected == v.Pilots
	keepsWaiting := func(j growJob) bool { return !j.Small && j.isPending() && j.waitsLong }
	return runAlone || g.refused || slices.ContainsFunc(g.jobs, keepsWaiting)
}

// Surplus returns the jobs of the connected small pilots that should get no further tasks, and leave. The other pilots
// have room for all the workers that the site may run.
func (g *Growth) Surplus(v View) (jobs []string) {
	if !v.Manages {
		return nil
	}

	room := g.room(v)
	for i := len(g.jobs) - 1; i >= 0; i-- {
		j := &g.jobs[i]
		if !j.Small || !v.Joined[j.ID] {
			continue
		}

		if workers := g.workersOf(v, j.ID); !j.spared && room+workers <= 0 {
			j.spared = true
			room += workers
		}
		if j.spared {
			jobs = append(jobs, j.ID)
		}
	}
	return jobs
}
