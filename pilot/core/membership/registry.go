package membership

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxBytes limits the total size of the events that a job's workers may cause by sending signals, entering
// elections and suspecting other workers. Every pilot stores all events until the job ends.
const maxBytes = 8 << 20

// registry holds the state of a pool (the workers of a job that have joined) and turns their requests into
// events. Events are numbered from 1, and 0 means no event.
type registry struct {
	size      int // number of ranks in the job
	log       []wire.MembershipEvent
	spent     int // bytes counted against maxBytes
	members   map[wire.Attempt]*member
	elections map[string]*election

	present     int // number of members that have neither left nor died
	closedWorld bool
	closed      bool
	terminated  bool
}

type member struct {
	id                       wire.Attempt
	node                     wire.NodeID
	joined, suspected, ended uint64 // event numbers; 0 means no such event
	candidacies              map[string]bool
	won                      []*election
}

type election struct {
	name       string
	candidates []*member // in order of request
	elected    uint64    // number of the event that names the winner
}

// sizeOf returns an upper bound on the encoded size of e in bytes.
func sizeOf(e *wire.MembershipEvent) int {
	return 36 + len(e.Name) + len(e.Data) + len(e.Site) + len(e.Host) + 13*len(e.To)
}

// last returns the number of the newest event.
func (r *registry) last() uint64 { return uint64(len(r.log)) }

// add appends an event and returns its number. After the pool has terminated, it appends nothing and
// returns the number of the last event.
func (r *registry) add(e wire.MembershipEvent) uint64 {
	if !r.terminated {
		r.log = append(r.log, e)
	}
	return r.last()
}

// request handles a valid request from a worker on node.
func (r *registry) request(node wire.NodeID, q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	m := r.members[q.Member]
	switch {
	case r.terminated && (q.Kind == wire.MemberLeft || q.Kind == wire.MembershipTerminated):
		return r.last(), 0
	case r.terminated:
		return 0, wire.RefusedTerminated
	case m == nil && q.Kind == wire.MemberJoined:
		return r.join(node, q)
	case m == nil || m.node != node:
		return 0, wire.RefusedNotJoined
	case q.Kind == wire.MemberLeft || q.Kind == wire.MemberDied:
		r.end([]wire.MembershipEvent{*q})
		return m.ended, 0
	case m.ended != 0:
		return 0, wire.RefusedEnded
	}
	switch q.Kind {
	case wire.MemberJoined:
		return m.joined, 0
	case wire.MemberElected:
		return r.elect(m, q)
	case wire.MemberSignal:
		return r.signal(q)
	case wire.MemberMaybeDead:
		return r.handleSuspicion(q)
	case wire.MembershipTerminated:
		event = r.add(wire.MembershipEvent{Kind: q.Kind, Member: m.id, Data: q.Data})
		r.terminated = true
		return event, 0
	}
	return 0, wire.RefusedNotRequest
}

func (r *registry) join(node wire.NodeID, q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	switch {
	case r.closed:
		return 0, wire.RefusedClosed
	case len(r.members) > 0 && q.Closed != r.closedWorld:
		return 0, wire.RefusedOtherWorld
	}
	event = r.add(wire.MembershipEvent{Kind: q.Kind, Member: q.Member, Site: q.Site, Host: q.Host, Data: q.Data})
	r.members[q.Member] = &member{id: q.Member, node: node, joined: event}
	r.closedWorld = q.Closed
	r.present++
	if r.closedWorld && r.present == r.size {
		r.closed = true
		r.add(wire.MembershipEvent{Kind: wire.MembershipClosed})
	}
	return event, 0
}

// end removes members that have left or died at the same time. The elections that they had won are
// repeated only after all are removed, so that no removed member becomes the new winner.
func (r *registry) end(ends []wire.MembershipEvent) {
	var vacant []*election
	for _, e := range ends {
		if m := r.members[e.Member]; m != nil && m.ended == 0 {
			m.ended = r.add(wire.MembershipEvent{Kind: e.Kind, Member: m.id})
			r.present--
			vacant = append(vacant, m.won...)
		}
	}
	for _, e := range vacant {
		r.decide(e)
	}
}

// spend counts the size of q against maxBytes. It reports false, and counts nothing, if q does not fit.
func (r *registry) spend(q *wire.MembershipEvent) bool {
	if r.spent+sizeOf(q) > maxBytes {
		return false
	}
	r.spent += sizeOf(q)
	return true
}

func (r *registry) elect(m *member, q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	e := r.elections[q.Name]
	if m.candidacies[q.Name] {
		return e.elected, 0
	}
	if !r.spend(q) {
		return 0, wire.RefusedFull
	}
	if e == nil {
		e = &election{name: q.Name}
		r.elections[q.Name] = e
	}
	if m.candidacies == nil {
		m.candidacies = make(map[string]bool)
	}
	m.candidacies[q.Name] = true
	e.candidates = append(e.candidates, m)
	if e.elected == 0 {
		r.decide(e)
	}
	return e.elected, 0
}

// decide elects the oldest candidate that is not suspected, or the oldest candidate if all are suspected.
func (r *registry) decide(e *election) {
	e.elected = 0
	e.candidates = slices.DeleteFunc(e.candidates, func(m *member) bool { return m.ended != 0 })
	if len(e.candidates) == 0 {
		return
	}
	m := e.candidates[max(0, slices.IndexFunc(e.candidates, func(m *member) bool { return m.suspected == 0 }))]
	m.won = append(m.won, e)
	e.elected = r.add(wire.MembershipEvent{Kind: wire.MemberElected, Member: m.id, Name: e.name})
}

func (r *registry) signal(q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	if slices.ContainsFunc(q.To, func(id wire.Attempt) bool { return r.members[id] == nil }) {
		return 0, wire.RefusedNoSuchMember
	}
	if !r.spend(q) {
		return 0, wire.RefusedFull
	}
	return r.add(wire.MembershipEvent{Kind: q.Kind, Member: q.Member, Name: q.Name, Data: q.Data, To: q.To}), 0
}

// handleSuspicion handles one worker's report that another worker may be dead.
func (r *registry) handleSuspicion(q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	if len(q.To) != 1 || r.members[q.To[0]] == nil {
		return 0, wire.RefusedNoSuchMember
	}
	m := r.members[q.To[0]]
	if m.ended != 0 {
		return m.ended, 0
	}
	if m.suspected == 0 && !r.spend(q) {
		return 0, wire.RefusedFull
	}
	r.suspect(m)
	return m.suspected, 0
}

func (r *registry) suspect(m *member) {
	if m.ended == 0 && m.suspected == 0 {
		m.suspected = r.add(wire.MembershipEvent{Kind: wire.MemberMaybeDead, Member: m.id})
	}
}

// refute marks a suspected worker m as alive again, if its pilot has received the event that announced the
// suspicion. have is the number of events that the pilot has received.
func (r *registry) refute(m *member, have uint64) {
	if m.ended == 0 && m.suspected != 0 && have >= m.suspected {
		m.suspected = 0
		r.add(wire.MembershipEvent{Kind: wire.MemberAlive, Member: m.id})
	}
}
