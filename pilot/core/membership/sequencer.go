package membership

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	// round is the unit of the timeouts. They count rounds, not elapsed time, so that a node that was
	// suspended does not suspect workers of being dead when it resumes.
	round         = time.Second
	suspectRounds = 6  // rounds without a message from a pilot until its workers are suspected of being dead
	firstRepeat   = 2  // rounds until events are retransmitted
	lastRepeat    = 16 // maximum rounds between retransmissions; the delay doubles each time

	batchBytes   = 32 << 10  // target size of the events in one message
	siteWindow   = 512 << 10 // limit on bytes in flight to a site, whose pilots share a link to the job's primary
	messageBytes = 112       // size of a message without events
	// sendPause is the pause after sending events to the pilots, per message sent. A job with many pilots
	// therefore sends larger batches.
	sendPause = 50 * time.Microsecond
)

// Job is the interface through which a [Sequencer] queries the state of its job.
type Job interface {
	// Acting reports whether the primary may decide. It is false while the primary holds a roll call after
	// a takeover, and while it lacks a majority of the workers.
	Acting() bool
	// Granted reports whether a pilot has workers of the job.
	Granted(pilot wire.NodeID) bool
	// Pilots returns the number of pilots that have workers of the job.
	Pilots() int
	// Locate returns the pilot on which a runs. If a does not run, it returns zero, and whether a is known
	// to have succeeded.
	Locate(a wire.Attempt) (pilot wire.NodeID, succeeded bool)
}

// Send is a message for a pilot.
type Send struct {
	To  wire.NodeID
	Msg *wire.MembershipEvents
}

// A Sequencer is the membership service on a job's primary. It orders the events and sends
// them to the pilots.
type Sequencer struct {
	id  wire.JobID
	job Job
	reg *registry

	term        uint64
	interrupted bool          // another primary may have ordered events, and the recovery has not started
	recovery    *recovery     // nil unless the log is being recovered
	diverged    []wire.NodeID // fenced pilots that the caller has not been told of

	pilots         map[wire.NodeID]*follower
	queue          []*follower    // all pilots, least recently served first
	awaitingEvents []*follower    // pilots whose answers wait for events, in order of request
	inFlight       map[string]int // bytes in flight, by site

	flushed uint64 // the newest event at the last flush
	ready   bool   // a pilot has become ready for more events since the last flush
	flushAt mono.Instant
	roundAt mono.Instant
}

// follower is the state of a pilot that receives the events.
type follower struct {
	node        wire.NodeID
	site        string
	members     []*member
	heard       bool // the pilot has sent a message in this term
	diverged    bool // the pilot is fenced
	incarnation uint64
	have        uint64
	batch       uint64                  // number of the last batch handled
	answers     []wire.MembershipAnswer // answers to the last batch of requests
	awaits      uint64                  // newest event that the answers name; 0 if not in Sequencer.awaitingEvents
	silence     int                     // rounds since the pilot's last message

	inFlight int // size in bytes of the unacknowledged message with events; there is at most one
	age      int // age of the unacknowledged message in rounds
	timeout  int // age in rounds at which the unacknowledged message is considered lost
}

// NewSequencer returns a Sequencer without members for a job with size ranks. If the job has had another
// primary, the caller must call [Sequencer.Interrupt] first.
func NewSequencer(now mono.Instant, id wire.JobID, size int, job Job) *Sequencer {
	return &Sequencer{
		id:       id,
		job:      job,
		reg:      newRegistry(size),
		pilots:   make(map[wire.NodeID]*follower),
		inFlight: make(map[string]int),
		roundAt:  now.Add(round),
	}
}

// Interrupt records that another primary may have ordered events. The Sequencer orders nothing until it
// has recovered the log from the pilots. It interrupts itself when it finds that the job is not acting.
func (s *Sequencer) Interrupt() { s.interrupted = true }

// acting reports whether the job is acting. After an interruption, it starts a new term and its recovery.
func (s *Sequencer) acting(now mono.Instant) bool {
	if !s.job.Acting() {
		s.Interrupt()
		return false
	}
	if s.interrupted {
		s.interrupted = false
		s.term = max(s.term, uint64(now)) + 1 // greater than the terms of this node's earlier Sequencers
		s.recovery = newRecovery(s.reg)
		s.queue = nil
		s.awaitingEvents = nil
		clear(s.pilots)
		clear(s.inFlight)
	}
	return true
}

// message returns an empty message for a pilot.
func (s *Sequencer) message(incarnation uint64) *wire.MembershipEvents {
	return &wire.MembershipEvents{Job: s.id, Life: incarnation, Term: s.term}
}

// follower returns the state of a pilot, and adds it if it is new.
func (s *Sequencer) follower(node wire.NodeID) *follower {
	f := s.pilots[node]
	if f == nil {
		f = &follower{node: node}
		s.pilots[node] = f
		s.queue = append(s.queue, f)
	}
	return f
}

