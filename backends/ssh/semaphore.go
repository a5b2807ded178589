package ssh

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
)

// maxHandshakes is the maximum number of concurrent handshakes with one server. Servers drop new connections
// while many others have not yet authenticated. OpenSSH starts to drop about one in three when ten are
// pending (MaxStartups 10:30:100).
const maxHandshakes = 4

// loginDelay is the delay between a login and the next handshake with a server that has dropped connections.
// It grows with each dropped connection. OpenSSH counts a connection as unauthenticated for a moment after the
// client has logged in, and for longer on a busy host.
var loginDelay = backoff.Policy{First: 64 * time.Millisecond, Max: time.Second}

// A semaphore limits a session's concurrent handshakes with one server. It is safe for concurrent use.
type semaphore struct {
	mu       sync.Mutex
	limit    int
	used     int
	delay    time.Duration // minimum time from a login to the next handshake
	loggedIn time.Time     // end of the last successful handshake
	released chan struct{} // closed and replaced at each release
}

// server returns the semaphore of a server.
func (s *Shared) server(addr string) *semaphore {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.servers[addr]
	if d == nil {
		d = &semaphore{limit: maxHandshakes, released: make(chan struct{})}
		s.servers[addr] = d
	}
	return d
}

// acquire waits until another handshake may start. If pause is not nil, acquire waits inside a call of
// pause, which suspends the caller's timeout.
func (d *semaphore) acquire(ctx context.Context, pause func(context.Context, func())) error {
	for {
		d.mu.Lock()
		delay := time.Until(d.loggedIn.Add(d.delay))
		if d.used < d.limit && delay <= 0 {
			d.used++
			d.mu.Unlock()
			return nil
		}
		left := d.released
		d.mu.Unlock()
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
func (d *semaphore) release(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err == nil:
		d.loggedIn = time.Now()
	case errors.Is(err, errClosedInHandshake):
		d.limit = 1
		d.delay = loginDelay.Next(d.delay)
	}
	d.used--
	close(d.released)
	d.released = make(chan struct{})
}
