package membership

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// beatEvery is how often a pilot gives a sign of life, and repeats requests.
const beatEvery = 2 * time.Second

// Request is what a worker asks of its pool.
type Request struct {
	Ticket uint64 // comes back with the answer
	Event  wire.MembershipEvent
}

// Answer answers a [Request]. It never comes before the event that it names.
type Answer struct {
	Ticket uint64
	wire.MembershipAnswer
}

// News is what a pilot's workers have not heard yet.
type News struct {
	Job     wire.JobID
	Events  []wire.MembershipEvent // the next ones, without a gap; not to be changed
	Answers []Answer
}

// A Replica is the pool at a pilot. It passes each request on exactly once, and hands each event
// out exactly once. Its methods return the message for the primary, or nil.
type Replica struct {
	id   wire.JobID
	life uint64
	have uint64

	queue  []Request // not answered
	sent   int       // how many of them are in the current batch
	batch  uint64
	early  []Answer // their events have not come yet
	beatAt time.Duration
}

// NewReplica returns a replica without events. A pilot that makes another one for the same job
// gives it a greater life.
func NewReplica(id wire.JobID, life uint64) *Replica { return &Replica{id: id, life: life} }

// Ask takes a valid request. The caller bounds how many are open at a time.
func (r *Replica) Ask(now time.Duration, q Request) *wire.MembershipRequests {
	r.queue = append(r.queue, q)
	if r.sent > 0 {
		return nil
	}
	return r.send(now)
}

// send returns the current batch, or begins the next one.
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
	return &wire.MembershipRequests{Job: r.id, Life: r.life, Have: r.have}
}

// Receive takes a message of the primary.
func (r *Replica) Receive(now time.Duration, m *wire.MembershipEvents) (News, *wire.MembershipRequests) {
	news := News{Job: r.id}
	if m.Life != r.life {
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

// Next returns when Tick is wanted.
func (r *Replica) Next() time.Duration { return r.beatAt }

// Tick lets time pass.
func (r *Replica) Tick(now time.Duration) *wire.MembershipRequests {
	if now < r.beatAt {
		return nil
	}
	return r.send(now)
}
