package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// Dropped reports whether a job is known to have been cancelled.
func (q *Queue) Dropped(id gat.JobID) bool { return q.jobs[id] != nil && q.jobs[id].cancelled }

// Unseen reports whether the queue is still waiting for the first pilot of a job.
func (q *Queue) Unseen(id gat.JobID) bool {
	j := q.jobs[id]
	return j != nil && j.joined == 0 && j.pending() > 0
}

// Knows reports whether the scheduler has confirmed a job as one of this site's.
func (q *Queue) Knows(id gat.JobID) bool { return q.jobs[id] != nil && q.jobs[id].confirmed }

// Pilots returns the number of pilots that a job is to run, or 0 for an unknown job.
func (q *Queue) Pilots(id gat.JobID) int {
	if j := q.jobs[id]; j != nil {
		return j.pilots
	}
	return 0
}

// Cores returns the cores that each pilot of a job has asked for, or 0 if that is unknown.
func (q *Queue) Cores(id gat.JobID) int {
	if j := q.jobs[id]; j != nil && j.workers > 0 {
		return j.cores
	}
	return 0
}

// Wanted returns the number of workers that the site should have room for now. See [Terms].
func (q *Queue) Wanted() int {
	if q.closed != nil || q.full {
		return min(q.Sizes.running(), q.Sizes.target()) // cap the count, because a pilot and its successor may run at the same time
	}
	return q.Sizes.target()
}

// Counts are the numbers of pilots in each state, for display.
type Counts struct {
	Queued   int // pilots waiting in the queue
	Held     int // queued pilots that will not start without intervention
	Starting int // pilots that the scheduler reports as running and that have not connected
	Up       int // connected pilots

	Since  time.Time // start of the longest wait in the queue; zero if none waits
	Start  time.Time // earliest start that the scheduler expects; zero if unknown
	Reason string    // the scheduler's reason for a waiting job, or else why the last submission or job failed
	Err    error     // that failure, if Reason is its message
}

// Counts returns the number of pilots in each state.
func (q *Queue) Counts() (c Counts) {
	held := ""
	for _, j := range q.order {
		c.Up += len(j.up)
		n := j.pending()
		if n == 0 {
			continue
		}
		if waits := j.state == gat.Held || j.state == gat.Queued; waits {
			c.Since = earlier(c.Since, j.since)
			c.Start = earlier(c.Start, j.start)
		}

		switch j.state {
		case gat.Held:
			c.Held += n
			c.Queued += n
			if held == "" {
				held = j.reason
			}
		case gat.Queued:
			c.Queued += n
		default:
			c.Starting += n
		}
		if c.Reason == "" {
			c.Reason = j.reason
		}
	}

	if held != "" {
		c.Reason = held
	}
	if c.Reason == "" && q.lastErr != nil {
		c.Reason = q.lastErr.Error()
		c.Err = q.lastErr
	}
	return c
}

// earlier returns the earlier of two times, ignoring a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// Status returns the status that the scheduler last reported for a job.
func (q *Queue) Status(id gat.JobID) gat.JobStatus {
	j := q.jobs[id]
	if j == nil {
		return gat.JobStatus{ID: id, Exit: -1}
	}
	return gat.JobStatus{ID: id, State: j.state, Exit: j.exit, Reason: j.reason, Exceeded: j.limit, Eviction: j.eviction, Key: j.key}
}

// Unfinished lists the jobs that may still be in the queue, in the order of
// their submission.
func (q *Queue) Unfinished() []gat.JobID {
	return q.ids(func(j *job) bool { return len(j.up) > 0 || !j.state.Final() || j.gone })
}

// Useful lists the unfinished jobs that have a pilot or may still start one.
func (q *Queue) Useful() []gat.JobID {
	return q.ids(func(j *job) bool {
		mayStart := !j.state.Final() || (j.gone && j.pending() > 0)
		return !j.revoked && (len(j.up) > 0 || (!j.cancelled && mayStart))
	})
}

// Idle lists the unfinished jobs that have no connected pilot.
func (q *Queue) Idle() []gat.JobID {
	return q.ids(func(j *job) bool { return len(j.up) == 0 && (!j.state.Final() || j.gone) })
}

// Unwanted lists the idle jobs, except those that may be ending by themselves because their pilots have just left.
func (q *Queue) Unwanted(now time.Time) []gat.JobID {
	return slices.DeleteFunc(q.Idle(), func(id gat.JobID) bool {
		j := q.jobs[id]
		return j.joined == j.pilots && !j.outdated && now.Sub(j.leftAt) < exitGrace
	})
}

// Spent returns the core time (cores multiplied by time) that pilots have used until now.
func (q *Queue) Spent(now time.Time) time.Duration {
	q.account(now)
	return q.Meter.spent
}

// rate returns the number of cores currently in use.
func (q *Queue) rate() (cores int) {
	for _, j := range q.order {
		for _, p := range j.up {
			cores += q.charged(j, p)
		}
		if j.state == gat.Running && !j.failed {
			cores += j.cores * max(0, j.pilots-j.joined)
		}
	}
	return cores
}

// charged returns the cores that a connected pilot is charged for.
func (q *Queue) charged(j *job, p pilot) int {
	switch {
	case q.Sizes.terms.Cores == 0:
		return cmp.Or(j.cores, q.lim.Cores, p.offered)
	case j.workers == 0:
		return p.offered
	}
	return max(j.cores, p.offered) // the scheduler may have granted a whole node
}

// account adds the core time used since the last call. After [Queue.Slept] it leaves the time to [Queue.Count] or
// [Queue.Estimate].
func (q *Queue) account(now time.Time) { q.Meter.advance(now, q.rate()) }

// ids lists the jobs that match which, in order of submission. It omits jobs that the scheduler has not
// confirmed, because the caller must not act on those.
func (q *Queue) ids(which func(*job) bool) (ids []gat.JobID) {
	for _, j := range q.order {
		if j.confirmed && which(j) {
			ids = append(ids, j.id)
		}
	}
	return ids
}
