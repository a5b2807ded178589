package membership

import (
	"slices"
	"time"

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
	siteWindow   = 512 << 10 // limit on bytes in flight to a site, whose pilots share a link to the job's managing node
	messageBytes = 64        // size of a message without events
	// sendPause is the pause after sending events to the pilots, per message sent. A job with many pilots
	// therefore sends larger batches.
	sendPause = 50 * time.Microsecond
)

// Job is the interface through which a [Sequencer] queries the state of its job.
type Job interface {
	// Granted reports whether a pilot has workers of the job.
	Granted(pilot wire.NodeID) bool
	// Runs reports whether a is the current attempt of its rank and runs on pilot.
	Runs(pilot wire.NodeID, a wire.Attempt) bool
}

// Send is a message for a pilot.
type Send struct {
	To  wire.NodeID
	Msg *wire.MembershipEvents
}

// A Sequencer is the membership service on the node that manages a job. It orders the events and sends
// them to the pilots.
type Sequencer struct {
	id  wire.JobID
	job Job
	reg registry

	pilots         map[wire.NodeID]*follower
	queue          []*follower    // all pilots, least recently served first
	awaitingEvents []*follower    // pilots whose answers wait for events, in order of request
	inFlight       map[string]int // bytes in flight, by site

	flushed uint64 // the newest event at the last flush
	ready   bool   // a pilot has become ready for more events since the last flush
	flushAt time.Duration
	roundAt time.Duration
}

// follower is the state of a pilot that receives the events.
type follower struct {
	node        wire.NodeID
	site        string
	members     []*member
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

// NewSequencer returns a Sequencer without members for a job with size ranks.
func NewSequencer(now time.Duration, id wire.JobID, size int, job Job) *Sequencer {
	return &Sequencer{id: id, job: job, roundAt: now + round,
		reg:    registry{size: size, members: make(map[wire.Attempt]*member), elections: make(map[string]*election)},
		pilots: make(map[wire.NodeID]*follower), inFlight: make(map[string]int)}
}

// Receive handles a message from a pilot at site, and returns the reply or nil. It ignores pilots that
// have no workers of the job.
func (s *Sequencer) Receive(from wire.NodeID, site string, m *wire.MembershipRequests) *wire.MembershipEvents {
	f := s.pilots[from]
	if !s.job.Granted(from) || m.Have > s.reg.last() || f != nil && m.Life < f.incarnation {
		return nil
	}
	if f == nil {
		f = &follower{node: from, site: site, incarnation: m.Life}
		s.pilots[from], s.queue = f, append(s.queue, f)
		s.resume(f)
	}
	if m.Life > f.incarnation {
		f.incarnation, f.have, f.batch, f.answers = m.Life, 0, 0, nil
		s.resume(f)
	}
	if m.Have > f.have || f.silence >= suspectRounds {
		f.have = max(f.have, m.Have)
		s.resume(f)
	}
	f.silence = 0
	if m.Batch > f.batch {
		f.batch, f.answers = m.Batch, nil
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
	return &wire.MembershipEvents{Job: s.id, Life: f.incarnation, Batch: f.batch, Answers: f.answers}
}

func (s *Sequencer) answer(f *follower, q wire.MembershipEvent) (a wire.MembershipAnswer) {
	stranger := s.reg.members[q.Member] == nil
	if stranger && !s.job.Runs(f.node, q.Member) {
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
	f.inFlight, f.age, s.ready = 0, 0, true
}

// End removes workers that the job saw end at the same time. The events come from [Exit].
func (s *Sequencer) End(exits []wire.MembershipEvent) { s.reg.end(exits) }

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
func (s *Sequencer) Next() time.Duration {
	if s.wantsFlush() {
		return min(s.flushAt, s.roundAt)
	}
	return s.roundAt
}

// Tick handles timeouts and returns the events to send.
func (s *Sequencer) Tick(now time.Duration) (sends []Send) {
	if now >= s.roundAt {
		s.roundAt = now + round
		s.countRound()
	}
	if now >= s.flushAt && s.wantsFlush() {
		sends = s.flush()
		s.flushAt = now + time.Duration(len(sends))*sendPause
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
	s.flushed, s.ready = s.reg.last(), false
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
			sends, served = append(sends, s.nextBatch(f)), append(served, f)
		} else {
			waiting = append(waiting, f)
		}
	}
	s.queue = append(waiting, served...)
	return sends
}

func (s *Sequencer) canSend(f *follower) bool {
	return f.have < s.flushed && f.inFlight == 0 && f.silence < suspectRounds && s.inFlight[f.site] < siteWindow && s.job.Granted(f.node)
}

// nextBatch returns the next events for f and counts them as in flight.
func (s *Sequencer) nextBatch(f *follower) Send {
	end := f.have
	for f.inFlight = messageBytes; end < s.flushed && f.inFlight < batchBytes; end++ {
		f.inFlight += sizeOf(&s.reg.log[end])
	}
	s.inFlight[f.site] += f.inFlight
	return Send{f.node, &wire.MembershipEvents{Job: s.id, Life: f.incarnation, After: f.have, Events: s.reg.log[f.have:end:end]}}
}
