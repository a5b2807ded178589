package mux

import (
	"sync"
	"time"
)

// calls tracks the streams with a read or write in progress, to unblock them when the connection ends.
//
// When a session of yamux 0.1.2 ends, each blocked call spins until the session has closed its stream.
// Thousands of spinning calls can keep the session from doing that for hours. A call whose deadline has
// passed does not spin.
type calls struct {
	mu      sync.Mutex
	streams map[*Stream]int
	ended   bool
}

func (c *calls) enter(s *Stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.streams == nil {
		c.streams = make(map[*Stream]int)
	}
	c.streams[s]++
	if c.ended {
		s.expire()
	}
}

// leave records the end of a call, and reports whether the connection has ended.
func (c *calls) leave(s *Stream) (ended bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streams[s]--
	if c.streams[s] == 0 {
		delete(c.streams, s)
	}
	return c.ended
}

// end records that the session has ended or is about to, and expires the deadlines of all calls in
// progress.
func (c *calls) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		for s := range c.streams {
			s.expire()
		}
	}
	c.ended = true
}

func (s *Stream) expire() { _ = s.SetDeadline(time.Unix(1, 0)) }
