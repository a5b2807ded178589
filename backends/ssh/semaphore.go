package ssh

import (
	"context"
	"fmt"
	"sync"
)

// maxHandshakes is the maximum number of concurrent handshakes with one server. Servers drop new connections
// while many others have not yet authenticated. OpenSSH starts to drop about one in three when ten are
// pending (MaxStartups 10:30:100).
const maxHandshakes = 4

// A semaphore limits a session's concurrent handshakes with one server. It is safe for concurrent use.
type semaphore struct {
	mu       sync.Mutex
	limit    int
	used     int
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
		if d.used < d.limit {
			d.used++
			d.mu.Unlock()
			return nil
		}
		left := d.released
		d.mu.Unlock()
		wait := func() {
			select {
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

// release ends a handshake. If the server disconnected before its greeting, the limit drops to one
// handshake at a time.
func (d *semaphore) release(hungUp bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if hungUp {
		d.limit = 1
	}
	d.used--
	close(d.released)
	d.released = make(chan struct{})
}
