package grow

import (
	"cmp"
	"math"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Short delays, as fractions of the order's interval.
const (
	pausesPerInterval = 12 // the pause after a submission that the scheduler has accepted
	settlePerInterval = 6  // how long the demand must have been low before waiting pilots are cancelled
)

// retryIntervals is for how many of the order's intervals small pilots go first after ordinary ones were last seen waiting.
const retryIntervals = 10

// A submitter paces the submissions of one size of pilot.
type submitter struct {
	submitAt mono.Instant // the earliest time of the next submission
	maxBatch int          // maximum number of pilots in the next submission; 0 means MaxBatch
}

func (g *Growth) submitterOf(small bool) *submitter {
	if small {
		return &g.small
	}
	return &g.ordinary
}

// submitted records that the scheduler has accepted some of the pilots of a submission.
func (g *Growth) submitted(now mono.Instant, step growStep, accepted int) {
	s := g.submitterOf(step.Small)
	interval := g.Order.Interval
	pause := interval / pausesPerInterval
	if accepted > 0 && g.Order.Sizes.SubmitSmall != "" {
		g.checkAt = now.Add(pause)
	}

	if accepted > 0 && step.Small {
		g.madePlace = false
	}

	switch {
	case accepted == step.Submit:
		g.crowded = g.crowded && !step.Small
		s.maxBatch = min(2*s.maxBatch, MaxBatch)
		s.submitAt = now.Add(pause)
	case accepted == 0 && step.Submit > 1: // an array that exceeds a limit on jobs is refused as a whole
		s.maxBatch = step.Submit / 2
		s.submitAt = now.Add(pause)
	default:
		s.maxBatch = 1
		s.submitAt = now.Add(interval)
		g.crowded = g.crowded || (step.Small && accepted == 0)
	}
}

// each returns the workers for which a new pilot of one size has room.
func (g *Growth) each(small bool) int {
	if small {
		return 1
	}
	return max(1, int(g.Order.Sizes.Each))
}

// workersIn returns the workers of a pilot of unknown size that offers the given cores.
func (g *Growth) workersIn(cores int) int {
	sizes := g.Order.Sizes
	byCores := max(1, cores/max(1, int(sizes.Cores)))
	if sizes.UsesAllCores {
		return byCores
	}
	return min(byCores, g.each(false))
}

// workersOf returns the workers for which the pilot of a job has room. Its cores count once they are known, because the job
// may be older than the order's size. See TestHubCountsPilotsOfEarlierSize.
func (g *Growth) workersOf(j *growJob) int {
	hasMemoryForOne := j.Small && !g.Order.Sizes.UsesAllCores
	if j.cores == 0 || hasMemoryForOne {
		return g.each(j.Small)
	}
	return g.workersIn(j.cores)
}

// running returns the workers of the connected pilots that will stay.
func (g *Growth) running(v View) int {
	workers := v.Pilots - len(v.Joined) // further pilots of jobs with several
	for id := range v.Joined {
		i := slices.IndexFunc(g.jobs, func(j growJob) bool { return j.ID == id })
		switch {
		case i < 0:
			workers += g.workersIn(v.Cores[id])
		case !g.jobs[i].spared:
			workers += g.workersOf(&g.jobs[i])
		}
	}
	return workers
}

// missing returns the workers for which pilots should wait in the queue. A lost pilot is not replaced before the scheduler has
// said why it is gone.
func (g *Growth) missing(v View) int {
	if !v.Work {
		return 0
	}

	missing := g.wanted(v) - g.running(v)
	for i := range g.jobs {
		if j := &g.jobs[i]; j.awaitsReason() && !j.connected {
			missing -= g.workersOf(j)
		}
	}
	return max(0, missing)
}

// openWorkers returns the further workers that the jobs could use. It is unlimited if that is unknown, or if the user has
// chosen the number of pilots.
func openWorkers(v View, o wire.GrowOrder) int {
	if !v.Manages || o.Sizes.Cores == 0 {
		return math.MaxInt
	}
	return v.Open
}

// A demand follows the result of [openWorkers].
type demand struct {
	workers   int
	loweredAt mono.Instant
}

// settled returns the further workers that the jobs could use, if that has not fallen for a while. Otherwise it returns no
// limit, so that a short lull does not cost pilots their place in the queue. Only connected pilots can have met the demand.
func (d *demand) settled(v View, o wire.GrowOrder) int {
	open := openWorkers(v, o)
	if open < d.workers || v.Pilots == 0 {
		d.loweredAt = v.Now
	}
	d.workers = open

	if v.Now.Sub(d.loweredAt) < o.Interval/settlePerInterval {
		return math.MaxInt
	}
	return open
}

// pilotsFor returns the number of pilots of one size that have room for the given workers.
func (g *Growth) pilotsFor(workers int, small bool) int {
	if workers <= 0 {
		return 0
	}
	return (workers-1)/g.each(small) + 1
}

// A tally describes the pilots of one size that have not connected.
type tally struct {
	pending    int      // see [growJob.isPending]
	queued     []string // the jobs that have not started, oldest first
	waits      bool     // the scheduler has listed one as waiting for something other than a limit on jobs
	atJobLimit bool     // it has listed one as waiting for such a limit
}

func (g *Growth) count(small bool) (t tally) {
	for _, j := range g.jobs {
		if j.Small != small || !j.isPending() {
			continue
		}

		t.pending++
		if j.State < wire.GrowRunning {
			t.queued = append(t.queued, j.ID)
		}
		t.waits = t.waits || (j.State == wire.GrowQueued && !j.atJobLimit)
		t.atJobLimit = t.atJobLimit || j.atJobLimit
	}
	return t
}

// newest returns up to n of the queued jobs. They are those that are furthest from starting.
func (t tally) newest(n int) []string { return t.queued[len(t.queued)-max(0, min(n, len(t.queued))):] }

// surplusJobs returns the waiting jobs that the missing workers do not need.
//
// If the waiting ordinary pilots fill the site's limit on submitted jobs, it includes the newer half of them. Otherwise no
// pilot would run although the cluster has free cores. If that has not helped, small pilots are refused for another reason.
// See TestHubMakesPlaceOnlyOnce.
func (g *Growth) surplusJobs(missing int) []string {
	ordinary := g.count(false)
	small := g.count(true)
	surplus := ordinary.pending - g.pilotsFor(missing, false)
	needsPlace := g.crowded && !g.madePlace && small.pending == 0
	if needsPlace {
		surplus = max(surplus, ordinary.pending/2)
	}
	return slices.Concat(ordinary.newest(surplus), small.newest(small.pending-missing))
}

// cancelled records that the hub has cancelled waiting jobs. If those have made place for small pilots, these go first.
func (g *Growth) cancelled() {
	g.smallFirst = g.smallFirst || g.crowded
	g.madePlace = g.madePlace || g.crowded
	g.crowded = false
}

// submission returns the submission for the missing workers, or an empty step. See [wire.GrowSizes] for the rule.
func (g *Growth) submission(now mono.Instant, missing int) growStep {
	hasSmall := g.Order.Sizes.SubmitSmall != ""
	if g.count(false).waits {
		g.ordinaryWaitedAt = now
	}

	hasWaitedLately := now.Sub(g.ordinaryWaitedAt) < retryIntervals*g.Order.Interval
	small := g.smallFirst && hasWaitedLately && hasSmall
	step := g.submissionOfSize(now, missing, small)
	if step.Submit > 0 || !hasSmall {
		return step
	}

	// Small pilots would only take the places of ordinary ones that wait for a limit on jobs.
	first := g.count(small)
	addsOther := first.waits
	if small {
		isRefused := g.crowded && g.count(false).pending == 0
		addsOther = first.waits || first.atJobLimit || isRefused
	}
	if !addsOther {
		return growStep{}
	}
	return g.submissionOfSize(now, missing, !small)
}

func (g *Growth) submissionOfSize(now mono.Instant, missing int, small bool) growStep {
	s := g.submitterOf(small)
	other := g.count(!small)
	starting := (other.pending - len(other.queued)) * g.each(!small)
	n := g.pilotsFor(missing-starting, small) - g.count(small).pending
	if n <= 0 || now < s.submitAt {
		return growStep{}
	}

	n = g.makeRoom(min(n, cmp.Or(s.maxBatch, MaxBatch)))
	return growStep{Submit: n, Small: small && n > 0}
}

// Surplus returns the jobs of the connected pilots that should get no further tasks, and leave. The other pilots have room
// for all the workers that the site may run. Those that have connected last are the least likely to have work.
func (g *Growth) Surplus(v View) (jobs []string) {
	if !v.Manages {
		return nil
	}

	var connected []*growJob
	for i := range g.jobs {
		if g.jobs[i].connected {
			connected = append(connected, &g.jobs[i])
		}
	}
	slices.SortStableFunc(connected, func(a, b *growJob) int { return cmp.Compare(a.joinedAt, b.joinedAt) })

	surplus := g.running(v) - g.wanted(v)
	if g.Order.Sizes.Cores == 0 { // the number of pilots is fixed, so only the launcher spares some
		surplus = 0
	}
	for _, j := range slices.Backward(connected) {
		if workers := g.workersOf(j); !j.spared && workers <= surplus {
			j.spared = true
			surplus -= workers
		}
		if j.spared {
			jobs = append(jobs, j.ID)
		}
	}
	return jobs
}
