package transport

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A punchSchedule limits how many hole punches run at a time, and how often one runs with each peer. It is safe
// for concurrent use.
type punchSchedule struct {
	// Requested and answered hole punches have separate limits. With one limit, nodes that all request
	// punches at the same time, as at the start of a swarm, would have no room to answer each other.
	requested chan struct{}
	answered  chan struct{}
	redials   chan struct{} // limits concurrent requests for further connections

	mu    sync.Mutex
	peers map[wire.NodeID]*punchHistory
}

func newPunchSchedule() *punchSchedule {
	return &punchSchedule{
		requested: make(chan struct{}, maxRequestedPunches),
		answered:  make(chan struct{}, maxAnsweredPunches),
		redials:   make(chan struct{}, maxRedials),
		peers:     make(map[wire.NodeID]*punchHistory),
	}
}

// punchHistory records the outcome of the attempts at NAT hole punching with one peer.
type punchHistory struct {
	inProgress bool      // a hole punch started by this node is in progress
	answering  bool      // a hole punch requested by the peer is in progress
	dialling   bool      // the latest hole punch has begun to dial, and the peer's host has not accepted a connection
	failures   int       // consecutive failures
	next       time.Time // earliest time for the next hole punch
	answered   time.Time // when the peer last requested a hole punch that this node answered
}

// peerLocked returns the history of hole punches with a peer. It returns nil if the map s.peers is full
// and no entry can be evicted yet.
func (s *punchSchedule) peerLocked(id wire.NodeID, now time.Time) *punchHistory {
	p := s.peers[id]
	if p != nil {
		return p
	}

	if len(s.peers) >= maxPunchPeers {
		for id, p := range s.peers {
			running := p.inProgress || p.answering
			recent := now.Before(p.next) || now.Sub(p.answered) < minAnswerInterval
			if !running && !recent {
				delete(s.peers, id)
			}
		}
		if len(s.peers) >= maxPunchPeers {
			return nil
		}
	}

	p = new(punchHistory)
	s.peers[id] = p
	return p
}

// tryStart reports whether NAT hole punching to a node may start. If so, the caller must call
// [punchSchedule.done]. If the parameter near is true, the peer is already connected directly and the backoff
// does not apply. A punch for bulk streams needs only the connection, so it does not start while the peer's
// own punch is in progress.
func (s *punchSchedule) tryStart(id wire.NodeID, now time.Time, near, bulk bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.peerLocked(id, now)
	if p == nil {
		return false
	}

	running := p.inProgress || (bulk && p.answering)
	tooSoon := now.Before(p.next) && !near
	if running || tooSoon {
		return false
	}

	select {
	case s.requested <- struct{}{}:
	default:
		return false
	}
	p.inProgress = true
	p.dialling = false
	return true
}

// done records the outcome of a hole punch, and when the next may start.
func (s *punchSchedule) done(id wire.NodeID, now time.Time, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	<-s.requested
	p := s.peers[id]
	p.inProgress = false
	if ok {
		p.next = now.Add(punchBackoff.First)
		p.failures = 0
		return
	}
	p.next = now.Add(punchBackoff.Delay(p.failures))
	p.failures++
}

// mayAnswer returns an error if a peer's punch may not start. Otherwise it returns a function to call when
// the punch is over. If two nodes start punches to each other at the same time, the one from the smaller
// ID proceeds.
func (s *punchSchedule) mayAnswer(self, id wire.NodeID, now time.Time) (free func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.peerLocked(id, now)
	switch {
	case p == nil:
		return nil, errors.New("too many nodes have requested direct connections")
	case p.inProgress && self.Compare(id) < 0:
		return nil, errors.New("a hole punch in the other direction is in progress")
	case !p.answered.IsZero() && now.Sub(p.answered) < minAnswerInterval:
		return nil, errPunchTooSoon
	}

	select {
	case s.answered <- struct{}{}:
	default:
		return nil, fmt.Errorf("%w (limit %d)", errTooManyPunches, cap(s.answered))
	}

	p.answered = now
	p.answering = true
	p.dialling = false
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		p.answering = false
		<-s.answered
	}, nil
}

// setDialling records that a hole punch has begun to dial a peer, or that the peer's host has accepted a
// connection.
func (s *punchSchedule) setDialling(id wire.NodeID, dialling bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.peers[id]; p != nil {
		p.dialling = dialling
	}
}

// progress reports whether a hole punch with a peer waits for its turn, and whether one is exchanging
// messages with the peer. Both are false while its dials are unanswered, and after it has ended.
func (s *punchSchedule) progress(id wire.NodeID, now time.Time) (queued, negotiating bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch p := s.peers[id]; {
	case p == nil:
		return false, false
	case p.inProgress || p.answering:
		return false, !p.dialling
	default:
		return !now.Before(p.next) && len(s.requested) == cap(s.requested), false
	}
}

// answerNeighbour returns an error if too many directly connected peers are requesting further
// connections. Otherwise it returns a function to call when the request is over.
func (s *punchSchedule) answerNeighbour() (free func(), err error) {
	select {
	case s.redials <- struct{}{}:
		return func() { <-s.redials }, nil
	default:
		return nil, fmt.Errorf("%w (limit %d)", errTooManyPunches, cap(s.redials))
	}
}
