package queue

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The queue gives up on a site after MaxRefused consecutive rejected submissions, or after maxFailed
// jobs that started but produced no pilot, if none has ever connected.
const (
	MaxRefused = 10
	maxFailed  = 3
)

// Delays and thresholds of the queue's decisions.
const (
	endGrace     = 3 * time.Second // time for a pilot to connect after its job is reported as ended
	goneGrace    = time.Minute     // the same for a job that has vanished, unless Limits.Join is shorter
	settle       = 2 * time.Second // minimum time for which the application must have all its workers before queued jobs are cancelled
	exitGrace    = 2 * time.Second // time for a job to end by itself after its pilots have left
	surplusGrace = 2 * time.Second // see [Queue.LimitWaiting]
)

// unlimited stands for a number that has no limit.
const unlimited = math.MaxInt

// Limits specify how many pilots a queue provides and which failures it tolerates.
type Limits struct {
	Pilots int           // number of pilots wanted
	Deaths int           // quick deaths after which a site that has never worked is given up
	Strict bool          // Deaths also applies to a site that has worked, because its job does not notice that it kills its pilots
	Reason time.Duration // how long a lost pilot's replacement waits for the scheduler's reason
	Hold   time.Duration // how long the scheduler may hold a job or reject submissions before the site is given up
	Join   time.Duration // timeout from the start of a job until its pilot connects
	Slow   time.Duration // see [Actions].Slow; 0 means that no job is reported as slow
	Settle time.Duration // time without demand before queued jobs are cancelled; at least 2 s

	Cores    int           // cores that each pilot is charged for; 0 means the cores it offers
	CoreTime time.Duration // limit on cores multiplied by time for all pilots; 0 means no limit
}

// A Queue tracks the batch jobs of a site. It is not safe for concurrent use.
type Queue struct {
	// Meter counts the core time of the queue's pilots.
	Meter Meter
	// Sizes counts pilots by their workers, and decides which size to submit.
	Sizes Sizes
	// Ends decides what follows the end of a pilot.
	Ends Ends

	lim   Limits
	jobs  map[gat.JobID]*job
	order []*job // jobs in order of submission

	submitting      int       // number of pilots in the submission in progress
	submittingSmall bool      // those pilots are small
	submittingSize  request   // the size of ordinary pilots when that submission began
	ordinary        submitter // paces the submissions of ordinary pilots

	refusedAt time.Time // time of the first of the consecutive refused submissions
	failed    int       // jobs that produced no pilot
	connected bool      // a pilot has connected at some time
	closed    error     // why nothing is submitted any more
	lastErr   error     // the last refusal or failure since a pilot connected

	maxWaiting   int       // see [Queue.LimitWaiting]
	maxWaitingAt time.Time // when maxWaiting was last lowered
	cancelledAt  time.Time // when waiting pilots were last cancelled as excess

	lastWait wait // of the pilot that has connected last

	ending int       // pilots that will exit soon and need successors now
	full   bool      // the application has all the workers it wants
	fullAt time.Time // when the application got all the workers it wants

	drained bool
	offered int // cores of the pilot that connected last

	stale bool // the jobs' states date from before a sleep; see [Queue.Slept]
}

