// Package server gives the workers of a pilot access to the pools of their jobs (see package membership),
// over HTTP and JSON lines. examples/pool/README.md describes the protocol.
//
// Each worker has its own address and token. No other token works at that address.
//
// The server stores each event once, for all workers of the job. A worker that does not read its events
// uses no extra memory and does not delay other workers.
//
// A connection carries one request. The package manages connections itself, because it must limit those that have
// not authenticated; net/http parses and formats the messages.
package server

import (
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// A Server gives the workers of one pilot access to the membership services (pools) of their jobs. It is
// safe for concurrent use.
type Server struct {
	ask func(wire.JobID, membership.Request)

	mu      sync.Mutex
	jobs    map[wire.JobID]*history
	tickets uint64
	waiting map[uint64]chan wire.MembershipAnswer
}

// history holds the membership events of one job. It is guarded by Server.mu.
type history struct {
	entries []entry       // append-only
	grown   chan struct{} // closed and replaced when entries grows
}

// entry is an encoded event, with the fields that determine which workers receive it.
type entry struct {
	line   []byte
	kind   wire.MembershipKind
	member wire.Attempt
	to     []wire.Attempt
}

// New returns a server that passes requests to ask. The caller delivers the answers with [Server.Deliver].
func New(ask func(wire.JobID, membership.Request)) *Server {
	return &Server{ask: ask, jobs: make(map[wire.JobID]*history), waiting: make(map[uint64]chan wire.MembershipAnswer)}
}

// Deliver delivers events and answers to the workers. It does not block.
func (s *Server) Deliver(news membership.News) {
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

// Drop removes the events of a job. The job's workers must have been closed.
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

// call sends a request to the pool, and waits until the answer arrives or ended is closed. The job's lease
// bounds the wait.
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
