package queue

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/pace"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ErrRevoked is the error of a queue whose last jobs a person has cancelled.
var ErrRevoked = errors.New("somebody has cancelled the site's jobs, so no more are submitted")

// Ends is the part of a [Queue] that decides what follows the end of a pilot:
//
//   - A pilot that was evicted, or has reached its wall time, is replaced at once.
//   - A job that a person has cancelled is not replaced.
//   - Any other pilot is replaced after a delay, which grows while pilots die soon and without progress.
//
// Only the scheduler can tell these apart, so a lost pilot is not replaced before that has answered.
type Ends struct {
	q      *Queue
	pace   pace.Pace
	origin time.Time // the zero of the pace's clock
	worked bool      // the site has made progress, or has had a pilot for [pace.ProvenLife]

	maxPilots    int         // the ordinary pilots that remained when a person last cancelled one; math.MaxInt before that
	revokedCores int         // the cores of all pilots whose jobs a person has cancelled, including small ones
	unreported   []gat.JobID // see [Actions].Revoked

	requeued []JobLoss // see [Ends.rerun]
}

// A loss is the state of a job that has lost a pilot.
type loss struct {
	unexplained bool          // the queue waits for the scheduler's reason
	lived       time.Duration // how long that pilot was connected
}

// Loss is why a pilot is gone.
type Loss int

// The reasons for the loss of a pilot.
const (
	Lost      Loss = iota // the pilot died, or got a signal
	Expired               // the pilot reached its wall time
	Restarted             // the scheduler is rerunning its job with a new pilot
	Unneeded              // the pilot had no work, and was expected to leave
	Deserted              // the pilot left for any other reason of its own
)

// Down records that a pilot is gone. If the scheduler reruns the pilot's job, the queue waits for that job's new pilot.
func (q *Queue) Down(now time.Time, node wire.NodeID, why Loss) {
	q.account(now)
	i := slices.IndexFunc(q.order, func(j *job) bool { return !j.up[node].since.IsZero() })
	if i < 0 {
		return
	}

	j := q.order[i]
	lived := now.Round(0).Sub(j.up[node].since)
	delete(j.up, node)
	j.leftAt = now
	q.Ends.worked = q.Ends.worked || lived >= pace.ProvenLife
	mayBeKilled := q.lim.Strict && why == Lost
	if lived >= pace.HealthyLife && !mayBeKilled {
		q.Ends.pace.Progress()
	}

	switch {
	case j.cancelled, j.revoked, q.drained, why == Unneeded:
	case why == Restarted && len(j.up) == j.pilots: // the new pilot has connected already
	case why == Restarted:
		j.joined--
		j.since = now
		j.late = false
	case why == Lost:
		j.lost = append(j.lost, node)
		j.loss = loss{unexplained: j.confirmed, lived: lived}
	case why == Expired && lived < pace.ProvenLife, why == Deserted && lived < pace.HealthyLife:
		q.Ends.setback(now, j, fmt.Errorf("the pilot of job %s left after %v", j.id, lived.Round(time.Second)))
	}
}

// Progress records that the site has finished a task.
func (e *Ends) Progress() {
	e.worked = true
	e.pace.Progress()
}

// setback records that a job has ended soon and without progress, for the given cause.
func (e *Ends) setback(now time.Time, j *job, cause error) {
	if e.origin.IsZero() {
		e.origin = now
	}
	e.pace.Setback(mono.At(now.Sub(e.origin)), mono.At(j.submitted.Sub(e.origin)))

	q := e.q
	hasNeverWorked := !e.worked && q.connected && q.live() == 0
	if hasNeverWorked && e.pace.Setbacks() > q.lim.Deaths {
		q.close(fmt.Errorf("%d pilots in a row ended before they had done any work: %w", e.pace.Setbacks(), cause))
	}
}

// resumeAt returns the earliest time of the next submission. It is zero if there is no delay.
func (e *Ends) resumeAt() time.Time {
	if at := e.pace.ResumeAt().Elapsed(); at > 0 {
		return e.origin.Add(at)
	}
	return time.Time{}
}

// unexplained returns the number of lost pilots of one size whose replacements wait for the scheduler's reason.
func (e *Ends) unexplained(small bool) (n int) {
	for _, j := range e.q.order {
		if j.loss.unexplained && j.small == small {
			n += len(j.lost)
		}
	}
	return n
}

// updated handles a new status of a job.
func (e *Ends) updated(j *job, st gat.JobStatus) {
	isWaiting := st.State < gat.Running && !st.Assumed
	if isWaiting && j.loss.unexplained { // the job may have started and been requeued between two polls
		j.eviction = gat.Requeued
	}

	hasServed := j.joined > 0 && len(j.up)+len(j.lost) == 0 // Kubernetes reports a job that it has forgotten as cancelled
	switch {
	case st.State != gat.Cancelled, j.cancelled, j.revoked, hasServed:
	case j.unwatched:
		j.cancelled = true
		j.doubted = true
	default:
		e.revoke(j)
	}
}

