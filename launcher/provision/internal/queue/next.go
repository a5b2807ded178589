package queue

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Actions lists the actions that the caller of [Queue.Next] must perform now.
type Actions struct {
	// Submit is the number of pilots to submit. If it is not 0, the caller must report the result with
	// [Queue.Submitted], [Queue.Refused], or both.
	Submit int
	Small  bool // those pilots are small; the caller also calls [Sizes.MarkSmall], and [Sizes.RefuseSmall] in place of Refused

	// Oversized is the status of a job that the scheduler holds or delays because of its size, or nil. Each job is reported
	// at most once, and only when no submission is in progress or due.
	Oversized *gat.JobStatus

	// Cancel lists the jobs that are no longer wanted.
	Cancel []gat.JobID

	// Late lists running jobs, and Ended lists ended jobs, whose pilots have not connected in time. Each
	// job is reported once. The caller calls [Queue.Fail] if it cannot recover the job.
	Late, Ended []gat.JobID

	// Slow lists running jobs whose pilots have not connected within [Limits.Slow], but are not late yet. Each is
	// reported again at that interval.
	Slow []gat.JobID

	// Losses lists the jobs that have ended or were requeued after losing pilots. Each job is reported once.
	Losses []JobLoss

	// Revoked lists the jobs that a person has cancelled. Each job is reported once.
	Revoked []gat.JobID

	// Drain is set, once, when the connected pilots must leave.
	Drain bool

	// Next is the latest time at which to call [Queue.Next] again if no event occurs first. Zero means no
	// deadline.
	Next time.Time
}

// A JobLoss is the final status of a job, which explains why its pilots were lost.
type JobLoss struct {
	gat.JobStatus
	Pilots []wire.NodeID
}

// An alarm collects the deadlines that one call of [Queue.Next] waits for.
type alarm struct {
	now  time.Time
	next time.Time // the earliest of those deadlines; zero if there is none
}

// set schedules the next call of [Queue.Next] for t at the latest.
func (a *alarm) set(t time.Time) {
	if a.next.IsZero() || t.Before(a.next) {
		a.next = t
	}
}

// due reports whether t has been reached. If not, it sets the alarm for t. Call it after all other terms of a condition,
// so that the queue wakes only for deadlines that matter.
func (a *alarm) due(t time.Time) bool {
	if a.now.Before(t) {
		a.set(t)
		return false
	}
	return true
}

// Next returns the actions to perform now.
func (q *Queue) Next(now time.Time) (d Actions) {
	q.account(now)

	// After a sleep, the hub may have replaced the pilots that have ended. A decision from the old states would submit
	// them again. See TestHubsReplacementIsNotSubmittedAgain.
	if q.stale && q.closed == nil {
		return d
	}

	a := &alarm{now: now}
	q.Ends.explain(&d, a)
	for _, j := range q.order {
		q.checkJoin(&d, a, j)
	}
	q.checkCoreTime(&d, a)

	q.cancelReplaced(&d)
	q.Sizes.spareSurplus()
	q.cancelSurplus(&d, a)
	q.cancel(&d, func(j *job) bool { return j.isUseless() && a.due(j.keepUntil) })

	d.Oversized = q.findOversized()
	if d.Oversized != nil {
		a.set(now) // submit nothing in this call, because the caller may change the request first
	} else {
		q.Sizes.submit(&d, a)
	}

	d.Next = a.next
	return d
}

