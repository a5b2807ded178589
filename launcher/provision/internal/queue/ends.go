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

	maxWorkers int         // the workers that remained when a person last cancelled a job; unlimited before that
	unreported []gat.JobID // see [Actions].Revoked

	requeued []JobLoss // see [Ends.rerun]
}

// hasRevoked reports whether a person has cancelled a job.
func (e *Ends) hasRevoked() bool { return e.maxWorkers != unlimited }

// ForgetRevoked lifts the limit that a person's cancellations have set. The work for which those jobs were submitted has ended.
func (e *Ends) ForgetRevoked() { e.maxWorkers = unlimited }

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
	q.Ends.creditLife(lived, why)

	wasToldToEnd := j.cancelled || j.revoked || q.drained
	if wasToldToEnd {
		return
	}

	switch why {
	case Unneeded:
		// The pilot was expected to leave.
	case Restarted:
		hasNewPilot := len(j.up) == j.pilots
		if !hasNewPilot { // expect it, with a new timeout
			j.joined--
			j.since = now
			j.late = false
		}
	case Lost:
		j.lost = append(j.lost, node)
		j.loss = loss{unexplained: j.confirmed, lived: lived} // the scheduler is asked only about confirmed jobs
	case Expired, Deserted:
		if leftTooSoon(lived, why) {
			q.Ends.setback(now, j, fmt.Errorf("the pilot of job %s left after %v", j.id, lived.Round(time.Second)))
		}
	}
}

// leftTooSoon reports whether the end of an [Expired] or [Deserted] pilot is a setback. Without that, pilots that reach
// their wall time as soon as they start would be replaced without a pause. See TestWalltime.
func leftTooSoon(lived time.Duration, why Loss) bool {
	if why == Expired {
		return lived < pace.ProvenLife
	}
	return lived < pace.HealthyLife
}

// creditLife counts a pilot's long life as evidence that the site works.
func (e *Ends) creditLife(lived time.Duration, why Loss) {
	if lived >= pace.ProvenLife {
		e.worked = true
	}

	// If a long life always cleared the setbacks, a program that kills each of its pilots after an hour would be
	// restarted forever. See TestJobThatKillsItsPilotsFails.
	mayBeKilled := e.q.lim.Strict && why == Lost
	if lived >= pace.HealthyLife && !mayBeKilled {
		e.pace.Progress()
	}
}

// Progress records that the site has finished a task.
func (e *Ends) Progress() {
	e.worked = true
	e.pace.Progress()
}

