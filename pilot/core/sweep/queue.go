package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Timing of the messages between a Dispatcher and a Queue.
const (
	quietPause = maxBundleWait + 200*time.Millisecond // how long an acknowledgement waits to be sent along with another message
)

// repeatBackoff paces the retransmission of unanswered orders and reports.
var repeatBackoff = backoff.Policy{First: 4 * time.Second, Max: 30 * time.Second}

// everything covers all tasks. It is used to recall every task that has not started.
var everything = []wire.Range{{Count: wire.MaxTasks}}

// Queue is a pilot's state of one sweep. It sits between the sweep's primary and the executor, which holds the
// waiting and running tasks.
type Queue struct {
	job         wire.JobID
	incarnation uint64
	greeted     bool // the sweep's primary knows the current value of incarnation
	term        uint32
	seen        uint64       // sequence number of the newest batch
	seenAt      mono.Instant // when the newest batch arrived
	ackAt       mono.Instant // when to acknowledge the newest batch; 0 if no acknowledgement is pending
	running     int          // number of tasks whose end the executor has not reported
	leaving     wire.Reason  // why the pilot is leaving; zero if it is not

	record
	handover handover
	joining  bool // see [Queue.Joining]
	followed bool // the sweep's primary has changed since the queue was created
	managed  bool // the primary only stands in for the launcher, so its acknowledgements do not remove results

	bundles   []wire.Bundle  // bundles of task results that the launcher has not stored yet
	exited    map[uint64]int // number of tasks in each delayed bundle; see [Queue.Exited]
	known     uint64         // number of the newest result bundle that the primary knows of
	last      uint64         // number of the newest result bundle
	delivered uint64
	inFlight  uint64 // newest bundle in the unacknowledged report; 0 means none
	due       mono.Instant
	backoff   time.Duration

	acknowledged  uint64   // the launcher's latest [wire.Tasks].Delivered
	unstored      []uint64 // the exceptions to that
	needsNoCopies bool
}

// NewQueue returns the queue for a job that has granted workers to this pilot. The incarnation number
// must be greater than that of any earlier queue of the pilot for the same job.
func NewQueue(job wire.JobID, incarnation uint64) *Queue {
	return &Queue{job: job, incarnation: incarnation, exited: make(map[uint64]int)}
}

// Tasks handles a message in which the sweep's primary assigns or recalls tasks, or acknowledges results.
func (q *Queue) Tasks(now mono.Instant, m *wire.Tasks, fx *Effects) {
	seen := q.seen
	if m.Term > q.term {
		seen = 0
	}

	otherLife := (m.Life != 0 || q.followed) && m.Life != q.incarnation
	switch {
	case q.joining, m.Term < q.term:
		return
	case otherLife, m.After > seen, m.Known > q.last:
		// The message is for an earlier incarnation of this queue. Report the current incarnation number,
		// so that the sender notices the restart.
		fx.Reports = append(fx.Reports, &wire.TaskReport{Job: q.job, Term: m.Term, Life: q.incarnation})
		return
	case m.Term > q.term && q.term != 0:
		q.Recall(fx)
		q.inFlight = 0
	}

	q.greeted = q.greeted || m.Life == q.incarnation
	first := m.Term > q.term
	q.term = m.Term
	q.seen = seen
	for _, b := range m.Batches {
		if b.Seq > q.seen {
			q.seen = b.Seq
			q.seenAt = now
			q.take(b, fx)
			if !q.leaving.IsZero() {
				q.Recall(fx)
			}
		}
	}

	switch {
	case len(m.Batches) == 0: // no new task needs an acknowledgement
	case first || q.seen == seen:
		// Acknowledge at once: the sender is measuring the round trip, or has missed the last
		// acknowledgement.
		q.ackAt = max(now, 1)
	case q.ackAt == 0:
		q.ackAt = now.Add(quietPause)
	}

	q.known = max(q.known, m.Known)
	if m.Known >= q.inFlight {
		q.inFlight = 0
	}
	if m.Delivered > q.acknowledged && !q.managed {
		q.acknowledged = m.Delivered
		q.unstored = m.Unstored
		q.Settle(fx)
	}

	q.Tick(now, fx)
}

// Settle drops the bundles that the launcher has acknowledged. One that the launcher could not store is deleted only
// when the hub has a copy, and holds up the later ones until then. See TestUnstoredBundleIsNotDeleted.
func (q *Queue) Settle(fx *Effects) {
	for q.delivered < q.acknowledged {
		id := wire.BundleID{Job: q.job, Seq: q.delivered + 1}
		isUnstored := slices.Contains(q.unstored, id.Seq)
		switch {
		case !isUnstored, q.handover.stored[id.Seq]:
			fx.Discards = append(fx.Discards, id)
		case q.needsNoCopies:
			fx.Withdrawals = append(fx.Withdrawals, id)
		default:
			return
		}

		// An unstored result is no longer offered either, so a manager would repeat its task. See TestUnstoredResultCountsAsDone.
		q.noteDelivered(&q.bundles[0])
		q.handover.forget(id.Seq)
		q.bundles[0] = wire.Bundle{}
		q.bundles = q.bundles[1:]
		q.delivered++
	}
}

// NeedsNoCopies records that the node holds each bundle on a disk that outlives it.
func (q *Queue) NeedsNoCopies() { q.needsNoCopies = true }

