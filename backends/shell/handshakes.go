package shell

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// maxHandshakes is the maximum number of concurrent handshakes with one server. Servers drop new connections
// while many others have not yet authenticated. OpenSSH starts to drop about one in three when ten are
// pending (MaxStartups 10:30:100).
const maxHandshakes = 4

// loginDelay is the delay between a login and the next handshake with a server that has dropped connections.
// It grows with each dropped connection. OpenSSH counts a connection as unauthenticated for a moment after the
// client has logged in, and for longer on a busy host.
var loginDelay = backoff.Policy{First: 64 * time.Millisecond, Max: time.Second}

// ErrDropped is the error for a server that closed the connection during the handshake.
var ErrDropped = errors.New("the server closed the connection")

// Handshakes limits the concurrent handshakes with each SSH server, and slows them down once a server has
// dropped a connection. The zero value is ready to use, and a nil *Handshakes imposes no limit. It is safe for
// concurrent use.
type Handshakes struct {
	mu      sync.Mutex
	servers map[string]*semaphore // by address
}

// Begin waits until a handshake with the server at addr (host:port) may start. It fails only if ctx ends.
// Pause is the Pause function of the login's target, and may be nil.
//
// The caller must call end exactly once, with the result of the handshake and the authentication. That error
// must match [ErrDropped] if the server closed the connection.
func (h *Handshakes) Begin(ctx context.Context, addr string, pause func(context.Context, func())) (end func(error), err error) {
	if h == nil {
		return func(error) {}, nil
	}
	d := h.server(addr)
	if err := d.acquire(ctx, pause); err != nil {
		return nil, err
	}
	return d.release, nil
}

func (h *Handshakes) server(addr string) *semaphore {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.servers == nil {
		h.servers = make(map[string]*semaphore)
	}
	if h.servers[addr] == nil {
		h.servers[addr] = &semaphore{limit: maxHandshakes, released: make(chan struct{})}
	}
	return h.servers[addr]
}

// A semaphore limits a session's concurrent handshakes with one server. It is safe for concurrent use.
type semaphore struct {
	mu       sync.Mutex
	limit    int
	used     int
	delay    time.Duration // minimum time from a login to the next handshake
	loggedIn time.Time     // end of the last successful handshake
	released chan struct{} // closed and replaced at each release
}

// acquire waits until another handshake may start. If pause is not nil, acquire waits inside a call of
// pause, which suspends the caller's timeout.
func (s *semaphore) acquire(ctx context.Context, pause func(context.Context, func())) error {
	for since := time.Now(); ; {
		s.mu.Lock()
		if s.loggedIn.After(since) {
			since = s.loggedIn
			gat.NoteProgress(ctx) // the server has served another login
		}
		delay := time.Until(s.loggedIn.Add(s.delay))
		if s.used < s.limit && delay <= 0 {
			s.used++
			s.mu.Unlock()
			return nil
		}
		left := s.released
		s.mu.Unlock()

		var elapsed <-chan time.Time
		if delay > 0 {
			elapsed = time.After(delay)
		}
		wait := func() {
			select {
			case <-elapsed:
			case <-left:
			case <-ctx.Done():
			}
		}

		if pause != nil {
			pause(ctx, wait)
		} else {
			wait()
		}
		if ctx.Err() != nil {
			return fmt.Errorf("wait for other logins to the same server: %w", context.Cause(ctx))
		}
	}
}

// release ends a handshake whose result was err. If the server disconnected before its greeting, the limit
// drops to one handshake at a time, and the delay after each login grows.
func (s *semaphore) release(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.loggedIn = time.Now()
	case errors.Is(err, ErrDropped):
		s.limit = 1
		s.delay = loginDelay.Next(s.delay)
	}
	s.used--
	close(s.released)
	s.released = make(chan struct{})
}
