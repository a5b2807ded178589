package membership

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxBytes limits the total size of the events that a job's workers may cause by sending signals, entering
// elections and suspecting other workers. Every pilot stores all events until the job ends.
const maxBytes = 8 << 20

// maxRecoveredBytes replaces maxBytes for the events and candidacies that an earlier primary has accepted.
// It is larger, because new requests may use up maxBytes before a pilot has repeated its candidacies.
const maxRecoveredBytes = 2 * maxBytes

// registry holds the state of a pool (the workers of a job that have joined) and turns their requests into
// events. Events are numbered from 1, and 0 means no event.
//
// The state follows from the log, except for the members' pilots and the candidates that have not won.
type registry struct {
	size      int // number of ranks in the job
	log       []wire.MembershipEvent
	hashes    []wire.MembershipHash // hashes[n] covers the first n events
	spent     int                   // bytes counted against maxBytes
	members   map[wire.Attempt]*member
	elections map[string]*election
	caused    map[cause]uint64 // the events of the requests that are not idempotent

	present     int // number of members that have neither left nor died
	closedWorld bool
	closed      bool
	terminated  bool
}

// A cause identifies a request.
type cause struct {
	by     wire.Attempt
	serial uint64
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

func newRegistry(size int) *registry {
	return &registry{
		size:      size,
		hashes:    make([]wire.MembershipHash, 1),
		members:   make(map[wire.Attempt]*member),
		elections: make(map[string]*election),
		caused:    make(map[cause]uint64),
	}
}

// sizeOf returns an upper bound on the encoded size of e in bytes.
func sizeOf(e *wire.MembershipEvent) int {
	size := 36 + len(e.Name) + len(e.Data) + len(e.Site) + len(e.Host) + 13*len(e.To)
	if e.Serial != 0 || e.By != (wire.Attempt{}) {
		size += 24
	}
	if e.Pilot != 0 {
		size += 4
	}
	return size
}

// chain returns the hash of the log that consists of a log with the hash before, followed by e.
func chain(before wire.MembershipHash, e *wire.MembershipEvent) wire.MembershipHash {
	b := append(make([]byte, 0, 256), before[:]...)
	b = append(b, byte(e.Kind), 0)
	if e.Closed {
		b[len(b)-1] = 1
	}
	b = binary.AppendUvarint(b, e.Serial)
	b = binary.BigEndian.AppendUint16(b, e.Pilot)
	for _, text := range []string{e.Name, e.Data, e.Site, e.Host} {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	for _, a := range append([]wire.Attempt{e.Member, e.By}, e.To...) {
		b = binary.BigEndian.AppendUint64(b, uint64(a.Rank)<<32|uint64(a.Attempt))
	}
	sum := sha256.Sum256(b)
	return wire.MembershipHash(sum[:len(before)])
}

// A tip identifies a log by its length and hash.
type tip struct {
	have uint64
	hash wire.MembershipHash
}

// extends reports whether the log t is a prefix of the registry's log.
func (r *registry) extends(t tip) bool { return t.have <= r.last() && r.hashes[t.have] == t.hash }

// last returns the number of the newest event.
func (r *registry) last() uint64 { return uint64(len(r.log)) }

// add appends an event, applies it to the state, and returns its number. After the pool has terminated, it appends nothing and
// returns the number of the last event.
func (r *registry) add(e wire.MembershipEvent) uint64 {
	if r.terminated {
		return r.last()
	}

	r.hashes = append(r.hashes, chain(r.hashes[r.last()], &e))
	r.log = append(r.log, e)
	number := r.last()
	if e.Serial != 0 {
		r.caused[cause{e.By, e.Serial}] = number
	}

	m := r.members[e.Member]
	switch e.Kind {
	case wire.MemberJoined:
		r.members[e.Member] = &member{id: e.Member, joined: number}
		r.closedWorld = e.Closed
		r.present++
	case wire.MemberLeft, wire.MemberDied:
		m.ended = number
		r.present--
		for _, won := range m.won {
			won.elected = 0
		}
	case wire.MemberMaybeDead:
		m.suspected = number
	case wire.MemberAlive:
		m.suspected = 0
	case wire.MemberElected:
		won := r.enter(m, e.Name)
		won.elected = number
		m.won = append(m.won, won)
	case wire.MembershipClosed:
		r.closed = true
	case wire.MembershipTerminated:
		r.terminated = true
	}
	return number
}

// replay appends an event from a pilot's log. It reports false, and appends nothing, if no registry in
// this state could have ordered the event.
func (r *registry) replay(e wire.MembershipEvent) bool {
	if r.terminated || r.closingDue() != (e.Kind == wire.MembershipClosed) {
		return false
	}

	m := r.members[e.Member]
	valid := m != nil && m.ended == 0
	switch e.Kind {
	case wire.MemberJoined:
		valid = m == nil && int(e.Member.Rank) < r.size && r.refuseJoin(&e) == 0
	case wire.MembershipClosed:
		valid = true
	case wire.MemberAlive:
		valid = valid && m.suspected != 0
	case wire.MemberMaybeDead:
		valid = valid && m.suspected == 0 && (e.Serial == 0 || r.spend(&e, maxRecoveredBytes))
	case wire.MemberElected:
		vacant := r.elections[e.Name] == nil || r.elections[e.Name].elected == 0
		valid = valid && vacant && r.spend(&e, maxRecoveredBytes)
	case wire.MemberSignal:
		valid = valid && r.knowsAll(e.To) && r.spend(&e, maxRecoveredBytes)
	}
	if valid {
		r.add(e)
	}
	return valid
}

// request handles a valid request from a worker on node.
func (r *registry) request(node wire.NodeID, q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	m := r.members[q.Member]
	earlier := r.caused[cause{q.Member, q.Serial}]
	switch {
	case earlier != 0:
		return earlier, 0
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
		return r.add(wire.MembershipEvent{Kind: q.Kind, Member: m.id, Data: q.Data}), 0
	}
	return 0, wire.RefusedNotRequest
}

func (r *registry) join(node wire.NodeID, q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	refusal = r.refuseJoin(q)
	if refusal != 0 {
		return 0, refusal
	}

	event = r.add(wire.MembershipEvent{
		Kind:   q.Kind,
		Member: q.Member,
		Site:   q.Site,
		Host:   q.Host,
		Data:   q.Data,
		Closed: q.Closed,
		Pilot:  shortID(node),
	})
	r.members[q.Member].node = node
	r.closeIfDue()
	return event, 0
}

func shortID(node wire.NodeID) uint16 { return binary.BigEndian.Uint16(node[:]) }

// joinedOn reports whether m has joined on the given pilot.
func (r *registry) joinedOn(m *member, pilot wire.NodeID) bool {
	return r.log[m.joined-1].Pilot == shortID(pilot)
}

func (r *registry) refuseJoin(q *wire.MembershipEvent) wire.MembershipRefusal {
	switch {
	case r.closed:
		return wire.RefusedClosed
	case len(r.members) > 0 && q.Closed != r.closedWorld:
		return wire.RefusedOtherWorld
	}
	return 0
}

// closingDue reports whether the last event has completed a closed world.
func (r *registry) closingDue() bool { return r.closedWorld && r.present == r.size && !r.closed }

func (r *registry) closeIfDue() {
	if r.closingDue() {
		r.add(wire.MembershipEvent{Kind: wire.MembershipClosed})
	}
}

// end removes members that have left or died at the same time. The elections that they had won are
// repeated only after all are removed, so that no removed member becomes the new winner.
func (r *registry) end(ends []wire.MembershipEvent) {
	var vacant []*election
	for _, e := range ends {
		if m := r.members[e.Member]; m != nil && m.ended == 0 {
			r.add(wire.MembershipEvent{Kind: e.Kind, Member: m.id})
			vacant = append(vacant, m.won...)
		}
	}
	for _, e := range vacant {
		r.decide(e)
	}
}

// spend adds the size of q to the bytes spent. It reports false, and adds nothing, if that exceeds limit.
func (r *registry) spend(q *wire.MembershipEvent, limit int) bool {
	if r.spent+sizeOf(q) > limit {
		return false
	}
	r.spent += sizeOf(q)
	return true
}

func (r *registry) elect(m *member, q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	limit := maxBytes
	if q.Serial == 0 {
		limit = maxRecoveredBytes
	}
	if !m.candidacies[q.Name] && !r.spend(q, limit) {
		return 0, wire.RefusedFull
	}

	e := r.enter(m, q.Name)
	if e.elected == 0 {
		r.decide(e)
	}
	return e.elected, 0
}

// enter makes m a candidate in the election of the given name, unless it is one, and returns the election.
func (r *registry) enter(m *member, name string) *election {
	e := r.elections[name]
	if e == nil {
		e = &election{name: name}
		r.elections[name] = e
	}
	if m.candidacies == nil {
		m.candidacies = make(map[string]bool)
	}
	if !m.candidacies[name] {
		m.candidacies[name] = true
		e.candidates = append(e.candidates, m)
	}
	return e
}

// decide elects the oldest candidate that is not suspected, or the oldest candidate if all are suspected.
func (r *registry) decide(e *election) {
	e.candidates = slices.DeleteFunc(e.candidates, func(m *member) bool { return m.ended != 0 })
	if len(e.candidates) == 0 {
		return
	}
	m := e.candidates[max(0, slices.IndexFunc(e.candidates, func(m *member) bool { return m.suspected == 0 }))]
	r.add(wire.MembershipEvent{Kind: wire.MemberElected, Member: m.id, Name: e.name})
}

// knowsAll reports whether all of ids have joined at some time.
func (r *registry) knowsAll(ids []wire.Attempt) bool {
	return !slices.ContainsFunc(ids, func(id wire.Attempt) bool { return r.members[id] == nil })
}

func (r *registry) signal(q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	if !r.knowsAll(q.To) {
		return 0, wire.RefusedNoSuchMember
	}
	e := wire.MembershipEvent{Kind: q.Kind, Member: q.Member, Name: q.Name, Data: q.Data, To: q.To, Serial: q.Serial, By: q.Member}
	if !r.spend(&e, maxBytes) {
		return 0, wire.RefusedFull
	}
	return r.add(e), 0
}

// handleSuspicion handles one worker's report that another worker may be dead.
func (r *registry) handleSuspicion(q *wire.MembershipEvent) (event uint64, refusal wire.MembershipRefusal) {
	if len(q.To) != 1 || r.members[q.To[0]] == nil {
		return 0, wire.RefusedNoSuchMember
	}

	m := r.members[q.To[0]]
	e := wire.MembershipEvent{Kind: q.Kind, Member: m.id, Serial: q.Serial, By: q.Member}
	switch {
	case m.ended != 0:
		return m.ended, 0
	case m.suspected != 0:
		return m.suspected, 0
	case !r.spend(&e, maxBytes):
		return 0, wire.RefusedFull
	}
	return r.add(e), 0
}

func (r *registry) suspect(m *member) {
	if m.ended == 0 && m.suspected == 0 {
		r.add(wire.MembershipEvent{Kind: wire.MemberMaybeDead, Member: m.id})
	}
}

// refute marks a suspected worker m as alive again, if its pilot has received the event that announced the
// suspicion. have is the number of events that the pilot has received.
func (r *registry) refute(m *member, have uint64) {
	if m.ended == 0 && m.suspected != 0 && have >= m.suspected {
		r.add(wire.MembershipEvent{Kind: wire.MemberAlive, Member: m.id})
	}
}
