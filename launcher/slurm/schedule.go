package slurm

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// The reasons why a job waits or has ended. They are Slurm's reason codes, because some programs that
// parse squeue accept no other values.
const (
	noReason       = "None"
	forResources   = "Resources"
	forDependency  = "Dependency"
	neverSatisfied = "DependencyNeverSatisfied"
	forUser        = "JobHeldUser"
	forBeginTime   = "BeginTime"
	forTaskLimit   = "JobArrayTaskLimit"
	badExit        = "NonZeroExitCode"
	badLaunch      = "JobLaunchFailure"
	timeLimit      = "TimeLimit"
)

// pollInterval is how often the scheduler checks the clock and the pilots while jobs wait.
const pollInterval = 250 * time.Millisecond

// runScheduler submits pending jobs to the session until the queue is closed.
func (q *Queue) runScheduler() {
	var info frontend.Info
	var polledAt time.Time
	var timer <-chan time.Time
	for {
		select {
		case <-q.wake:
		case <-timer:
		case <-q.ctx.Done():
			return
		}
		if time.Since(polledAt) >= pollInterval {
			info, _ = q.Info(q.ctx) // if the session is gone, each job fails with that error
			polledAt = time.Now()
		}
		q.update(func() {
			q.schedule(time.Now(), capacityOf(info))
			timer = nil
			if len(q.pending) > 0 {
				timer = time.After(pollInterval)
			}
		})
	}
}

// schedule starts the pending jobs that are ready and fit, oldest first. The caller must hold q.mu.
func (q *Queue) schedule(now time.Time, free capacity) {
	oldest := make(map[string]int) // by job name: the number of the first batch that has not ended
	note := func(j *queuedJob) {
		if first, ok := oldest[j.Name]; !ok || j.Array < first {
			oldest[j.Name] = j.Array
		}
	}

	for j := range q.active {
		note(j)
		if j.exited {
			continue // do not count the job: its slots are free while its result files are downloaded
		}
		free.use(&j.batch.script)
		if !j.granted {
			free.requests--
		}
	}

	q.pending = slices.DeleteFunc(q.pending, func(j *queuedJob) bool {
		if j.State.Final() {
			return true
		}
		note(j)

		b := j.batch
		reason := forResources
		switch verdict := b.after.check(j, oldest[j.Name] == j.Array); {
		case verdict == never:
			q.end(j, Cancelled, neverSatisfied, 0)
			if b.count.unfinished == 0 {
				q.Printf("job %d was cancelled: its dependency %s can never be satisfied", j.Array, b.after.text)
			}
			return true
		case j.held && q.draining != nil:
			q.warn(j.ID(), "cancelled, because held jobs can no longer be released")
			q.end(j, Cancelled, forUser, 0)
			return true
		case j.held:
			reason = forUser
		case verdict == notYet:
			reason = forDependency
		case b.begin.Sub(now) > settleTime:
			reason = forBeginTime
		case b.begin.After(now):
			return false
		case b.maxActive > 0 && b.active >= b.maxActive:
			reason = forTaskLimit
		case len(q.active) < frontend.MaxJobs && free.admit(&b.script):
			q.start(j)
			return true
		}

		q.setState(j, Pending, reason)
		return false
	})
}

// resources is an amount of slots, GPUs and memory: the total of a session's pilots, or the needs of a job.
type resources struct{ slots, gpus, memory int64 }

func (r resources) within(b resources) bool {
	return r.slots <= b.slots && r.gpus <= max(b.gpus, 0) && r.memory <= max(b.memory, 0)
}

// capacity estimates which jobs the session could start now. The session decides where they run.
type capacity struct {
	all, free resources
	slotCores int64
	requests  int  // number of further jobs to submit without free slots, so that the session requests more pilots
	reserved  bool // an older job waits for slots, so newer jobs must not take the free ones
}

func capacityOf(info frontend.Info) capacity {
	var r capacity
	for _, p := range info.Pilots {
		r.all.slots += int64(p.Offer.Slots)
		r.all.gpus += int64(p.Offer.GPUs)
		r.all.memory += p.Offer.Memory
		r.slotCores = max(r.slotCores, int64(p.Offer.Cores/max(p.Offer.Slots, 1)))
	}
	for _, s := range info.Sites {
		hasQueue := s.Files != "" // the site has a scheduler, where pilots are replaced only while a job is waiting
		if s.State != record.SiteFailed && (hasQueue || s.Up < max(s.Wanted, 1)) {
			r.requests += max(s.Wanted-s.Up, 1)
		}
	}
	r.free = r.all
	r.slotCores = max(r.slotCores, 1)
	return r
}

func (c *capacity) need(s *jobscript.Script) resources {
	hosts := int64(max(s.Hosts, 1))
	a := resources{slots: hosts * ((int64(s.Cores) + c.slotCores - 1) / c.slotCores), gpus: hosts * int64(s.GPUs)}
	if c.all.memory > 0 { // count memory only if the pilots report theirs
		a.memory = hosts * s.Memory
	}
	return a
}

// use subtracts the needs of a job in the session from the free resources. It ignores a job that is larger
// than all pilots together, because that job takes nothing from others.
func (c *capacity) use(s *jobscript.Script) {
	if a := c.need(s); a.within(c.all) {
		c.free = resources{c.free.slots - a.slots, c.free.gpus - a.gpus, c.free.memory - a.memory}
	}
}

// admit reports whether a job should be submitted to the session now. If so, it counts the job's resources
// as used.
func (c *capacity) admit(s *jobscript.Script) bool {
	a := c.need(s)
	switch fits := a.within(c.all); {
	case a.within(c.free) && !c.reserved: // there is room for the job
	case c.requests > 0, !fits && c.requests == 0:
		// Submit the job anyway: the session starts more pilots, or reports why it cannot.
		c.requests--
	default:
		c.reserved = c.reserved || (fits && a.slots > c.free.slots)
		return false
	}
	c.use(s)
	return true
}