// job is one job of the site's scheduler. It runs one pilot, or several if it spans several nodes.
type job struct {
	id        gat.JobID
	confirmed bool // the scheduler has confirmed the ID; otherwise only a pilot has named it
	pilots    int  // number of pilots that the job is to run
	small     bool // see [Sizes]
	request

	atJobLimit bool // see [gat.JobStatus]

	listed   bool      // the scheduler has reported a state
	state    gat.State // state reported by the scheduler
	reason   string
	limit    gat.Limit
	key      string // see [gat.JobStatus]
	hint     string // see [gat.JobStatus]
	eviction gat.Eviction
	exit     int       // exit status; -1 if unknown
	since    time.Time // when the job's current state was first seen
	start    time.Time // start time that the scheduler expects; zero if unknown
	gone     bool      // the scheduler no longer has a record of the job
	late     bool      // the job has already been reported in Actions.Late or Actions.Ended
	slow     time.Time // when the job was last reported in Actions.Slow

	up        map[wire.NodeID]pilot
	joined    int           // number of the job's pilots that have connected; never more than the field pilots
	lost      []wire.NodeID // the lost pilots that are not yet in Actions.Losses
	joinedAt  time.Time     // when the last pilot connected
	leftAt    time.Time     // when the last pilot left
	loss      loss
	submitted time.Time
	watchAt   time.Time // when the job ceases to be unwatched; zero if that is not planned
	keepUntil time.Time // see [Queue.OutdateJobOf]

	oversized bool // the job has been reported in Actions.Oversized
	cancelled bool // the launcher or the hub has cancelled the job
	revoked   bool // a person has cancelled the job
	doubted   bool // the job was cancelled while it was unwatched
	unwatched bool // see [Ends.Unwatch]
	failed    bool // the job produced no pilot
	outdated  bool // the job's pilots can no longer reach a hub; see [Queue.Outdate]
	excused   bool // the job's files are gone; see [Queue.Excuse]
	inherited bool // the job may have been running under a previous launcher; see [Queue.Inherit]

	mayHaveStarted bool // the launcher has been away since the scheduler last listed the job as queued
	isAdopted      bool // a hub or a previous launcher has submitted the job, earlier than the field submitted says

	replaced bool // the job is cancelled unless it turns out to have started; see [Queue.Replace]

	unobserved bool // the job may have done its work and ended while no launcher was there
	mayHaveRun bool // the job had not ended when the uncounted period began
}

type pilot struct {
	reportedJob gat.JobID // the job ID that the pilot reported
	offered     int       // the cores that the pilot offers
	since       time.Time
	role        Role
	spared      bool // the pilot is not needed, and should get no further work
	released    bool // see [Queue.Release]
}

// New returns an empty queue.
func New(l Limits) *Queue {
	q := &Queue{lim: l, jobs: make(map[gat.JobID]*job), maxWaiting: unlimited}
	q.Sizes.q = q
	q.Ends.q = q
	q.Ends.maxWorkers = unlimited
	return q
}

// pending returns how many pilots of the job may still connect for the first time.
func (j *job) pending() int {
	switch {
	case j.cancelled, j.revoked, j.failed, !j.confirmed:
		return 0
	case j.state.Final() && j.joined > 0:
		return 0 // the job has ended, so the pilots on its other nodes will never connect
	}
	return max(0, j.pilots-j.joined)
}

// isWaiting reports whether the job is not known to have started.
func (j *job) isWaiting() bool { return j.pending() > 0 && len(j.up) == 0 && j.state < gat.Running }

// mayReconnect reports whether the job may have a working pilot that has not yet found this launcher.
func (j *job) mayReconnect() bool { return j.inherited && j.joined == 0 }

// adopt records that another node has submitted the job.
func (j *job) adopt() {
	j.isAdopted = true
	j.inherited = true
	j.mayHaveStarted = true
}

// Inherit records that a previous launcher has submitted the given jobs. Their pilots may be working, so such a job
// is not cancelled as surplus until its pilot has connected, or the scheduler says that it is still waiting. The
// timeout for connecting applies as usual.
func (q *Queue) Inherit(ids []gat.JobID) {
	for _, id := range ids {
		if j := q.jobs[id]; j != nil {
			j.adopt()
			j.workers = 0
			j.unwatched = true
		}
	}
}

// Submitted records that a submission succeeded, at least in part. The jobs with the given IDs are queued,
// and the parameter each is the number of pilots per job.
func (q *Queue) Submitted(now time.Time, ids []gat.JobID, each int) {
	q.account(now)
	size := q.Sizes.ordinary()
	if q.submitting > 0 {
		size = q.submittingSize
	}
	q.submitting = 0
	if len(ids) == 0 {
		return
	}

	q.submitterOf(q.submittingSmall).accept(now.Add(q.Sizes.terms.Pause))
	for _, id := range ids {
		if !q.Knows(id) {
			q.add(now, id, each, size)
		}
	}
	q.assignPilots()
}

// add records a job that the scheduler has confirmed. Its pilots may have connected already.
func (q *Queue) add(now time.Time, id gat.JobID, pilots int, size request) {
	j := q.jobs[id]
	if j == nil {
		j = q.newJob(now, id)
	}
	j.confirmed = true
	j.pilots = pilots
	j.request = size
	for _, o := range q.order {
		for node, p := range o.up {
			if o != j && p.reportedJob == id {
				o.movePilot(j, node)
			}
		}
	}
}

