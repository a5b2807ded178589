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
	Small  bool // those pilots are small; the caller also calls [SmallPilots.Mark], and [SmallPilots.Refuse] in place of Refused

	// Oversized is the status of a job that the scheduler holds because of its size, or nil. Each job is reported at most
	// once, and only when no submission is in progress or due.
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

// Next returns the actions to perform now.
func (q *Queue) Next(now time.Time) (d Actions) {
	q.account(now)
	if q.stale && q.closed == nil {
		return d
	}

	by := func(t time.Time) {
		if d.Next.IsZero() || t.Before(d.Next) {
			d.Next = t
		}
	}
	// due reports whether t has been reached. If not, it schedules the next call for t at the latest.
	due := func(t time.Time) bool {
		if now.Before(t) {
			by(t)
			return false
		}
		return true
	}

	q.Ends.explain(now, &d, due)
	for _, j := range q.order {
		running := j.state == gat.Running && j.reason == ""
		switch {
		case j.pending() == 0 || j.late || len(j.up) > 0:
		case j.state.Final() && j.unobserved:
			j.cancelled = true // not a failure
		case j.state == gat.Held && due(j.since.Add(q.lim.Hold)):
			q.close(j.holdError(q.lim.Hold))
		case running && due(j.since.Add(q.lim.Join)):
			j.late = true
			d.Late = append(d.Late, j.id)
		case running && q.lim.Slow > 0 && due(j.since.Add(q.lim.Slow)) && due(j.slow.Add(q.lim.Slow)):
			j.slow = now
			d.Slow = append(d.Slow, j.id)
			due(now.Add(q.lim.Slow))
		case j.state.Final() && due(j.since.Add(q.grace(j))):
			j.late = true
			d.Ended = append(d.Ended, j.id)
		}
	}

	q.checkCoreTime(now, &d, by)
	switch {
	case q.closed != nil:
		q.cancel(&d, func(j *job) bool { return j.pending() > 0 && !j.mayReconnect() })
	case q.full && due(q.fullAt.Add(max(settle, q.lim.Settle))):
		// Cancel all jobs without a connected pilot. That includes jobs that lost their pilot, because the
		// scheduler may rerun them.
		q.cancel(&d, func(j *job) bool {
			isIdle := len(j.up) == 0 && !j.mayReconnect()
			return isIdle && !j.loss.unexplained && due(j.leftAt.Add(exitGrace))
		})
	case !q.full:
		waiting := min(q.target()+q.ending-q.staying(), q.Small.placesLeft())
		if q.maxWaiting < min(waiting, q.pendingPilots()) && due(q.maxWaitingAt.Add(surplusGrace)) {
			waiting = q.maxWaiting
		}
		q.cancelNewest(&d, q.pendingPilots()-waiting, false)
	}

	q.cancel(&d, func(j *job) bool { return j.failed || (j.outdated && len(j.up) == 0) })
	d.Oversized = q.findOversized()
	if d.Oversized != nil {
		by(now) // the caller may change the request first
		return d
	}

	n := min(q.shortfall(), min(q.maxWaiting, q.Small.placesLeft())-q.pendingPilots()) - q.Ends.unexplained(false)
	maySubmit := q.submitting == 0 && !q.full && !q.Small.suffice()
	if n > 0 && maySubmit && due(q.pausedUntil) && due(q.Ends.resumeAt()) {
		if q.maxBatch > 0 {
			n = min(n, q.maxBatch)
		}
		q.submitting = n
		q.lastBatch = n
		d.Submit = n
	}

	q.Small.add(&d, due)
	return d
}

// findOversized returns the value of [Actions].Oversized.
func (q *Queue) findOversized() *gat.JobStatus {
	if q.submitting > 0 || q.closed != nil {
		return nil
	}

	for _, j := range q.order {
		isOversized := j.state == gat.Held && j.key != "" && j.pending() > 0
		if isOversized && !j.oversized {
			j.oversized = true
			return new(q.Status(j.id))
		}
	}
	return nil
}

// holdError returns the error for a job that the scheduler has held for too long.
func (j *job) holdError(held time.Duration) error {
	err := fmt.Errorf("the scheduler held job %s for %v: %s", j.id, held, orUnknown(j.reason))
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
		if j.cancelled || j.state.Final() || !which(j) {
			return false
		}
		j.cancelled = true
		return true
	})...)
}

// cancelNewest cancels the newest waiting jobs of one size, for up to surplus pilots. A surplus arises, for
// example, when the scheduler reruns a job whose pilot has already been replaced.
func (q *Queue) cancelNewest(d *Actions, surplus int, small bool) {
	for i := len(q.order) - 1; i >= 0 && surplus > 0; i-- {
		j := q.order[i]
		n := j.pending()
		notRunning := len(j.up) == 0 && j.state < gat.Running && !j.mayReconnect()
		fits := n > 0 && n <= surplus
		if fits && notRunning && j.small == small {
			j.cancelled = true
			surplus -= n
			d.Cancel = append(d.Cancel, j.id)
		}
	}
}

// checkCoreTime stops all submissions and asks the connected pilots to exit when the core time limit is
// reached.
func (q *Queue) checkCoreTime(now time.Time, d *Actions, by func(time.Time)) {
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
		by(now.Add(max(left/time.Duration(rate), 100*time.Millisecond)))
	}
}