// Receive handles a message from a pilot at site, and returns the reply or nil. It ignores pilots that
// have no workers of the job.
func (s *Sequencer) Receive(now mono.Instant, from wire.NodeID, site string, m *wire.MembershipRequests) *wire.MembershipEvents {
	if !s.acting(now) {
		return nil
	}

	f := s.pilots[from]
	switch {
	case f != nil && f.diverged && m.Life == f.incarnation:
		return s.fence(f)
	case !s.job.Granted(from) || (f != nil && m.Life < f.incarnation):
		return nil
	case m.Term != s.term:
		return s.message(m.Life)
	case s.recovery == nil:
		return s.serve(from, site, m)
	case s.recovery.receive(from, site, m):
		return s.fetch().Msg
	}
	return nil
}

// serve handles a message of the current term, once the log is recovered.
func (s *Sequencer) serve(from wire.NodeID, site string, m *wire.MembershipRequests) *wire.MembershipEvents {
	f := s.follower(from)
	if !f.heard || m.Life > f.incarnation {
		s.resume(f)
		f.heard = true
		f.site = site
		f.diverged = false
		f.incarnation = m.Life
		f.have = 0
		f.batch = 0
		f.answers = nil
	}
	reused := func(q wire.MembershipEvent) bool { return s.isReused(from, q.Member) }
	if !s.reg.extends(tip{m.Have, m.Hash}) || slices.ContainsFunc(m.Requests, reused) {
		return s.fence(f)
	}

	if m.Have > f.have || f.silence >= suspectRounds {
		f.have = max(f.have, m.Have)
		s.resume(f)
	}
	f.silence = 0
	if m.Batch > f.batch {
		f.batch = m.Batch
		f.answers = nil
		for _, q := range m.Requests {
			f.answers = append(f.answers, s.answer(f, q))
		}
	}
	for _, member := range f.members {
		s.reg.refute(member, f.have)
	}
	if len(m.Requests) == 0 {
		return nil
	}

	reply := s.message(f.incarnation)
	reply.Last = s.reg.last()
	reply.Batch = f.batch
	reply.Answers = f.answers
	return reply
}

// isReused reports whether a runs on pilot, although the log has a member of that name on another pilot.
// Such a worker can never join, so it must be replaced.
func (s *Sequencer) isReused(pilot wire.NodeID, a wire.Attempt) bool {
	m := s.reg.members[a]
	at, _ := s.job.Locate(a)
	return m != nil && at == pilot && !s.reg.joinedOn(m, pilot)
}

// fence excludes a pilot that contradicts the log, and returns the message for it.
func (s *Sequencer) fence(f *follower) *wire.MembershipEvents {
	if !f.diverged {
		f.diverged = true
		s.diverged = append(s.diverged, f.node)
	}
	m := s.message(f.incarnation)
	m.Diverged = true
	return m
}

// Diverged returns the pilots that were fenced since the last call. The job must count their workers as
// lost.
func (s *Sequencer) Diverged() []wire.NodeID {
	pilots := s.diverged
	s.diverged = nil
	return pilots
}

func (s *Sequencer) answer(f *follower, q wire.MembershipEvent) (a wire.MembershipAnswer) {
	stranger := s.reg.members[q.Member] == nil
	if pilot, _ := s.job.Locate(q.Member); stranger && pilot != f.node {
		return wire.MembershipAnswer{Refusal: wire.RefusedEnded}
	}
	q.Site = f.site
	a.Event, a.Refusal = s.reg.request(f.node, &q)
	if m := s.reg.members[q.Member]; stranger && m != nil {
		f.members = append(f.members, m)
	}
	if a.Event > max(f.have, f.awaits) {
		if f.awaits == 0 {
			s.awaitingEvents = append(s.awaitingEvents, f)
		}
		f.awaits = a.Event
	}
	return a
}

// resume resets the retransmission timeout of a responsive pilot and makes the pilot ready for the next
// events.
func (s *Sequencer) resume(f *follower) {
	f.timeout = firstRepeat
	s.release(f)
}

// release stops waiting for an acknowledgement from f.
func (s *Sequencer) release(f *follower) {
	s.inFlight[f.site] -= f.inFlight
	f.inFlight = 0
	f.age = 0
	s.ready = true
}

// End removes workers that the job saw end at the same time. The events come from [Exit]. The caller must
// call End, if need be without events, whenever [Job.Acting] may have changed.
func (s *Sequencer) End(now mono.Instant, exits []wire.MembershipEvent) {
	if s.acting(now) && s.recovery == nil { // otherwise adopt finds these workers
		s.reg.end(exits)
	}
}

// Exit returns the event for a worker that has ended: MemberLeft if its program succeeded, and MemberDied
// otherwise.
func Exit(key wire.Key, exit wire.Exit) wire.MembershipEvent {
	e := wire.MembershipEvent{Kind: wire.MemberDied, Member: wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}}
	if exit.OK() {
		e.Kind = wire.MemberLeft
	}
	return e
}

func (s *Sequencer) wantsFlush() bool { return s.ready || s.flushed < s.reg.last() }