// checkJoin applies the timeouts of a job that has no connected pilot, and still expects one. There is none while the job
// is queued or suspended. See TestQueuedJobIsNeverLate and TestJoin.
func (q *Queue) checkJoin(d *Actions, a *alarm, j *job) {
	awaitsPilot := j.pending() > 0 && len(j.up) == 0
	if !awaitsPilot || j.late {
		return
	}

	isSuspended := j.reason != "" // in the state Running
	switch {
	case j.state.Final() && j.unobserved:
		// The job may have done its work while no launcher was there. If such jobs counted as failures, the site could
		// be given up after a good night. See TestJobsThatEndDuringSleep.
		j.cancelled = true
	case j.state.Final():
		if a.due(j.since.Add(q.grace(j))) {
			j.late = true
			d.Ended = append(d.Ended, j.id)
		}
	case j.state == gat.Held:
		if a.due(j.since.Add(q.lim.Hold)) {
			q.close(j.holdError(q.lim.Hold))
		}
	case j.state == gat.Running && !isSuspended:
		q.checkRunning(d, a, j)
	}
}

// checkRunning reports a running job without a pilot as slow at intervals, and finally as late. See TestSlowJoin.
func (q *Queue) checkRunning(d *Actions, a *alarm, j *job) {
	if a.due(j.since.Add(q.lim.Join)) {
		j.late = true
		d.Late = append(d.Late, j.id)
		return
	}

	if q.lim.Slow <= 0 {
		return
	}
	if a.due(j.since.Add(q.lim.Slow)) && a.due(j.slow.Add(q.lim.Slow)) {
		j.slow = a.now
		d.Slow = append(d.Slow, j.id)
		a.set(a.now.Add(q.lim.Slow))
	}
}

// cancelReplaced cancels the replaced jobs that still wait. A launcher that has just woken knows only their states from
// before its sleep, and would otherwise cancel running pilots. See TestReplacedJobsThatHaveStartedContinue.
func (q *Queue) cancelReplaced(d *Actions) {
	q.cancel(d, func(j *job) bool { return j.replaced && j.isWaiting() })
	for _, j := range q.order {
		j.replaced = false
	}
}

// cancelSurplus cancels the jobs whose pilots are not needed.
//
// It never cancels a job whose pilot may reconnect. Otherwise a launcher that has taken over, and has no work to give,
// would cancel a working pilot before that has found it. See TestInheritedJobsWaitForTheirPilots.
func (q *Queue) cancelSurplus(d *Actions, a *alarm) {
	switch {
	case q.closed != nil:
		q.cancel(d, func(j *job) bool { return j.pending() > 0 && !j.mayReconnect() })
	case q.full:
		q.cancelIdle(d, a)
	default:
		q.cancelExcess(d, a)
	}
}

// cancelIdle cancels all jobs without a connected pilot, when the application has had all its workers for a while. That
// includes jobs that have lost their pilot, because the scheduler may rerun them.
func (q *Queue) cancelIdle(d *Actions, a *alarm) {
	// Without the delay, a short pause between two jobs of a session would cost the pilots their place in the queue.
	// See TestPilotsOfASession.
	if !a.due(q.fullAt.Add(max(settle, q.lim.Settle))) {
		return
	}

	q.cancel(d, func(j *job) bool {
		isIdle := len(j.up) == 0 && !j.mayReconnect()
		if !isIdle {
			return false
		}
		if j.loss.unexplained {
			return false // a cancellation would replace the scheduler's reason
		}
		return a.due(j.leftAt.Add(exitGrace)) // the job may be ending by itself; see TestExitingJobIsNotCancelled
	})
}

// cancelExcess cancels the waiting pilots of each size that the missing workers do not need.
func (q *Queue) cancelExcess(d *Actions, a *alarm) {
	ordinary := q.excess(a, false)
	small := q.excess(a, true)

	// Without the pause, each pilot of an array that connects would cause a cancellation of its own.
	if max(ordinary, small) <= 0 || !a.due(q.cancelledAt.Add(q.Sizes.terms.Pause/2)) {
		return
	}

	before := len(d.Cancel)
	q.cancelNewest(d, ordinary, false)
	q.cancelNewest(d, small, true)
	if len(d.Cancel) > before {
		q.cancelledAt = a.now
	}
}

