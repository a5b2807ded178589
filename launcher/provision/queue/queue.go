package queue

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// After so many refused submissions, or so many jobs in a row that started and
// brought no pilot, a site is given up.
const (
	MaxRefused = 10
	maxFailed  = 3
)

// Times of what is decided.
const (
	endGrace = 3 * time.Second // for the call of a pilot whose job has ended by the queue's word
	settle   = 2 * time.Second // a job has all it wants before what is still queued is surplus
	fullLife = time.Minute     // a pilot that left at its wall time after this was no failure
)

// submitBackoff delays the next submission after a refusal or a failed start.
var submitBackoff = backoff.Policy{First: 2 * time.Second, Max: time.Minute}

// Limits say what is wanted of a queue and what is borne.
type Limits struct {
	Pilots int           // wanted
	Lost   int           // how many lost pilots are replaced
	Hold   time.Duration // the timeout for held jobs and for refused submissions
	Join   time.Duration // from the start of a job to the call of its pilot
	Setup  time.Duration // more than Join, for lines of setup
	Settle time.Duration // without work for them, before queued jobs are cancelled; 0 means a moment

	Cores    int           // a pilot counts for so many; 0 means what it offers
	CoreTime time.Duration // cores times time that all pilots may take together; 0 means no bound
}

// A Queue is what is known of a site's jobs. It is not safe for concurrent use.
type Queue struct {
	lim   Limits
	jobs  map[gat.JobID]*job
	order []*job // by submission

	submitting int       // pilots of the submission under way
	asked      int       // pilots of the last submission
	most       int       // of the next one, after a refusal; 0 means no bound
	pauseTo    time.Time // nothing is submitted before
	refused    int       // submissions in a row
	refusedAt  time.Time // the first of them
	failed     int       // jobs that brought no pilot since one did
	lost       int       // pilots that are replaced, or not any more
	closed     error     // why nothing is submitted any more
	trouble    error     // the last refusal or failure since a pilot has called

	ending int       // pilots whose successors are wanted already
	full   bool      // the application has all the workers it wants
	fullAt time.Time // since when

	spent   time.Duration // cores times time
	spentAt time.Time     // until when
	drained bool
}

// job is one job of the site's scheduler; it runs one pilot or, on several
// nodes, several.
type job struct {
	id     gat.JobID
	ours   bool // the scheduler has told of it; else a pilot says that it runs there
	pilots int  // it is to run

	state  gat.State // by the queue's word
	reason string
	exit   int       // -1 when not known
	since  time.Time // in that state, by when we heard of it
	start  time.Time // when the scheduler expects it to start; zero when it does not tell
	gone   bool      // the queue has no record of it any more
	late   bool      // it was told of that its pilot does not call
	slow   time.Time // when it was last told of as slow

	up     map[wire.NodeID]pilot
	joined int // pilots that have called, at most pilots

	cancelled bool // by us
	failed    bool // it brought no pilot
	outdated  bool // see [Queue.Outdate]
}

type pilot struct {
	says  gat.JobID // the job that it runs in, by its own word
	cores int
	since time.Time
}

// New returns an empty queue.
func New(l Limits) *Queue {
	return &Queue{lim: l, jobs: make(map[gat.JobID]*job)}
}

// pending is how many pilots of a job may still call for the first time.
func (j *job) pending() int {
	switch {
	case j.cancelled, j.failed, !j.ours:
		return 0
	case j.state.Final() && j.joined > 0:
		return 0 // the others of its nodes ended with it
	}
	return max(0, j.pilots-j.joined)
}

// Submitted tells that a submission succeeded, at least in part: jobs with the
// given identifiers are queued, each to run so many pilots.
func (q *Queue) Submitted(now time.Time, ids []gat.JobID, each int) {
	q.account(now)
	q.submitting = 0
	if len(ids) == 0 {
		return
	}
	q.refused = 0
	q.most *= 4
	for _, id := range ids {
		if !q.Knows(id) {
			q.add(now, id, each)
		}
	}
	q.assignPilots()
}

// add takes a job that the scheduler has told of. Its pilots may have been quicker than that.
func (q *Queue) add(now time.Time, id gat.JobID, pilots int) {
	j := q.jobs[id]
	if j == nil {
		j = q.enter(now, id)
	}
	j.ours, j.pilots = true, pilots
	for _, o := range q.order {
		for node, p := range o.up {
			if o != j && p.says == id {
				o.hand(j, node)
			}
		}
	}
}

// hand gives a pilot to the job that it does run in.
func (j *job) hand(to *job, node wire.NodeID) {
	to.up[node] = j.up[node]
	delete(j.up, node)
	j.joined, to.joined = max(0, j.joined-1), min(to.joined+1, to.pilots)
	to.failed = false
}