// rerun handles a new pilot of a job. If the job has lost one, the scheduler has requeued it, perhaps between two polls.
func (e *Ends) rerun(j *job) {
	if len(j.lost) > 0 && j.pilots == 1 {
		status := e.q.Status(j.id)
		status.Eviction = cmp.Or(j.eviction, gat.Requeued)
		e.requeued = append(e.requeued, JobLoss{status, j.lost})
		j.lost = nil
	}
	j.loss.unexplained = false
	j.eviction = 0
}

// explain acts on the scheduler's reasons for lost pilots. The function due is that of [Queue.Next].
func (e *Ends) explain(now time.Time, d *Actions, due func(time.Time) bool) {
	q := e.q
	d.Revoked = e.unreported
	e.unreported = nil
	d.Losses = e.requeued
	e.requeued = nil

	for _, j := range q.order {
		if j.unwatched && !j.watchAt.IsZero() && due(j.watchAt) {
			j.unwatched = j.state.Final()
			j.watchAt = time.Time{}
		}

		hasEnded := j.state.Final() || j.eviction != 0
		if j.loss.unexplained {
			isMoot := j.cancelled || j.outdated
			if hasEnded || isMoot || due(j.leftAt.Add(q.lim.Reason)) {
				e.judge(now, j)
			}
		}

		if len(j.lost) > 0 && hasEnded {
			if !j.cancelled && !j.revoked {
				d.Losses = append(d.Losses, JobLoss{q.Status(j.id), j.lost})
			}
			j.lost = nil
		}

		// A new job starts sooner, because schedulers delay the jobs that they have requeued.
		wasRequeued := j.eviction == gat.Requeued && j.joined > 0 && len(j.up) == 0
		isSuccessor := func(o *job) bool { return o.confirmed && o.submitted.After(j.leftAt) }
		if wasRequeued && !j.outdated {
			j.outdated = slices.ContainsFunc(q.order, isSuccessor)
		}
	}
}

// judge ends the wait for the reason why a job has lost its pilot.
func (e *Ends) judge(now time.Time, j *job) {
	j.loss.unexplained = false
	isBlameless := j.cancelled || j.revoked || j.eviction != 0
	mayBeKilled := e.q.lim.Strict && !j.outdated // a silent pilot has more likely lost its node
	if isBlameless || (j.loss.lived >= pace.HealthyLife && !mayBeKilled) {
		return
	}

	cause := fmt.Errorf("job %s lost its pilot after %v", j.id, j.loss.lived.Round(time.Second))
	switch {
	case j.reason != "":
		cause = fmt.Errorf("%w: %s", cause, j.reason)
	case j.exit > 0:
		cause = fmt.Errorf("%w, with exit status %d", cause, j.exit)
	}

	e.setback(now, j, cause)
	if mayBeKilled && e.pace.Setbacks() > e.q.lim.Deaths {
		e.q.close(fmt.Errorf("%d pilots in a row have died: %w", e.pace.Setbacks(), cause))
	}
}

// Revoke records that a person has cancelled jobs. It ignores those that the launcher or the hub has cancelled.
func (e *Ends) Revoke(ids []gat.JobID) {
	for _, id := range ids {
		if j := e.q.jobs[id]; j != nil {
			j.cancelled = j.cancelled && !j.doubted
			e.revoke(j)
		}
	}
}

func (e *Ends) revoke(j *job) {
	q := e.q
	if j.cancelled || j.revoked {
		return
	}

	j.revoked = true
	j.loss.unexplained = false
	e.unreported = append(e.unreported, j.id)
	if j.small {
		e.revokedCores += q.Small.terms.Cores
	} else {
		remaining := q.staying() + q.pendingPilots() + e.unexplained(false) + q.submitting
		e.maxPilots = max(0, min(q.target()-j.pilots, remaining))
		e.revokedCores += j.pilots * max(1, q.lim.Cores)
	}

	remains := func(j *job) bool {
		hasPilot := len(j.up) > 0 || j.pending() > 0 || j.loss.unexplained
		return hasPilot && !j.revoked
	}
	if q.target() == 0 || !slices.ContainsFunc(q.order, remains) {
		q.close(ErrRevoked)
	}
}

// Unwatch records that the site's hub may be cancelling jobs without the launcher. A cancellation of an existing job then
// counts as a person's only if the caller passes the job to [Ends.Revoke].
func (e *Ends) Unwatch() {
	for _, j := range e.q.order {
		j.unwatched = true
		j.watchAt = time.Time{}
	}
}

// Watch undoes [Ends.Unwatch] for the jobs with connected pilots, and for all unfinished ones if all is set. The other jobs
// follow if the next polls find them unfinished. The caller must have dropped the jobs that the hub has cancelled.
func (e *Ends) Watch(now time.Time, all bool) {
	for _, j := range e.q.order {
		switch {
		case len(j.up) > 0, all && !j.state.Final():
			j.unwatched = false
		case j.unwatched && j.watchAt.IsZero():
			j.watchAt = now.Add(e.q.lim.Reason)
		}
	}
}