// movePilot moves a pilot from j to the job that it actually runs in.
func (j *job) movePilot(to *job, node wire.NodeID) {
	to.up[node] = j.up[node]
	delete(j.up, node)
	j.joined = max(0, j.joined-1)
	to.joined = min(to.joined+1, to.pilots)
	to.joinedAt = j.joinedAt
	to.failed = false
}

// assignPilots moves pilots from unconfirmed jobs to jobs that are waiting for a pilot.
func (q *Queue) assignPilots() {
	for _, o := range q.order {
		if o.confirmed {
			continue
		}
		for _, node := range slices.SortedFunc(maps.Keys(o.up), wire.NodeID.Compare) {
			if j := q.likelyJob(); j != nil {
				o.movePilot(j, node)
			}
		}
	}
}

func (q *Queue) newJob(now time.Time, id gat.JobID) *job {
	j := &job{id: id, pilots: 1, state: gat.Queued, exit: -1, since: now, submitted: now, up: make(map[wire.NodeID]pilot)}
	_, j.mayHaveRun = q.Meter.Uncounted()
	q.jobs[id] = j
	q.order = append(q.order, j)
	return j
}

// Refused records that a submission of ordinary pilots failed, wholly or in part. If final is set, a retry would fail the
// same way, and the site is given up. Other refusals do not cause that while the site has connected or pending pilots.
func (q *Queue) Refused(now time.Time, err error, final bool) {
	q.submitting = 0
	q.lastErr = err
	if q.ordinary.refused == 0 {
		q.refusedAt = now
	}
	q.ordinary.refuse(now, err)

	switch {
	case final:
		q.close(err)
	case q.live() > 0 || q.awaitsPilots(): // other jobs may still run the work, so keep trying
	case q.ordinary.refused >= MaxRefused:
		q.close(fmt.Errorf("the scheduler rejected %d submissions in a row: %w", q.ordinary.refused, err))
	case now.Sub(q.refusedAt) >= q.lim.Hold:
		q.close(fmt.Errorf("the scheduler rejected all submissions for %v: %w", q.lim.Hold, err))
	}
}

// RetryOne makes the queue submit a single pilot at once, after a call of [Queue.Refused].
func (q *Queue) RetryOne() {
	q.ordinary.maxBatch = 1
	q.ordinary.pausedUntil = time.Time{}
}

// Replace makes [Queue.Next] cancel the jobs that wait in the queue, and submit new ones at once.
func (q *Queue) Replace() {
	for _, j := range q.order {
		j.replaced = j.isWaiting()
	}
	q.ordinary.pausedUntil = time.Time{}
	q.Sizes.smallFirst = false
}

// An Outlook says whether a site's pilots can be expected to run.
type Outlook int32

// The outlooks.
const (
	Clear    Outlook = iota // a job runs, or is queued and not held, or none is wanted
	Unlisted                // the scheduler has yet to say whether it accepts or holds the jobs
	Blocked                 // the scheduler has refused or held all jobs
)

// Outlook returns what the scheduler has said about the site's jobs.
func (q *Queue) Outlook() Outlook {
	c := q.Counts()
	isQueued := func(j *job) bool { return j.pending() > 0 && j.state == gat.Queued && j.listed }
	willSubmit := q.lacksPilots() && !q.full && q.maxWaiting > 0
	switch {
	case c.Up+c.Starting > 0 || slices.ContainsFunc(q.order, isQueued):
		return Clear
	case c.Queued > c.Held:
		return Unlisted
	case q.ordinary.refused > 0 || c.Held > 0:
		return Blocked
	case q.submitting > 0 || willSubmit:
		return Unlisted
	}
	return Clear
}

