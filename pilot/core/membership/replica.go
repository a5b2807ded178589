package membership

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// beatEvery is the interval at which a pilot sends a heartbeat and retransmits its requests.
const beatEvery = 2 * time.Second

// uploadBytes is the target size of the part of its log that a pilot sends in one message.
const uploadBytes = 128 << 10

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

	// Diverged means that the workers have received events that the job's log lacks. The pilot must drop
	// the job.
	Diverged bool
}

// A Replica is a pilot's copy of a job's membership state. Each of its requests takes effect exactly once,
// and it delivers each event exactly once, also if the job's primary changes. Its methods return the
// message to send to the primary, or nil.
type Replica struct {
	id          wire.JobID
	incarnation uint64
	primary     wire.NodeID
	term        uint64

	log [][]wire.MembershipEvent // the events, in the parts in which they arrived
	tip tip

	serial      uint64
	queue       []Request // unanswered requests
	sent        int       // number of queued requests in the current batch
	batch       uint64
	early       []earlyAnswer
	candidacies map[candidacy]uint64 // the serial numbers of the local members' accepted candidacies
	beatAt      mono.Instant
}

// An earlyAnswer waits for the events on which it depends. They may be lost with the primary.
type earlyAnswer struct {
	request Request
	answer  wire.MembershipAnswer
	needs   uint64 // number of the newest such event
}

type candidacy struct {
	member wire.Attempt
	name   string
}

// NewReplica returns a replica without events. A pilot that creates
// another replica for the same job must pass a greater incarnation number.
func NewReplica(id wire.JobID, incarnation uint64, primary wire.NodeID) *Replica {
	return &Replica{id: id, incarnation: incarnation, primary: primary, candidacies: make(map[candidacy]uint64)}
}

// Follow sets the job's primary. The caller must pass only the messages of that node to Receive.
func (r *Replica) Follow(primary wire.NodeID) {
	if primary != r.primary {
		r.primary = primary
		r.beginTerm(0)
	}
}

// beginTerm queues everything that the log of a new term may lack: the candidacies, and the requests whose
// answers have not been delivered.
func (r *Replica) beginTerm(term uint64) {
	var queue []Request
	bySerial := func(a, b candidacy) int { return cmp.Compare(r.candidacies[a], r.candidacies[b]) }
	for _, c := range slices.SortedFunc(maps.Keys(r.candidacies), bySerial) {
		queue = append(queue, Request{Event: wire.MembershipEvent{Kind: wire.MemberElected, Member: c.member, Name: c.name}})
	}
	for _, a := range r.early {
		queue = append(queue, a.request)
	}
	queue = append(queue, slices.DeleteFunc(r.queue, isRepeatedCandidacy)...)

	r.term = term
	r.queue = queue
	r.sent = 0
	r.early = nil
	r.beatAt = 0
}

func isRepeatedCandidacy(q Request) bool { return q.Event.Serial == 0 }

// Ask queues a valid request. The caller must limit the number of unanswered requests.
func (r *Replica) Ask(now mono.Instant, q Request) *wire.MembershipRequests {
	r.serial++
	q.Event.Serial = r.serial
	r.queue = append(r.queue, q)
	if r.sent > 0 {
		return nil
	}
	return r.send(now)
}

// send returns a message with the current batch. If there is no current batch, it starts the next one.
func (r *Replica) send(now mono.Instant) *wire.MembershipRequests {
	r.beatAt = now.Add(beatEvery)
	if r.sent == 0 && len(r.queue) > 0 {
		r.sent = min(len(r.queue), wire.MaxMembershipRequests)
		r.batch++
	}
	m := r.acknowledgement()
	for _, q := range r.queue[:r.sent] {
		m.Batch = r.batch
		m.Requests = append(m.Requests, q.Event)
	}
	return m
}

func (r *Replica) acknowledgement() *wire.MembershipRequests {
	return &wire.MembershipRequests{Job: r.id, Life: r.incarnation, Term: r.term, Have: r.tip.have, Hash: r.tip.hash}
}

// upload returns a message with the part of the log that starts at the event with the number first.
func (r *Replica) upload(first uint64) *wire.MembershipRequests {
	m := r.acknowledgement()
	m.First = first
	skip := first - 1
	size := 0
	for _, part := range r.log {
		n := min(skip, uint64(len(part)))
		skip -= n
		for _, e := range part[n:] {
			if size >= uploadBytes || len(m.Log) == wire.MaxMembershipEvents {
				return m
			}
			m.Log = append(m.Log, e)
			size += sizeOf(&e)
		}
	}
	return m
}

// Receive handles a message from the job's primary.
func (r *Replica) Receive(now mono.Instant, m *wire.MembershipEvents) (News, *wire.MembershipRequests) {
	news := News{Job: r.id}
	switch {
	case m.Life != r.incarnation || m.Term < r.term:
		return news, nil
	case m.Diverged:
		news.Diverged = true
		return news, nil
	case m.Term > r.term:
		r.beginTerm(m.Term)
		return news, r.send(now)
	case m.Fetch != 0:
		return news, r.upload(m.Fetch)
	}

	if len(m.Events) > 0 && r.tip == (tip{m.After, m.Base}) {
		news.Events = m.Events
		r.log = append(r.log, m.Events)
		r.tip = tip{m.After + uint64(len(m.Events)), m.Hash}
	}
	if m.Batch == r.batch && len(m.Answers) == r.sent {
		for i, a := range m.Answers {
			if !isRepeatedCandidacy(r.queue[i]) {
				r.early = append(r.early, earlyAnswer{r.queue[i], a, cmp.Or(a.Event, m.Last)})
			}
		}
		r.queue = slices.Delete(r.queue, 0, r.sent)
		r.sent = 0
	}
	news.Answers = r.takeAnswers()

	switch {
	case r.sent == 0 && len(r.queue) > 0:
		return news, r.send(now)
	case len(m.Events) > 0:
		return news, r.acknowledgement()
	}
	return news, nil
}

// takeAnswers removes and returns the answers whose events have arrived.
func (r *Replica) takeAnswers() (answers []Answer) {
	early := r.early[:0]
	for _, a := range r.early {
		if a.needs > r.tip.have {
			early = append(early, a)
			continue
		}
		answers = append(answers, Answer{a.request.Ticket, a.answer})

		switch e := a.request.Event; {
		case e.Kind == wire.MemberElected && a.answer.Refusal == 0:
			r.candidacies[candidacy{e.Member, e.Name}] = e.Serial
		case e.Kind == wire.MemberLeft || e.Kind == wire.MemberDied:
			maps.DeleteFunc(r.candidacies, func(c candidacy, _ uint64) bool { return c.member == e.Member })
		}
	}
	r.early = early
	return answers
}

// Next returns the time at which Tick should be called.
func (r *Replica) Next() mono.Instant { return r.beatAt }

// Tick returns the next heartbeat, with the current batch of requests, if it is due.
func (r *Replica) Tick(now mono.Instant) *wire.MembershipRequests {
	if now < r.beatAt {
		return nil
	}
	return r.send(now)
}