// assignPilots gives pilots whose jobs nobody knows to those that wait for one.
func (q *Queue) assignPilots() {
	for _, o := range q.order {
		if o.ours {
			continue
		}
		for _, node := range slices.SortedFunc(maps.Keys(o.up), wire.NodeID.Compare) {
			if j := q.nameless(); j != nil {
				o.hand(j, node)
			}
		}
	}
}

func (q *Queue) enter(now time.Time, id gat.JobID) *job {
	j := &job{id: id, pilots: 1, state: gat.Queued, exit: -1, since: now, up: make(map[wire.NodeID]pilot)}
	q.jobs[id] = j
	q.order = append(q.order, j)
	return j
}

// Refused tells that a submission, or a part of one, failed. Final says that it will
// fail the same way again. Else the next one is for half as many pilots: it may be that a
// limit of jobs is reached. As long as there are any the site is not given up for that.
func (q *Queue) Refused(now time.Time, err error, final bool) {
	q.submitting, q.trouble = 0, err
	if q.refused == 0 {
		q.refusedAt = now
	}
	q.refused++
	q.most = max(1, q.asked/2)
	switch {
	case final:
		q.close(err)
	case q.live()+q.waited() > 0:
	case q.refused >= MaxRefused:
		q.close(fmt.Errorf("%d submissions were refused: %w", q.refused, err))
	case now.Sub(q.refusedAt) >= q.lim.Hold:
		q.close(fmt.Errorf("submissions were refused for %v: %w", q.lim.Hold, err))
	}
	q.backOff(now, q.refused)
}

// backOff has the next submission wait, the longer the more failed in a row.
func (q *Queue) backOff(now time.Time, times int) {
	q.pauseTo = now.Add(submitBackoff.Delay(times - 1))
}

// Told takes the queue's word on a job. That it does not know one proves nothing at first.
func (q *Queue) Told(now time.Time, st gat.JobStatus) {
	j := q.jobs[st.ID]
	if j == nil {
		return
	}
	if st.State == gat.Unknown {
		if j.state == gat.Queued {
			j.reason = fmt.Sprintf("the scheduler does not list job %s: it may have ended without a pilot", st.ID)
		}
		return
	}
	q.account(now)
	if st.State != j.state || (st.State == gat.Running && j.reason != "" && st.Reason == "") {
		j.since = now // the time that a job was suspended is not the pilot's
	}
	j.state, j.reason, j.exit, j.start = st.State, st.Reason, st.Exit, st.Start
	j.gone = st.State == gat.Failed && st.Exit < 0
}

// Up tells that a pilot called that runs in a job; an empty name means that the scheduler does
// not tell its jobs who they are. A name that the scheduler has not told us proves nothing:
// it may be that of a job of the user's which has nothing to do with this run. Its pilot
// counts for a job that waits for one, until the scheduler tells of that name. Cores is what
// the pilot offers. The answer says whether the scheduler has run the job again: another
// pilot has called from it before.
func (q *Queue) Up(now time.Time, id gat.JobID, node wire.NodeID, cores int) (again bool) {
	q.account(now)
	j := q.jobs[id]
	if !q.Knows(id) {
		if other := q.nameless(); other != nil {
			j = other
		}
	}
	switch {
	case j == nil && id == "":
		return false
	case j == nil:
		j = q.enter(now, id)
	}
	if q.lim.Cores > 0 {
		cores = q.lim.Cores
	}
	again = j.joined >= j.pilots
	j.up[node] = pilot{id, cores, now}
	j.joined = min(j.joined+1, j.pilots)
	j.failed = false
	q.failed, q.trouble = 0, nil
	if q.refused == 0 {
		q.pauseTo = time.Time{}
	}
	return again
}

// nameless returns the job that a pilot most likely runs in which cannot say so.
func (q *Queue) nameless() *job {
	var best *job
	for _, j := range q.order {
		if j.pending() > 0 && (best == nil || j.state == gat.Running && best.state != gat.Running) {
			best = j
		}
	}
	return best
}

// Loss is why a pilot is gone.
type Loss int

// The reasons.
const (
	Lost      Loss = iota // it died, or left for a reason of its own
	Expired               // its wall time came
	Restarted             // the scheduler runs its job again, and has started another
	Unneeded              // it had no work
)