// UpdateStatus records the status that the scheduler reports for a job. A status of [gat.Unknown] does not change
// the job's state.
func (q *Queue) UpdateStatus(now time.Time, st gat.JobStatus) {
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
	resumed := st.State == gat.Running && j.reason != "" && st.Reason == ""
	if st.State != j.state || resumed {
		j.since = now // time spent suspended does not count towards the join timeout
	}

	j.state = st.State
	j.reason = st.Reason
	j.exit = st.Exit
	j.start = st.Start
	j.limit = st.Exceeded
	j.key = st.Key
	j.hint = st.Hint
	j.atJobLimit = st.AtJobLimit
	j.eviction = st.Eviction
	j.listed = j.listed || !st.Assumed
	j.unobserved = j.unobserved || (j.inherited && st.State.Final())
	j.mayHaveStarted = j.mayHaveStarted && st.State != gat.Queued
	j.inherited = j.inherited && st.State == gat.Running
	j.gone = st.State == gat.Failed && st.Exit < 0 && st.Eviction == 0
	q.Ends.updated(j, st)
}

// Up records that a pilot has connected from the job id and offers the given number of cores. It reports
// whether the scheduler has rerun the job, that is, whether another pilot has connected from it before.
//
// The id is empty if the scheduler does not give jobs their IDs. An ID that the scheduler has not
// confirmed is not trusted, because it may belong to an unrelated job of the user. Until it is confirmed,
// the pilot is attributed to a job that is waiting for one.
func (q *Queue) Up(now time.Time, id gat.JobID, node wire.NodeID, cores int) (again bool) {
	q.account(now)
	j := q.jobs[id]
	if !q.Knows(id) {
		if other := q.likelyJob(); other != nil {
			j = other
		}
	}
	switch {
	case j == nil && id == "":
		return false
	case j == nil:
		j = q.newJob(now, id)
	}

	if !j.small {
		q.offered = cores
	}
	q.Sizes.smallFirst = j.small
	q.noteWait(now, j)

	hasReturned := slices.Contains(j.lost, node)
	j.lost = slices.DeleteFunc(j.lost, func(lost wire.NodeID) bool { return lost == node })
	again = j.joined >= j.pilots && !hasReturned
	j.up[node] = pilot{reportedJob: id, offered: cores, since: now}
	j.joinedAt = now
	j.joined = min(j.joined+1, j.pilots)
	j.failed = false
	j.unwatched = false
	q.Ends.rerun(j)
	q.connected = true
	q.lastErr = nil
	return again
}

// likelyJob returns the most likely job for a pilot without a confirmed job ID, or nil.
func (q *Queue) likelyJob() *job {
	var best *job
	for _, j := range q.order {
		better := best == nil || (j.state == gat.Running && best.state != gat.Running)
		if j.pending() > 0 && better {
			best = j
		}
	}
	return best
}

// Fail records that a job which [Queue.Next] reported as late or ended has produced no pilot. If the site
// is given up as a result, its error wraps err.
func (q *Queue) Fail(now time.Time, id gat.JobID, err error) {
	j := q.jobs[id]
	if j == nil {
		return
	}
	if j.failed || j.pending() == 0 || j.joined > 0 {
		return
	}
	if j.excused && j.state.Final() {
		j.cancelled = true // the failure says nothing about later jobs
		return
	}

	q.account(now)
	j.failed = true
	q.lastErr = err
	q.failed++
	if q.failed >= maxFailed && !q.connected {
		q.close(fmt.Errorf("%d jobs started, but no pilot connected: %w", q.failed, err))
	}
	if j.eviction == 0 {
		q.Ends.setback(now, j, err)
	}
}

// Outdate records that no further pilot of the existing jobs will be able to connect. Each job is
// cancelled as soon as none of its pilots is up.
func (q *Queue) Outdate() {
	for _, j := range q.order {
		j.outdated = true
	}
}

// Excuse records that the files from which the existing jobs start are gone. Such a job is replaced if it ends without
// a pilot, and does not count as a failure. It is not cancelled, because it may have started in time.
func (q *Queue) Excuse() {
	for _, j := range q.order {
		j.excused = true
	}
}

// IsExcused reports whether [Queue.Excuse] has applied to a job.
func (q *Queue) IsExcused(id gat.JobID) bool { return q.jobs[id] != nil && q.jobs[id].excused }

// OutdateJobOf is like [Queue.Outdate] for the job of one connected pilot. The job is not cancelled before keepUntil, so
// that the pilot can return.
func (q *Queue) OutdateJobOf(node wire.NodeID, keepUntil time.Time) {
	for _, j := range q.order {
		if _, runs := j.up[node]; runs {
			j.outdated = true
			j.keepUntil = keepUntil
		}
	}
}