// setback records that a job has ended soon and without progress, for the given cause. Setbacks delay the next
// submission. They end the submissions only at a site that has never worked, so that a series of accidents does not cost
// a run its site. See TestOnlySiteThatNeverWorkedIsGivenUp.
func (e *Ends) setback(now time.Time, j *job, cause error) {
	if e.origin.IsZero() {
		e.origin = now
	}
	e.pace.Setback(mono.At(now.Sub(e.origin)), mono.At(j.submitted.Sub(e.origin)))

	q := e.q
	if e.worked {
		return
	}
	allPilotsHaveEnded := q.connected && q.live() == 0 // if none has ever connected, [Queue.Fail] decides
	if allPilotsHaveEnded && e.pace.Setbacks() > q.lim.Deaths {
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

// unexplained returns the workers of the lost pilots whose replacements wait for the scheduler's reason.
func (e *Ends) unexplained() (workers int) {
	for _, j := range e.q.order {
		if j.loss.unexplained {
			workers += len(j.lost) * max(1, j.workers)
		}
	}
	return workers
}

// updated handles a new status of a job. It detects requeues, and cancellations by a person.
func (e *Ends) updated(j *job, st gat.JobStatus) {
	// A job that has lost its pilot and is waiting has been requeued, even if no poll has seen it run.
	// See TestEvictedPilotsAreReplacedAtOnce.
	isWaiting := st.State < gat.Running && !st.Assumed
	if isWaiting && j.loss.unexplained {
		j.eviction = gat.Requeued
	}

	if st.State != gat.Cancelled {
		return
	}
	if j.cancelled || j.revoked {
		return // it is known who has cancelled the job
	}

	// Kubernetes reports a job that it has forgotten as cancelled, although its pilots have left normally.
	hasServed := j.joined > 0 && len(j.up)+len(j.lost) == 0
	if hasServed {
		return
	}

	// The hub may have cancelled the job while the launcher was away. If that counted as a person's cancellation, the site
	// would never get the pilot back. See TestOwnCancellationsDoNotCount.
	if j.unwatched {
		j.cancelled = true
		j.doubted = true
		return
	}
	e.revoke(j)
}

// rerun handles a new pilot of a job. If the job has lost one, the scheduler has requeued it, perhaps between two polls.
// The next [Actions].Losses reports that. In a job with several pilots, the new one may just be late. See TestRequeue.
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

// explain acts on the scheduler's reasons for lost pilots, and sets d.Revoked and d.Losses.
func (e *Ends) explain(d *Actions, a *alarm) {
	d.Revoked = e.unreported
	e.unreported = nil
	d.Losses = e.requeued
	e.requeued = nil

	for _, j := range e.q.order {
		j.resumeWatch(a)
		if j.loss.unexplained && e.isWaitOver(j, a) {
			e.settleLoss(a.now, j)
		}
		e.reportLoss(d, j)
		e.outdateRequeued(j)
	}
}

// resumeWatch carries out [Ends.Watch] for a job whose time has come. A job that is still unfinished then has not been
// cancelled by the hub, so a later cancellation is a person's. See TestCancellationCountsAfterTakeover.
func (j *job) resumeWatch(a *alarm) {
	isPlanned := j.unwatched && !j.watchAt.IsZero()
	if isPlanned && a.due(j.watchAt) {
		j.unwatched = j.state.Final()
		j.watchAt = time.Time{}
	}
}

// hasEndReason reports whether the scheduler has said that the job has ended or was evicted.
func (j *job) hasEndReason() bool { return j.state.Final() || j.eviction != 0 }

// isWaitOver reports whether the queue can stop waiting for the reason why a job has lost its pilot. The wait is limited,
// because the scheduler may never give one. See TestLostPilotIsReplacedWithoutReason.
func (e *Ends) isWaitOver(j *job, a *alarm) bool {
	isGivenUp := j.cancelled || j.outdated
	if j.hasEndReason() || isGivenUp {
		return true
	}
	return a.due(j.leftAt.Add(e.q.lim.Reason))
}

// reportLoss adds a job that has lost pilots to d.Losses, once the scheduler has given its reason. It omits a job that was
// cancelled. See TestReasonOfLostPilot.
func (e *Ends) reportLoss(d *Actions, j *job) {
	if len(j.lost) == 0 || !j.hasEndReason() {
		return
	}

	if !j.cancelled && !j.revoked {
		d.Losses = append(d.Losses, JobLoss{e.q.Status(j.id), j.lost})
	}
	j.lost = nil
}

// outdateRequeued gives up a requeued job in favour of a new one. That starts sooner, because schedulers delay the jobs
// that they have requeued. The old job stays until the scheduler has accepted the new one. Otherwise a refused submission
// would leave the site with neither. See TestEvictedPilotsAreReplacedAtOnce.
func (e *Ends) outdateRequeued(j *job) {
	if j.outdated || j.eviction != gat.Requeued {
		return
	}

	hasLostAllPilots := j.joined > 0 && len(j.up) == 0
	if hasLostAllPilots {
		isSuccessor := func(o *job) bool { return o.confirmed && o.submitted.After(j.leftAt) }
		j.outdated = slices.ContainsFunc(e.q.order, isSuccessor)
	}
}

// settleLoss ends the wait for the reason why a job has lost its pilot, and decides whether the loss is a setback.
func (e *Ends) settleLoss(now time.Time, j *job) {
	j.loss.unexplained = false

	// A cancellation or an eviction says nothing about the next pilot. See TestEvictedPilotsAreReplacedAtOnce.
	hasOutsideCause := j.cancelled || j.revoked || j.eviction != 0
	if hasOutsideCause {
		return
	}

	// A death after a long life counts only if the program may have caused it; see [Ends.creditLife]. The job of a silent
	// pilot is outdated, and has more likely lost its node.
	mayBeKilled := e.q.lim.Strict && !j.outdated
	if j.loss.lived >= pace.HealthyLife && !mayBeKilled {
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
		j := e.q.jobs[id]
		if j == nil {
			continue
		}

		if j.doubted { // it was only assumed that the hub had cancelled the job
			j.cancelled = false
		}
		e.revoke(j)
	}
}

// revoke records that a person has cancelled a job, and lowers the site's limits so that the job is not replaced. It
// gives up the site if no other job remains. See TestCancelledJobIsNotReplaced.
func (e *Ends) revoke(j *job) {
	q := e.q
	if j.cancelled || j.revoked {
		return
	}

	j.revoked = true
	j.loss.unexplained = false
	e.unreported = append(e.unreported, j.id)

	// The site may have fewer jobs than its target, because of a limit on jobs. If only the target were lowered, the
	// next submission would take the cancelled job's place. See TestCancellationFreesNoPlace.
	remaining := q.Sizes.running() + q.Sizes.expected() + e.unexplained()
	lowered := min(q.Sizes.target()-q.Sizes.workersOfJob(j), remaining)

	// The waiting jobs may have room for more than the missing workers, so their sum could dismiss pilots that nobody has
	// cancelled. See TestCancellingWaitingJobsKeepsRunningPilots.
	staying := min(q.Sizes.running(), q.Sizes.target())
	e.maxWorkers = max(lowered, staying)

	remains := func(j *job) bool {
		hasPilot := len(j.up) > 0 || j.pending() > 0 || j.loss.unexplained
		return hasPilot && !j.revoked
	}
	if q.Sizes.target() == 0 || !slices.ContainsFunc(q.order, remains) {
		q.close(ErrRevoked)
	}
}

// Unwatch records that the site's hub may be cancelling jobs without the launcher. A cancellation of an existing job then
// counts as a person's only if the caller passes the job to [Ends.Revoke].
func (e *Ends) Unwatch() {
	for _, j := range e.q.order {
		j.unwatched = true
		j.mayHaveStarted = true
		j.watchAt = time.Time{}
	}
}

// Watch undoes [Ends.Unwatch] for the jobs with connected pilots, and for all unfinished ones if all is set. The other jobs
// follow if the next polls find them unfinished. The caller must have dropped the jobs that the hub has cancelled.
func (e *Ends) Watch(now time.Time, all bool) {
	for _, j := range e.q.order {
		isKnownAlive := len(j.up) > 0 || (all && !j.state.Final())
		switch {
		case isKnownAlive:
			j.unwatched = false
		case j.unwatched && j.watchAt.IsZero():
			j.watchAt = now.Add(e.q.lim.Reason)
		}
	}
}
