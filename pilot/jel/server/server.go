// Package server lets the workers of a pilot use the pools of their jobs (package membership), by HTTP
// and JSON lines. examples/pool/README.md describes the protocol.
//
// The one rule to know: each worker has an address and a token of its own, and no other token
// works at that address.
//
// The server keeps each event once, for all workers of the job. A worker that does not read its
// events costs no memory and delays nobody.
//
// It speaks only as much HTTP as that takes, one request on each connection: net/http would make
// the pilot too large.
package server

import (
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// A Server serves the pools of one pilot. Its methods may be called from any goroutine.
type Server struct {
	ask func(wire.JobID, membership.Request)

	mu      sync.Mutex
	jobs    map[wire.JobID]*history
	tickets uint64
	waiting map[uint64]chan wire.MembershipAnswer
}

// history holds the events of one pool, under the server's lock.
type history struct {
	entries []entry       // only grows
	grown   chan struct{} // is closed and replaced when it does
}

// entry is an event as the line that workers read, with what decides who reads it.
type entry struct {
	line   []byte
	kind   wire.MembershipKind
	member wire.Attempt
	to     []wire.Attempt
}

// New returns a server that hands requests to ask. [Server.Tell] brings the answers.
func New(ask func(wire.JobID, membership.Request)) *Server {
	return &Server{ask: ask, jobs: make(map[wire.JobID]*history), waiting: make(map[uint64]chan wire.MembershipAnswer)}
}

// Tell takes events and answers. It does not block.
func (s *Server) Tell(news membership.News) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.jobs[news.Job]
	if h == nil {
		return
	}
	for _, e := range news.Events {
		h.entries = append(h.entries, entry{eventLine(len(h.entries)+1, &e), e.Kind, e.Member, e.To})
	}
	if len(news.Events) > 0 {
		close(h.grown)
		h.grown = make(chan struct{})
	}
	for _, a := range news.Answers {
		if c := s.waiting[a.Ticket]; c != nil {
			delete(s.waiting, a.Ticket)
			c <- a.MembershipAnswer
		}
	}
}

// Drop forgets a job whose workers are closed.
func (s *Server) Drop(job wire.JobID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.jobs, job)
}

func (s *Server) historyOf(job wire.JobID) *history {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.jobs[job] == nil {
		s.jobs[job] = &history{grown: make(chan struct{})}
	}
	return s.jobs[job]
}

// read returns all events so far, and a channel that is closed when there are more.
func (s *Server) read(h *history) ([]entry, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return h.entries, h.grown
}

// call asks the pool and waits for the answer, or until the worker has ended. The job's lease
// bounds that.
func (s *Server) call(ended <-chan struct{}, job wire.JobID, e wire.MembershipEvent) wire.MembershipAnswer {
	answer := make(chan wire.MembershipAnswer, 1)
	s.mu.Lock()
	s.tickets++
	ticket := s.tickets
	s.waiting[ticket] = answer
	s.mu.Unlock()
	s.ask(job, membership.Request{Ticket: ticket, Event: e})
	select {
	case a := <-answer:
		return a
	case <-ended:
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.waiting, ticket)
		return wire.MembershipAnswer{Refusal: wire.RefusedEnded}
	}
}