// Drop marks jobs as cancelled without counting them as failures. The caller must cancel them at the
// scheduler.
func (q *Queue) Drop(ids []gat.JobID) {
	for _, id := range ids {
		if j := q.jobs[id]; j != nil {
			j.cancelled = true
		}
	}
}

// Adopt records single-pilot jobs that the site's hub has submitted.
func (q *Queue) Adopt(now time.Time, ids []gat.JobID, small bool) {
	q.account(now)
	for _, id := range ids {
		if q.Knows(id) {
			continue
		}

		q.add(now, id, 1, q.Sizes.ordinary())
		q.jobs[id].adopt() // its pilot may be working, and about to reach a new hub
	}

	if small {
		q.Sizes.MarkSmall(ids)
	}
	q.assignPilots()
}

// Resize sets the number of pilots wanted and the cores that each new one is charged for.
func (q *Queue) Resize(pilots, cores int) {
	q.lim.Pilots = pilots
	q.lim.Cores = cores
}

// SetJoin sets the timeout from the start of a job until its pilot connects.
func (q *Queue) SetJoin(d time.Duration) { q.lim.Join = d }

// GiveUp stops all submissions and cancels the queued jobs. Only the first error is retained.
func (q *Queue) GiveUp(err error) { q.close(err) }

// Reopen resumes the submissions of a queue that was given up. The caller is about to request other pilots.
func (q *Queue) Reopen() {
	q.closed = nil
	q.lastErr = nil
	q.failed = 0
	q.ordinary = submitter{}
}

// Postpone records that a submission was not made for a reason unrelated to the scheduler. It is retried
// after a short delay.
func (q *Queue) Postpone(now time.Time) {
	q.submitting = 0
	q.submitterOf(q.submittingSmall).pausedUntil = now.Add(submitBackoff.First)
}

func (q *Queue) close(err error) {
	if q.closed == nil {
		q.closed = err
	}
}

// Full records whether the application has all the workers it wants. While it does, queued jobs are
// surplus.
func (q *Queue) Full(now time.Time, full bool) {
	if full && !q.full {
		q.fullAt = now
	}
	q.full = full
}

// Ending records how many connected pilots will end before the work is done, so that their successors are
// submitted now.
func (q *Queue) Ending(pilots int) { q.ending = min(pilots, q.lim.Pilots) }

// LimitWaiting limits the workers for which pilots wait in the queue, because the remaining work could not
// use more. A negative number removes the limit. Surplus jobs are cancelled only after a delay, because a new pilot
// may get its work before the queue learns that it has connected.
func (q *Queue) LimitWaiting(now time.Time, workers int) {
	if workers < 0 {
		workers = unlimited
	}
	if workers < q.maxWaiting {
		q.maxWaitingAt = now
	}
	q.maxWaiting = workers
}

// Err returns the reason why no more pilots are submitted, or nil.
func (q *Queue) Err() error { return q.closed }

// ErrCoreTime is the error of a queue whose pilots have used up [Limits.CoreTime].
var ErrCoreTime = errors.New("the site's limit on core hours (max_core_hours) is reached")

// live returns the number of connected pilots.
func (q *Queue) live() (n int) {
	for _, j := range q.order {
		n += len(j.up)
	}
	return n
}

// pendingPilots returns the number of pilots of one size that may still connect.
func (q *Queue) pendingPilots(small bool) (n int) {
	for _, j := range q.order {
		if j.small == small {
			n += j.pending()
		}
	}
	return n
}

// awaitsPilots reports whether a pilot of any size may still connect.
func (q *Queue) awaitsPilots() bool {
	return slices.ContainsFunc(q.order, func(j *job) bool { return j.pending() > 0 })
}

// lacksPilots reports whether the site may have more pilots than are connected.
func (q *Queue) lacksPilots() bool { return q.closed == nil && q.Sizes.missing() > 0 }

// MayGrow reports whether more pilots may still connect.
func (q *Queue) MayGrow() bool {
	if q.closed != nil {
		return false
	}
	underWay := q.submitting > 0 || q.awaitsPilots()
	return q.stale || underWay || q.lacksPilots()
}
