package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxRecent is the minimum number of successful tasks that a pilot remembers after their results were
// delivered. A node that takes over from the launcher has a task list that is some seconds old, and could
// otherwise run them again.
const maxRecent = 4096

// record is the state that a pilot sends to a sweep's new primary, in addition to its undelivered results.
type record struct {
	held   []heldTasks // unanswered tasks, in the order in which they run
	recent []uint32
}

type heldTasks struct {
	wire.HeldTasks
	since mono.Instant // when the pilot received them
}

// HeldSince returns when the pilot received the oldest task that has not ended. It returns false if there is none.
func (q *Queue) HeldSince() (mono.Instant, bool) {
	if len(q.held) == 0 {
		return 0, false
	}
	return q.held[0].since, true
}

// answered removes a task from r.held. The task is usually near the front.
func (r *record) answered(e wire.TaskEnd) {
	for i := range r.held {
		h := &r.held[i].Tasks
		if r.held[i].Attempt != e.Attempt || e.Index < h.First || e.Index-h.First >= h.Count {
			continue
		}

		rest := wire.Range{First: e.Index + 1, Count: h.First + h.Count - e.Index - 1}
		h.Count = e.Index - h.First
		switch {
		case h.Count == 0 && rest.Count == 0:
			r.held = slices.Delete(r.held, i, i+1)
		case h.Count == 0:
			*h = rest
		case rest.Count > 0:
			later := r.held[i]
			later.Tasks = rest
			r.held = slices.Insert(r.held, i+1, later)
		}

		return
	}
}

func (r *record) noteDelivered(b *wire.Bundle) {
	for _, e := range b.Ended {
		if e.Exit.OK() {
			r.recent = append(r.recent, e.Index)
		}
	}
	if len(r.recent) > 2*maxRecent {
		r.recent = slices.Delete(r.recent, 0, len(r.recent)-maxRecent)
	}
}

// Follow starts a new incarnation of the queue, because another node now manages the sweep. The tasks
// continue. The queue reports no results until [Queue.Rejoined] is called.
func (q *Queue) Follow(now mono.Instant, manager bool) {
	q.incarnation = max(q.incarnation+1, uint64(now))
	q.joining = true
	q.followed = true
	q.managed = manager
	q.seen = 0
	q.ackAt = 0
	q.inFlight = 0
	q.known = q.delivered
	q.acknowledged = q.delivered
}

// UnderManager records that a new queue gets its tasks from a node that stands in for the launcher.
func (q *Queue) UnderManager() { q.managed = true }

// Joining reports whether the sweep's new primary has yet to answer the Rejoin message.
func (q *Queue) Joining() bool { return q.joining }

// Rejoin returns the message for the sweep's new primary, with the tasks that this pilot has or recently finished.
// The caller adds the workers.
func (q *Queue) Rejoin() *wire.Rejoin {
	var held []wire.HeldTasks
	for _, h := range q.held[:min(len(q.held), wire.MaxTaskRanges)] {
		held = append(held, h.HeldTasks)
	}
	return &wire.Rejoin{Job: q.job, Life: q.incarnation, Delivered: q.delivered, Last: q.last,
		Held: held, Done: wire.TaskSetOf(RangesOf(q.recent))}
}

// Rejoined handles the answer of the sweep's new primary, and reports whether the queue was waiting for it.
func (q *Queue) Rejoined(now mono.Instant, m *wire.Rejoined, fx *Effects) bool {
	if !q.joining || m.Life != q.incarnation {
		return false
	}
	q.joining = false
	q.greeted = true
	q.term = m.Term
	q.Tick(now, fx)
	return true
}
