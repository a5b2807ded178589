package ssh

import (
	"context"
	"fmt"
	"sync"
)

// mostGreeted is the maximum number of concurrent handshakes with one server. Servers drop new connections
// while many others have not yet authenticated. OpenSSH starts to drop about one in three when ten are
// pending (MaxStartups 10:30:100).
const mostGreeted = 4

// A semaphore bounds the logins that a session makes to one server at a time. It is
// safe for concurrent use.
type semaphore struct {
	mu   sync.Mutex
	room int
	used int
	left chan struct{} // closed and replaced at each release
}

// server returns the semaphore of a server.
func (s *Shared) server(addr string) *semaphore {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.servers[addr]
	if d == nil {
		d = &semaphore{room: mostGreeted, left: make(chan struct{})}
		s.servers[addr] = d
	}
	return d
}

// acquire waits until one more login may be made. The wait is done by pause, unless that is nil.
func (d *semaphore) acquire(ctx context.Context, pause func(context.Context, func())) error {
	for {
		d.mu.Lock()
		if d.used < d.room {
			d.used++
			d.mu.Unlock()
			return nil
		}
		left := d.left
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
			return fmt.Errorf("wait for other logins: %w", context.Cause(ctx))
		}
	}
}

// release ends a handshake. If the server disconnected before its greeting, the limit drops to one
// handshake at a time.
func (d *semaphore) release(hungUp bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if hungUp {
		d.room = 1
	}
	d.used--
	close(d.left)
	d.left = make(chan struct{})
}
