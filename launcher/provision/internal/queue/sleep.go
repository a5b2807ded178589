package queue

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Slept records that the launcher has observed nothing since the given time. The caller must report that
// before any later event.
//
// [Queue.Next] then returns no actions until [Queue.Resume] is called or the queue is given up. No core time is
// added until [Queue.Count] or [Queue.Estimate] is called.
func (q *Queue) Slept(since time.Time) {
	q.stale = true
	if _, uncounted := q.Meter.Uncounted(); uncounted {
		return
	}

	q.account(since)
	q.Meter.openPeriod(since)
	for _, j := range q.order {
		j.mayHaveRun = len(j.up) > 0 || (!j.state.Final() && !j.cancelled)
	}
}

// Listed records a listing that the scheduler began after the launcher woke.
func (q *Queue) Listed(now time.Time, listing []gat.JobStatus) {
	for _, st := range listing {
		j := q.jobs[st.ID]
		if j == nil {
			continue
		}

		j.unobserved = st.State == gat.Unknown
		if j.unobserved && !j.state.Final() {
			j.state = gat.Queued // the only state without a timeout
		}
		q.UpdateStatus(now, st)
	}
}

// Resume lets the queue decide again after [Queue.Slept]. It restarts the timeouts, because pilots could not
// connect to the launcher while it slept. Only a job that is still held keeps its timeout.
func (q *Queue) Resume(now time.Time) {
	q.stale = false
	q.refusedAt = now
	q.fullAt = now
	q.maxWaitingAt = now
	for _, j := range q.order {
		j.unobserved = j.unobserved || j.state.Final()
		if j.state > gat.Held {
			j.since = now
		}
	}
}

// Count adds the usage that the site's hub has measured during the uncounted period, which ends now.
func (q *Queue) Count(now time.Time, u wire.PilotUsage) { q.Meter.closePeriod(now, q.CoreTime(u)) }

// CoreTime returns the core time that the site charges for a usage.
func (q *Queue) CoreTime(u wire.PilotUsage) time.Duration {
	seconds := float64(u.CoreSeconds)
	hasOneSize := q.Sizes.terms.Cores == 0 // see TestUsageOfSmallPilots
	if hasOneSize && q.lim.Cores > 0 {
		seconds = float64(u.PilotSeconds) * float64(q.lim.Cores)
	}
	return time.Duration(min(seconds, maxCoreTime.Seconds())) * time.Second
}

// Estimate is like [Queue.Count] for a period that no hub has measured. It assumes that each job which has
// started has run for the whole period, or for the wall time if that is shorter and not 0. The estimate errs on the
// high side, because it also enforces [Limits.CoreTime].
func (q *Queue) Estimate(now time.Time, walltime time.Duration) {
	since, _ := q.Meter.Uncounted()
	period := max(0, now.Round(0).Sub(since))
	period = min(period, cmp.Or(walltime, period))

	cores := 0
	for _, j := range q.order {
		started := j.joined > 0 || j.state > gat.Held || j.unobserved
		if j.mayHaveRun && started {
			cores += j.pilots * cmp.Or(j.cores, q.offered)
			q.Meter.estimated = true
		}
	}
	q.Meter.closePeriod(now, period*time.Duration(cores))
}
