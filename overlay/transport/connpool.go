package transport

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A room bounds how many unauthenticated connections are in one phase of their setup.
//
// Strangers must not be able to fill it and keep members out, so a full room does not
// refuse a new connection. It closes the oldest connection of the address that has the
// most, once that connection has had its grace period. A free place goes to the waiting
// connection whose address has the fewest. A stranger therefore displaces only connections
// from the same address.
type room struct {
	size  int
	grace time.Duration

	mu       sync.Mutex
	inside   []*caller            // oldest first
	waiting  []*caller            // oldest first
	count    map[netip.Prefix]int // number of connections inside, by source
	evicting bool                 // a connection was closed and has not left yet
	timer    *time.Timer
}

// A caller is a connection in a room, or waiting for a place in it.
type caller struct {
	source   netip.Prefix
	admitted chan struct{}
	since    time.Time // time of admission
	evict    context.CancelCauseFunc
	evicted  bool
}

func newRoom(size int, grace time.Duration) *room {
	return &room{size: size, grace: grace, count: make(map[netip.Prefix]int)}
}

// sourceOf returns the IPv4 address of the other end, or its IPv6 network of 64 bits,
// which one host usually has for itself. Other kinds of connection share the zero value.
func sourceOf(conn net.Conn) netip.Prefix {
	addr := endpointOf(conn).Addr()
	source, _ := addr.Prefix(min(addr.BitLen(), 64))
	return source
}

// enter waits for a place, until ctx ends. If the room evicts the connection later, it
// closes it and cancels the returned context, which otherwise ends with life. The caller
// must call leave, and may do so more than once. Leave cancels the context too, but does
// not close the connection.
func (r *room) enter(ctx, life context.Context, conn net.Conn) (stay context.Context, leave func(), err error) {
	stay, cancel := context.WithCancelCause(life)
	c := &caller{source: sourceOf(conn), admitted: make(chan struct{})}
	c.evict = func(cause error) {
		cancel(cause)
		conn.Close()
	}
	leave = sync.OnceFunc(func() {
		r.remove(c)
		cancel(nil)
	})
	r.mu.Lock()
	r.waiting = append(r.waiting, c)
	r.dispatch()
	r.mu.Unlock()
	select {
	case <-c.admitted:
		return stay, leave, nil
	case <-ctx.Done():
		leave()
		return nil, nil, context.Cause(ctx)
	}
}

func (r *room) remove(c *caller) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.waiting, c); i >= 0 {
		r.waiting = slices.Delete(r.waiting, i, i+1)
		return
	}
	i := slices.Index(r.inside, c)
	r.inside = slices.Delete(r.inside, i, i+1)
	r.count[c.source]--
	if r.count[c.source] == 0 {
		delete(r.count, c.source)
	}
	if c.evicted {
		r.evicting = false
	}
	r.dispatch()
}

// dispatch hands out the free places, and frees one more if connections still wait. The lock is held.
func (r *room) dispatch() {
	// MinFunc and MaxFunc return the first of equal elements, which is the oldest.
	byCount := func(a, b *caller) int { return cmp.Compare(r.count[a.source], r.count[b.source]) }
	for len(r.waiting) > 0 && len(r.inside) < r.size {
		c := slices.MinFunc(r.waiting, byCount)
		r.waiting = slices.DeleteFunc(r.waiting, func(other *caller) bool { return other == c })
		r.inside = append(r.inside, c)
		r.count[c.source]++
		c.since = time.Now()
		close(c.admitted)
	}
	if r.timer != nil {
		r.timer.Stop()
	}
	if len(r.waiting) == 0 || r.evicting {
		return
	}
	victim := slices.MaxFunc(r.inside, byCount)
	if left := r.grace - time.Since(victim.since); left > 0 {
		r.timer = time.AfterFunc(left, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.dispatch()
		})
		return
	}
	victim.evicted, r.evicting = true, true
	victim.evict(fmt.Errorf("it was the oldest of %d unproven connections", r.size))
}
