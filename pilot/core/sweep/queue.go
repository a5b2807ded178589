package sweep

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Rhythms of the messages between a Dispatcher and a Queue.
const (
	quietPause = maxBundleWait + 200*time.Millisecond // for a message that is due anyway, before one tells only what was seen, or is at home
)

// repeatBackoff paces the retransmission of unanswered orders and reports.
var repeatBackoff = backoff.Policy{First: 4 * time.Second, Max: 30 * time.Second}

// everything is what a pilot takes back that has to leave.
var everything = []wire.Range{{Count: wire.MaxTasks}}

// Queue is what a pilot knows of the tasks of one sweep: that is between its primary and the executor,
// which has the tasks that wait and those that run.
type Queue struct {
	job     wire.JobID
	life    uint64
	greeted bool // the primary knows of this life
	term    uint32
	seen    uint64        // the newest batch
	seenAt  time.Duration // when it came
	tellAt  time.Duration // when the primary is to know that; 0: it does
	running int           // tasks that the executor has not answered
	leaving bool

	record
	joining  bool // see [Queue.Joining]
	followed bool // it has had another primary
	managed  bool // the primary is a manager, which cannot have results removed

	bundles []wire.Bundle   // that are not at home
	handed  map[uint64]bool // of them, those that the hub has
	known   uint64          // the newest that the primary knows of
	last    uint64          // the newest of all
	home    uint64
	flying  uint64 // the newest in the report on its way; 0: there is none
	due     time.Duration
	backoff time.Duration
}

// NewQueue returns the queue of a job that a pilot has got workers of. Life is more than that of any queue
// which the pilot had for the job before.
func NewQueue(job wire.JobID, life uint64) *Queue { return &Queue{job: job, life: life} }

// Tasks takes the primary's message.
func (q *Queue) Tasks(now time.Duration, m *wire.Tasks, fx *Effects) {
	seen := q.seen
	if m.Term > q.term {
		seen = 0
	}
	switch {
	case q.joining, m.Term < q.term:
		return
	case (m.Life != 0 || q.followed) && m.Life != q.life, m.After > seen, m.Known > q.last:
		// It is for what this pilot was before. The primary sees that when it is told of this life.
		fx.Reports = append(fx.Reports, &wire.TaskReport{Job: q.job, Term: m.Term, Life: q.life})
		return
	case m.Term > q.term && q.term != 0:
		q.Recall(fx)
		q.flying = 0
	}
	q.greeted = q.greeted || m.Life == q.life
	first := m.Term > q.term
	q.term, q.seen = m.Term, seen
	for _, b := range m.Batches {
		if b.Seq > q.seen {
			q.seen, q.seenAt = b.Seq, now
			q.take(b, fx)
			if q.leaving {
				q.Recall(fx)
			}
		}
	}
	switch {
	case len(m.Batches) == 0:
	case first || q.seen == seen: // the primary measures the way, or does not know yet
		q.tellAt = max(now, 1)
	case q.tellAt == 0:
		q.tellAt = now + quietPause
	}
	q.known = max(q.known, m.Known)
	if m.Known >= q.flying {
		q.flying = 0
	}
	if m.Home > q.home && !q.managed {
		for ; q.home < m.Home; q.home++ {
			q.wentHome(&q.bundles[0])
			delete(q.handed, q.home+1)
			q.bundles[0], q.bundles = wire.Bundle{}, q.bundles[1:]
		}
		fx.BundleAcks = append(fx.BundleAcks, BundleAck{q.job, q.home})
	}
	q.Tick(now, fx)
}

func (q *Queue) take(b wire.Batch, fx *Effects) {
	if !b.Recall {
		for _, r := range b.Ranges {
			q.running += int(r.Count)
			q.held = append(q.held, wire.HeldTasks{Tasks: r, Attempt: b.Attempt})
		}
	}
	fx.TaskBatches = append(fx.TaskBatches, TaskBatch{q.job, b})
}

// Ended takes the executor's next bundle.
func (q *Queue) Ended(now time.Duration, b wire.Bundle, fx *Effects) {
	if b.Seq != q.last+1 {
		return
	}
	b.Ended = slices.Clone(b.Ended) // the executor may still read its own
	b.Clip()
	q.last = b.Seq
	q.running -= len(b.Ended)
	for _, e := range b.Ended {
		q.answered(e)
	}
	q.bundles = append(q.bundles, b)
	q.Tick(now, fx)
}

// Hold takes a bundle of another pilot, for a hub. It returns its number here.
func (q *Queue) Hold(now time.Duration, pilot wire.NodeID, b wire.Bundle, fx *Effects) (seq uint64) {
	b.Seq, b.Of = q.last+1, pilot
	q.term = max(q.term, 1) // nobody gives it tasks
	q.running += len(b.Ended)
	q.Ended(now, b, fx)
	return b.Seq
}

// Drain takes back all tasks that have not begun, for the pilot leaves.
func (q *Queue) Drain(fx *Effects) {
	if !q.leaving {
		q.leaving = true
		q.Recall(fx)
	}
}

// Len returns how many tasks have not ended.
func (q *Queue) Len() int { return max(0, q.running) }

// Recall takes back all tasks that have not begun. The pilot may get others later.
func (q *Queue) Recall(fx *Effects) { q.take(wire.Batch{Ranges: everything, Recall: true}, fx) }

// Idle reports whether every task has ended.
func (q *Queue) Idle() bool { return q.running <= 0 }

// Waits reports whether something that tasks left is not known to be at home.
func (q *Queue) Waits() bool { return q.home != q.last }

// Empty reports whether every task has ended, and what they left is at home.
func (q *Queue) Empty() bool { return q.Idle() && !q.Waits() }

// Renewed tells that the primary has given a sign of life: one that does not know of this queue learns of it.
func (q *Queue) Renewed(now time.Duration, fx *Effects) {
	if !q.greeted {
		fx.Reports = append(fx.Reports, &wire.TaskReport{Job: q.job, Term: max(q.term, 1), Life: q.life})
	}
}

// Up tells that the primary can be reached (again).
func (q *Queue) Up(now time.Duration, fx *Effects) {
	q.flying = 0
	q.Tick(now, fx)
}

// Tick lets time pass. It is wanted at [Queue.Next].
func (q *Queue) Tick(now time.Duration, fx *Effects) {
	switch {
	case q.term == 0, q.joining:
		return
	case q.flying == 0 && q.known < q.last:
		q.backoff = repeatBackoff.First
	case q.flying != 0 && now >= q.due:
		q.backoff = repeatBackoff.Next(q.backoff)
	case q.tellAt == 0 || now < q.tellAt:
		return
	}
	rep := &wire.TaskReport{Job: q.job, Term: q.term, Life: q.life, Seen: q.seen}
	if q.seen > 0 {
		rep.Delay = min(now-q.seenAt, wire.MaxTime)
	}
	if q.flying == 0 || now >= q.due {
		news := q.bundles[q.known-q.home:]
		rep.Bundles = slices.Clone(news[:rep.Fits(news)])
	}
	if n := len(rep.Bundles); n > 0 {
		q.flying, q.due = rep.Bundles[n-1].Seq, now+q.backoff
	}
	q.tellAt = 0
	fx.Reports = append(fx.Reports, rep)
}

// Next returns when Tick is wanted; false means never.
func (q *Queue) Next() (time.Duration, bool) {
	switch {
	case q.flying != 0 && q.tellAt != 0:
		return min(q.due, q.tellAt), true
	case q.flying != 0:
		return q.due, true
	}
	return q.tellAt, q.tellAt != 0
}