func (q *Queue) take(b wire.Batch, fx *Effects) {
	if !b.Recall {
		for _, r := range b.Ranges {
			q.running += int(r.Count)
			q.held = append(q.held, heldTasks{wire.HeldTasks{Tasks: r, Attempt: b.Attempt}, q.seenAt})
		}
	}
	fx.TaskBatches = append(fx.TaskBatches, TaskBatch{Job: q.job, Batch: b})
}

// Exited records that count tasks have exited with status 0, and that the executor delays their bundle seq to see whether
// a scheduler's signal has ended them. It reports that at once, so that their workers get further tasks.
func (q *Queue) Exited(now mono.Instant, seq uint64, count int, fx *Effects) {
	if seq <= q.last {
		return
	}
	q.exited[seq] = count
	if q.term != 0 && !q.joining {
		q.ackAt = max(now, 1)
		q.Tick(now, fx)
	}
}

// Ended adds the executor's next bundle of task results.
func (q *Queue) Ended(now mono.Instant, b wire.Bundle, fx *Effects) {
	if b.Seq != q.last+1 {
		return
	}

	b.Ended = slices.Clone(b.Ended) // the executor may still read the original
	for i := range b.Ended {
		if e := &b.Ended[i]; e.Exit.Reason == wire.ExitDrained && !q.leaving.IsZero() {
			e.Exit.Why = wire.Reason{Code: q.leaving.Code}
		}
	}
	b.Clip()

	q.last = b.Seq
	delete(q.exited, b.Seq)
	q.running -= len(b.Ended)
	for _, e := range b.Ended {
		q.answered(e)
	}
	q.bundles = append(q.bundles, b)
	q.handover.waiting = append(q.handover.waiting, waitingBundle{b.Seq, now})
	q.Tick(now, fx)
}

// Hold adds a pilot's bundle of task results to a hub's queue, and returns the bundle's number in this
// queue.
func (q *Queue) Hold(now mono.Instant, pilot wire.NodeID, b wire.Bundle, fx *Effects) (seq uint64) {
	b.Seq = q.last + 1
	b.Of = pilot
	b.DropCopies()          // a hub may hold too many bundles to have their results in memory
	q.term = max(q.term, 1) // Tick sends no reports while the term is 0, and a hub receives no Tasks message that would set it
	q.running += len(b.Ended)
	q.Ended(now, b, fx)
	return b.Seq
}

// Drain recalls all tasks that have not started, now and in later batches, because the pilot is leaving. The tasks
// that are stopped or recalled from now on are reported with the code of why.
func (q *Queue) Drain(why wire.Reason, fx *Effects) {
	if q.leaving.IsZero() {
		q.leaving = cmp.Or(why, wire.Reason{Code: wire.ReasonDrained})
		q.Recall(fx)
	}
}

// Len returns how many tasks have not ended.
func (q *Queue) Len() int { return max(0, q.running) }

// Recall withdraws all tasks that have not started. The pilot may receive other tasks later.
func (q *Queue) Recall(fx *Effects) { q.take(wire.Batch{Ranges: everything, Recall: true}, fx) }

// Idle reports whether every task has ended.
func (q *Queue) Idle() bool { return q.running <= 0 }

// HasUndelivered reports whether any results are not yet known to be delivered.
func (q *Queue) HasUndelivered() bool { return q.delivered != q.last }

// Empty reports whether every task has ended and all results are delivered.
func (q *Queue) Empty() bool { return q.Idle() && !q.HasUndelivered() }

// Renewed handles a heartbeat from the sweep's primary. If that node does not know this queue yet, Renewed sends
// it a report.
func (q *Queue) Renewed(now mono.Instant, fx *Effects) {
	if !q.greeted {
		fx.Reports = append(fx.Reports, &wire.TaskReport{Job: q.job, Term: max(q.term, 1), Life: q.incarnation})
	}
}

// Up records that the sweep's primary has become reachable, and reports the unacknowledged results again.
func (q *Queue) Up(now mono.Instant, fx *Effects) {
	q.inFlight = 0
	q.Tick(now, fx)
}

// Tick sends a report if one is due. It should be called at the time that [Queue.Next] returns.
func (q *Queue) Tick(now mono.Instant, fx *Effects) {
	switch {
	case q.term == 0, q.joining:
		return
	case q.inFlight == 0 && q.known < q.last:
		q.backoff = repeatBackoff.First
	case q.inFlight != 0 && now >= q.due:
		q.backoff = repeatBackoff.Next(q.backoff)
	case q.ackAt == 0 || now < q.ackAt:
		return
	}

	rep := &wire.TaskReport{Job: q.job, Term: q.term, Life: q.incarnation, Seen: q.seen, Now: now.Elapsed()}
	for _, count := range q.exited {
		rep.Exited += uint32(count)
	}
	if q.seen > 0 {
		rep.Delay = min(now.Sub(q.seenAt), wire.MaxTime)
	}
	if q.inFlight == 0 || now >= q.due {
		unreported := q.bundles[q.known-q.delivered:]
		rep.Bundles = slices.Clone(unreported[:rep.Fits(unreported)])
	}
	if n := len(rep.Bundles); n > 0 {
		q.inFlight = rep.Bundles[n-1].Seq
		q.due = now.Add(q.backoff)
	}

	q.ackAt = 0
	fx.Reports = append(fx.Reports, rep)
}

// Next returns the time at which Tick should be called, or false if no call is needed.
func (q *Queue) Next() (mono.Instant, bool) {
	switch {
	case q.inFlight != 0 && q.ackAt != 0:
		return min(q.due, q.ackAt), true
	case q.inFlight != 0:
		return q.due, true
	}
	return q.ackAt, q.ackAt != 0
}