// excess returns how many more pilots of one size may connect than are needed.
func (q *Queue) excess(a *alarm, small bool) int {
	pending := q.pendingPilots(small)
	allowed := q.Sizes.pilotsFor(q.Sizes.missingFor(small)+q.Sizes.presumedEnding(), small)

	// This limit applies only after a delay; see [Queue.LimitWaiting] and TestLimitWaiting.
	forWork := q.Sizes.pilotsFor(q.maxWaiting, small)
	if forWork < min(allowed, pending) && a.due(q.maxWaitingAt.Add(surplusGrace)) {
		allowed = forWork
	}
	return pending - allowed
}

// isUseless reports whether a job has failed, or has no pilot and can get none.
func (j *job) isUseless() bool {
	if j.failed {
		return true
	}
	return j.outdated && len(j.up) == 0
}

// findOversized returns the value of [Actions].Oversized.
func (q *Queue) findOversized() *gat.JobStatus {
	if q.submitting > 0 || q.closed != nil {
		return nil
	}

	for _, j := range q.order {
		waitsForSize := j.isWaiting() && j.key != ""
		isNew := j.pending() > 0 && !j.oversized
		if waitsForSize && isNew {
			j.oversized = true
			return new(q.Status(j.id))
		}
	}
	return nil
}

// holdError returns the error for a job that the scheduler has held for too long.
func (j *job) holdError(held time.Duration) error {
	err := fmt.Errorf("the scheduler held job %s for %v: %s", j.id, held, orUnknown(j.reason))
	if j.hint != "" {
		return hint.Errorf(err, "%s", j.hint)
	}
	if j.key != "" {
		return hint.Errorf(err, "change the request with --set %s=VALUE", j.key)
	}
	return hint.Errorf(err, "correct the request, which zorilla plan shows, or wait longer with --set queue_timeout=DURATION")
}

func orUnknown(reason string) string {
	if reason == "" {
		return "no reason given"
	}
	return reason
}

// grace returns how long a pilot may still connect after the scheduler has reported the end of its job. A
// job that merely vanished gets longer, because the scheduler may have lost its state.
func (q *Queue) grace(j *job) time.Duration {
	if j.gone {
		return max(endGrace, min(goneGrace, q.lim.Join))
	}
	return endGrace
}

// cancel adds the unfinished jobs that match which to d.Cancel. It adds each job only once.
func (q *Queue) cancel(d *Actions, which func(*job) bool) {
	d.Cancel = append(d.Cancel, q.ids(func(j *job) bool {
		isOver := j.cancelled || j.state.Final()
		if isOver || !which(j) {
			return false
		}
		j.cancelled = true
		return true
	})...)
}

// cancelNewest cancels the newest waiting jobs of one size, for up to surplus pilots. A surplus arises, for
// example, when the scheduler reruns a job whose pilot has already been replaced. See TestRequeue.
func (q *Queue) cancelNewest(d *Actions, surplus int, small bool) {
	for i := len(q.order) - 1; i >= 0 && surplus > 0; i-- {
		j := q.order[i]
		mayHaveStarted := len(j.up) > 0 || j.state >= gat.Running || j.mayReconnect()
		if mayHaveStarted || j.small != small {
			continue
		}

		n := j.pending()
		if n > 0 && n <= surplus {
			j.cancelled = true
			surplus -= n
			d.Cancel = append(d.Cancel, j.id)
		}
	}
}

// checkCoreTime stops all submissions and asks the connected pilots to exit when the core time limit is
// reached. Until then, it sets the alarm for the time at which the running pilots will reach it. See TestCoreTime.
func (q *Queue) checkCoreTime(d *Actions, a *alarm) {
	if q.lim.CoreTime == 0 {
		return
	}
	left := q.lim.CoreTime - q.Meter.spent
	if left <= 0 {
		q.close(ErrCoreTime)
		d.Drain = !q.drained
		q.drained = true
		return
	}
	if rate := q.rate(); rate > 0 {
		a.set(a.now.Add(max(left/time.Duration(rate), 100*time.Millisecond)))
	}
}