// Next returns the time at which Tick should be called, which may be in the past.
func (s *Sequencer) Next() mono.Instant {
	switch {
	case s.interrupted: // only the next round is due
	case s.recovery != nil && s.recovery.advanced:
		return 0
	case s.recovery == nil && s.wantsFlush():
		return min(s.flushAt, s.roundAt)
	}
	return s.roundAt
}

// Tick handles timeouts and returns the messages to send.
func (s *Sequencer) Tick(now mono.Instant) (sends []Send) {
	newRound := now >= s.roundAt
	if newRound {
		s.roundAt = now.Add(round)
	}
	if !s.acting(now) {
		return nil
	}
	if s.recovery != nil {
		return s.tickRecovery(newRound)
	}

	if newRound {
		s.countRound()
	}
	if now >= s.flushAt && s.wantsFlush() {
		sends = s.flush()
		s.flushAt = now.Add(time.Duration(len(sends)) * sendPause)
	}
	return sends
}

func (s *Sequencer) tickRecovery(newRound bool) []Send {
	c := s.recovery
	if !newRound && !c.advanced {
		return nil
	}
	if newRound {
		c.countRound()
	}

	switch reg := c.choose(s.job); {
	case reg != nil:
		return s.adopt(reg)
	case c.download != nil:
		return []Send{s.fetch()}
	}
	return nil
}

// fetch returns the request for the next part of the log that is being downloaded.
func (s *Sequencer) fetch() Send {
	d := s.recovery.download
	m := s.message(d.from.msg.Life)
	m.Fetch = d.reg.last() + 1
	return Send{d.from.node, m}
}

// adopt ends the recovery. It continues the log of reg, removes the members that no longer run, and
// answers the requests that have waited.
func (s *Sequencer) adopt(reg *registry) (sends []Send) {
	reports := s.recovery.reports
	s.reg = reg
	s.recovery = nil
	s.ready = true
	reg.closeIfDue()

	var exits []wire.MembershipEvent
	for _, e := range reg.log {
		if e.Kind != wire.MemberJoined {
			continue
		}
		m := reg.members[e.Member]
		pilot, succeeded := s.job.Locate(m.id)
		switch {
		case !pilot.IsZero() && reg.joinedOn(m, pilot):
			m.node = pilot
			f := s.follower(pilot)
			f.members = append(f.members, m)
		case succeeded:
			exits = append(exits, wire.MembershipEvent{Kind: wire.MemberLeft, Member: m.id})
		default:
			exits = append(exits, wire.MembershipEvent{Kind: wire.MemberDied, Member: m.id})
		}
	}
	reg.end(exits)

	for _, r := range reports {
		if reply := s.serve(r.node, r.site, r.msg); reply != nil {
			sends = append(sends, Send{r.node, reply})
		}
	}
	return sends
}

func (s *Sequencer) countRound() {
	for _, f := range s.queue {
		f.members = slices.DeleteFunc(f.members, func(m *member) bool { return m.ended != 0 })
		f.silence++
		if f.silence == suspectRounds {
			for _, m := range f.members {
				s.reg.suspect(m)
			}
		}
		if f.inFlight == 0 {
			continue
		}
		f.age++
		if f.age >= f.timeout {
			f.timeout = min(2*f.timeout, lastRepeat)
			s.release(f)
		}
	}
}

// flush sends the missing events to each pilot, as far as its site's limit on bytes in flight allows.
// Pilots whose workers wait for an answer go first.
func (s *Sequencer) flush() (sends []Send) {
	s.flushed = s.reg.last()
	s.ready = false
	s.awaitingEvents = slices.DeleteFunc(s.awaitingEvents, func(f *follower) bool {
		if f.have >= f.awaits {
			f.awaits = 0
		}
		return f.awaits == 0
	})

	for _, f := range s.awaitingEvents {
		if s.canSend(f) {
			sends = append(sends, s.nextBatch(f))
		}
	}

	var served []*follower
	waiting := s.queue[:0]
	for _, f := range s.queue {
		if s.canSend(f) {
			sends = append(sends, s.nextBatch(f))
			served = append(served, f)
		} else {
			waiting = append(waiting, f)
		}
	}
	s.queue = append(waiting, served...)
	return sends
}

func (s *Sequencer) canSend(f *follower) bool {
	responsive := f.heard && !f.diverged && f.silence < suspectRounds
	hasRoom := f.inFlight == 0 && s.inFlight[f.site] < siteWindow
	return responsive && f.have < s.flushed && hasRoom && s.job.Granted(f.node)
}

// nextBatch returns the next events for f and counts them as in flight.
func (s *Sequencer) nextBatch(f *follower) Send {
	end := f.have
	for f.inFlight = messageBytes; end < s.flushed && f.inFlight < batchBytes; end++ {
		f.inFlight += sizeOf(&s.reg.log[end])
	}
	s.inFlight[f.site] += f.inFlight

	m := s.message(f.incarnation)
	m.After = f.have
	m.Events = s.reg.log[f.have:end:end]
	m.Base = s.reg.hashes[f.have]
	m.Hash = s.reg.hashes[end]
	return Send{f.node, m}
}
