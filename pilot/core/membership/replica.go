package membership

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// beatEvery is the interval at which a pilot sends a heartbeat and retransmits its requests.
const beatEvery = 2 * time.Second

// Request is a worker's request to its job's membership service, for example to join or to enter an
// election.
type Request struct {
	Ticket uint64 // copied into the Answer
	Event  wire.MembershipEvent
}

// Answer is the response to a [Request]. It is never delivered before the event that it names.
type Answer struct {
	Ticket uint64
	wire.MembershipAnswer
}

// News holds the events and answers that have not yet been delivered to a pilot's workers.
type News struct {
	Job     wire.JobID
	Events  []wire.MembershipEvent // the next events, without a gap; read-only
	Answers []Answer
}

// A Replica is a pilot's copy of a job's membership state. It forwards each request exactly once and
// delivers each event exactly once. Its methods return the message to send to the job's managing node, or
// nil.
type Replica struct {
	id          wire.JobID
	incarnation uint64
	have        uint64

	queue  []Request // unanswered requests
	sent   int       // number of queued requests in the current batch
	batch  uint64
	early  []Answer // answers whose events have not arrived yet
	beatAt time.Duration
}

// NewReplica returns a replica without events. A pilot that creates
// another replica for the same job must pass a greater incarnation number.
func NewReplica(id wire.JobID, incarnation uint64) *Replica {
	return &Replica{id: id, incarnation: incarnation}
}

// Ask queues a valid request. The caller must limit the number of unanswered requests.
func (r *Replica) Ask(now time.Duration, q Request) *wire.MembershipRequests {
	r.queue = append(r.queue, q)
	if r.sent > 0 {
		return nil
	}
	return r.send(now)
}

// send returns a message with the current batch. If there is no current batch, it starts the next one.
func (r *Replica) send(now time.Duration) *wire.MembershipRequests {
	r.beatAt = now + beatEvery
	if r.sent == 0 && len(r.queue) > 0 {
		r.sent = min(len(r.queue), wire.MaxMembershipRequests)
		r.batch++
	}
	m := r.acknowledgement()
	for _, q := range r.queue[:r.sent] {
		m.Batch, m.Requests = r.batch, append(m.Requests, q.Event)
	}
	return m
}

func (r *Replica) acknowledgement() *wire.MembershipRequests {
	return &wire.MembershipRequests{Job: r.id, Life: r.incarnation, Have: r.have}
}

// Receive handles events and answers from the job's managing node.
func (r *Replica) Receive(now time.Duration, m *wire.MembershipEvents) (News, *wire.MembershipRequests) {
	news := News{Job: r.id}
	if m.Life != r.incarnation {
		return news, nil
	}
	if m.After <= r.have && r.have-m.After < uint64(len(m.Events)) {
		news.Events = m.Events[r.have-m.After:]
		r.have += uint64(len(news.Events))
	}
	if m.Batch == r.batch && len(m.Answers) == r.sent {
		for i, a := range m.Answers {
			r.early = append(r.early, Answer{r.queue[i].Ticket, a})
		}
		r.queue, r.sent = slices.Delete(r.queue, 0, r.sent), 0
	}
	early := r.early[:0]
	for _, a := range r.early {
		if a.Event <= r.have {
			news.Answers = append(news.Answers, a)
		} else {
			early = append(early, a)
		}
	}
	r.early = early
	switch {
	case r.sent == 0 && len(r.queue) > 0:
		return news, r.send(now)
	case len(m.Events) > 0:
		return news, r.acknowledgement()
	}
	return news, nil
}

// Next returns the time at which Tick should be called.
func (r *Replica) Next() time.Duration { return r.beatAt }

// Tick returns the next heartbeat, with the current batch of requests, if it is due.
func (r *Replica) Tick(now time.Duration) *wire.MembershipRequests {
	if now < r.beatAt {
		return nil
	}
	return r.send(now)
}
