package provision

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A sweep begins with what a job array would ask for: one batch job for each worker. Such pilots fit wherever a task
// does, and each returns its cores after its own last task. Pilots for several workers need a reason: the site limits
// jobs or pilots, or starting a pilot costs much compared to its tasks.

// The thresholds from which the cost of starting calls for pilots with several workers.
const (
	largeStart     = 256 << 20        // bytes that each pilot fetches or installs
	shortTask      = 30 * time.Second // the time limit of a task
	tasksPerWorker = 100              // with so many, the cores that idle at the end cost little
)

// prefersOneWorker reports whether a job is best served by one pilot for each worker, if the site has no limits.
func prefersOneWorker(site *sites.Site, needs sites.Needs) bool {
	if !needs.Elastic || !canSplit(site, needs) || sharesResources(site, needs) {
		return false
	}

	// Without a shell, each job is a submission of its own. Without a hub, each needs a process on the head node.
	jobsAreCostly := site.Kind.NoShell || reachedInside(site)
	hasShortLimit := needs.Walltime > 0 && needs.Walltime <= shortTask
	hasManyTasks := needs.Tasks >= tasksPerWorker*sizing{Needs: needs}.concurrent()
	tasksAreShort := hasShortLimit || hasManyTasks
	return !jobsAreCostly && !tasksAreShort && needs.StartBytes < largeStart
}

// sharesResources reports whether a pilot asks for the same GPUs, memory or disk however few workers it has. One pilot for each
// worker would multiply that request. See TestWorkersShareFixedResources.
func sharesResources(site *sites.Site, needs sites.Needs) bool {
	sharesGPUs := site.GPUs > 0 || needs.PerGPU > 1 || nativeGPUs.MatchString(nativeFlags(site))
	sharesBytes := cmp.Or(site.Memory, nativeMemoryOf(site), site.Disk) > 0
	return sharesGPUs || sharesBytes
}

// canSplit reports whether a job and the site's settings allow one pilot for each worker. MPI is faster on few pilots,
// and a site that gives each job whole nodes would charge for the unused cores.
func canSplit(site *sites.Site, needs sites.Needs) bool {
	getsWholeNodes := site.Exclusive || nativeExclusive.MatchString(nativeFlags(site))
	hasEnoughPilots := needs.Elastic || needs.Workers <= sites.MaxPilots
	jobAllows := hasEnoughPilots && !needs.MPI
	siteAllows := !getsWholeNodes && site.Shape != gat.Multi
	return jobAllows && siteAllows
}

// maySplit is like [canSplit], and also considers the chosen queue.
func (c *queueChoice) maySplit(needs sites.Needs) bool {
	getsWholeNodes := c.chosen.WholeNodes || c.request.Exclusive
	return !getsWholeNodes && canSplit(c.request.Site, needs)
}

// siteRules holds what the launcher knows about the site's treatment of pilots. The zero value means no restrictions.
type siteRules struct {
	maxJobs   int  // the jobs that the user may run at a time; 0 means no limit
	onlyLarge bool // the site refuses pilots for one worker, or grants them cores that they cannot use
	granted   int  // the cores that pilots get although they have asked for fewer; 0 if none has
}

// jobLimitOf returns the number of jobs that the user may run in a queue at a time, or 0 if no limit is known.
func jobLimitOf(q gat.QueueState) int {
	if q.MaxRunning > 0 && q.MaxSubmitted > 0 {
		return min(q.MaxRunning, q.MaxSubmitted)
	}
	return cmp.Or(q.MaxRunning, q.MaxSubmitted)
}

// maxSubmitted returns the number of jobs that the user may have in the chosen queue, or 0 if no limit is known. The
// scheduler describes the limits of the default account, which the site's settings may replace. A parallel job cannot do
// with fewer pilots, so its user must see the scheduler's refusal.
func (c *queueChoice) maxSubmitted(needs sites.Needs) int {
	mayDiffer := c.resources.Account != "" || len(c.resources.Native) > 0
	if mayDiffer || !needs.Elastic {
		return 0
	}
	return c.chosen.MaxSubmitted
}

// workersEach returns the number of workers for which a pilot should ask, given the free parts of the queue's nodes.
func (c *queueChoice) workersEach(needs sites.Needs, rules siteRules, free freeNodes) int {
	largest, _ := c.fit(needs, false, pilotShape{})
	most := max(1, largest.WorkersEach)
	total := min(largest.Count()*most, sizing{Needs: needs}.concurrent())
	jobs := cmp.Or(rules.maxJobs, total)

	if prefersOneWorker(c.request.Site, needs) && !rules.onlyLarge {
		forLimit := divideUp(total, jobs)
		forGrant := rules.granted / max(1, needs.Cores)
		most = min(most, max(forLimit, forGrant))
	}

	// A pilot that fits no node would wait beside free cores, and the scheduler would reserve those for it.
	startNow := func(each int) int { return min(total, each*min(jobs, free.roomFor(needs, each))) }
	best := 0
	for each := 1; each <= most; each++ {
		best = max(best, startNow(each))
	}
	isNearlyFull := 4*best < min(total, jobs)
	if isNearlyFull {
		return most
	}

	each := most
	for 10*startNow(each) < 9*best { // a larger pilot is worth a tenth of the workers
		each--
	}
	return each
}

// freeNodes is [gat.QueueState].Free.
type freeNodes []gat.NodeSize

// roomFor returns how many pilots with the given number of workers fit on the nodes.
func (free freeNodes) roomFor(needs sites.Needs, workers int) (pilots int) {
	cores := workers * max(1, needs.Cores)
	memory := int64(workers) * needs.Memory
	for _, node := range free {
		room := node.Cores / cores
		if memory > 0 && node.Memory > 0 {
			room = int(min(int64(room), node.Memory/memory))
		}
		pilots += room
	}
	return pilots
}