// Down tells that a pilot is gone. One whose wall time came is replaced without being
// counted as lost, unless that was at once; for one whose job runs again another calls.
func (q *Queue) Down(now time.Time, node wire.NodeID, why Loss) {
	q.account(now)
	for _, j := range q.order {
		p, ok := j.up[node]
		if !ok {
			continue
		}
		delete(j.up, node)
		switch {
		case j.cancelled || q.drained:
		case why == Unneeded, why == Expired && now.Sub(p.since) >= fullLife:
			if !q.worn() { // it makes up for a lost one, so that losses do not add up over days
				q.lost = max(0, q.lost-1)
			}
		case why == Restarted && len(j.up) == j.pilots: // the other one has come
		case why == Restarted:
			j.joined--
			j.since, j.late = now, false
		default:
			q.lost++
		}
		return
	}
}

// Fail tells that a job of which Next said that it is late, or has ended, brought no
// pilot. Its error is shown when the site is given up for it.
func (q *Queue) Fail(now time.Time, id gat.JobID, err error) {
	j := q.jobs[id]
	if j == nil || j.failed || j.cancelled || j.joined > 0 {
		return
	}
	q.account(now)
	j.failed, q.trouble = true, err
	q.failed++
	q.lost++
	if q.failed >= maxFailed && q.live() == 0 {
		q.close(fmt.Errorf("%d jobs started and brought no pilot: %w", q.failed, err))
	}
	q.backOff(now, q.failed)
}

// Outdate tells that no further pilot of the jobs so far can call. Each job is cancelled as soon
// as none of its pilots is up.
func (q *Queue) Outdate() {
	for _, j := range q.order {
		j.outdated = true
	}
}

// Drop takes jobs for no use, which is not their fault: they are cancelled by the caller.
func (q *Queue) Drop(ids []gat.JobID) {
	for _, id := range ids {
		if j := q.jobs[id]; j != nil {
			j.cancelled = true
		}
	}
}

// Adopt takes jobs of one pilot each that somebody else has submitted in the place of those
// that were lost.
func (q *Queue) Adopt(now time.Time, ids []gat.JobID) {
	q.account(now)
	for _, id := range ids {
		if !q.Knows(id) {
			q.add(now, id, 1)
			q.lost++
		}
	}
	q.assignPilots()
}

// Resize changes how many pilots are wanted, and for how many cores each counts, before
// there are any.
func (q *Queue) Resize(pilots, cores int) {
	q.lim.Lost = q.lim.Lost / max(1, q.lim.Pilots) * pilots
	q.lim.Pilots, q.lim.Cores = pilots, cores
}

// SetJoin changes how long after the start of a job its pilot is late, its lines of setup included.
func (q *Queue) SetJoin(d time.Duration) { q.lim.Join, q.lim.Setup = d, 0 }

// GiveUp submits nothing more and cancels what is queued. The first error that is
// given stays.
func (q *Queue) GiveUp(err error) { q.close(err) }

// Postpone tells that a submission did not take place, for a reason that is not
// the scheduler's, and may be tried again after a while.
func (q *Queue) Postpone(now time.Time) {
	q.submitting = 0
	q.pauseTo = now.Add(submitBackoff.First)
}

func (q *Queue) close(err error) {
	if q.closed == nil {
		q.closed = err
	}
}

// Full tells whether the application has all the workers it wants. While it has, what is
// still queued is surplus.
func (q *Queue) Full(now time.Time, full bool) {
	if full && !q.full {
		q.fullAt = now
	}
	q.full = full
}

// Ending tells how many pilots that are up end too soon for the work: their successors are asked for now.
func (q *Queue) Ending(pilots int) { q.ending = min(pilots, q.lim.Pilots) }

// Err returns why no more pilots are submitted: the queue is given up, or too many were
// lost. It is nil as long as that is not so.
func (q *Queue) Err() error {
	if q.closed == nil && q.worn() {
		return fmt.Errorf("%d pilots were lost, no more are submitted", q.lost)
	}
	return q.closed
}

// worn reports whether more pilots were lost than are replaced.
func (q *Queue) worn() bool { return q.lost > q.lim.Lost }

// ErrCoreTime is why a queue is given up whose pilots took the core time they may.
var ErrCoreTime = errors.New("the core hours are used up")

// live is how many pilots are up.
func (q *Queue) live() (n int) {
	for _, j := range q.order {
		n += len(j.up)
	}
	return n
}

// waited is how many pilots may still call.
func (q *Queue) waited() (n int) {
	for _, j := range q.order {
		n += j.pending()
	}
	return n
}

// short is how many pilots are to be submitted.
func (q *Queue) short() int {
	if q.closed != nil || q.worn() {
		return 0
	}
	return max(0, q.lim.Pilots+q.ending-q.live()-q.waited()-q.submitting)
}

// MayGrow reports whether more pilots may still call.
func (q *Queue) MayGrow() bool {
	return q.closed == nil && (q.submitting > 0 || q.waited() > 0 || q.short() > 0)
}
