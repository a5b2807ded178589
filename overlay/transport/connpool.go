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

// A connPool bounds how many unauthenticated connections are in one phase of their setup.
//
// An attacker must not be able to fill the pool and lock members out, so a full pool does not refuse a new
// connection. It closes the oldest connection of the address that has the most, once that connection has
// had its grace period. A free place goes to the waiting connection whose address has the fewest. An
// attacker therefore displaces only connections from the same address.
type connPool struct {
	size  int
	grace time.Duration

	mu       sync.Mutex
	active   []*poolEntry         // connections in the pool, oldest first
	waiting  []*poolEntry         // connections that wait for room in the pool, oldest first
	count    map[netip.Prefix]int // number of connections in the pool, by source address
	evicting bool                 // an evicted connection was closed and has not left the pool yet
	timer    *time.Timer
}

// A poolEntry is an unauthenticated connection that is in a [connPool] or waits for room in it.
type poolEntry struct {
	source   netip.Prefix
	admitted chan struct{}
	since    time.Time // when the connection entered the pool
	evict    context.CancelCauseFunc
	evicted  bool
}

func newConnPool(size int, grace time.Duration) *connPool {
	return &connPool{size: size, grace: grace, count: make(map[netip.Prefix]int)}
}

// sourceOf returns the IPv4 address of the other end, or its IPv6 network of 64 bits,
// which one host usually has for itself. Other kinds of connection share the zero value.
func sourceOf(conn net.Conn) netip.Prefix {
	addr := endpointOf(conn).Addr()
	source, _ := addr.Prefix(min(addr.BitLen(), 64))
	return source
}

// enter waits for room for conn in the pool, until ctx ends. If the pool evicts the connection later, it
// closes the connection and cancels the returned context, which otherwise ends with parent. The caller
// must call the returned function leave, and may do so more than once. That function also cancels the
// context, but does not close the connection.
func (r *connPool) enter(ctx, parent context.Context, conn net.Conn) (inPool context.Context, leave func(), err error) {
	inPool, cancel := context.WithCancelCause(parent)
	c := &poolEntry{source: sourceOf(conn), admitted: make(chan struct{})}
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
		return inPool, leave, nil
	case <-ctx.Done():
		leave()
		return nil, nil, context.Cause(ctx)
	}
}

func (r *connPool) remove(c *poolEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.waiting, c); i >= 0 {
		r.waiting = slices.Delete(r.waiting, i, i+1)
		return
	}
	i := slices.Index(r.active, c)
	r.active = slices.Delete(r.active, i, i+1)
	r.count[c.source]--
	if r.count[c.source] == 0 {
		delete(r.count, c.source)
	}
	if c.evicted {
		r.evicting = false
	}
	r.dispatch()
}

// dispatch moves waiting connections into the pool while it has room, and evicts one connection if others
// still wait. The caller holds the lock.
func (r *connPool) dispatch() {
	// MinFunc and MaxFunc return the first of equal elements, which is the oldest.
	byCount := func(a, b *poolEntry) int { return cmp.Compare(r.count[a.source], r.count[b.source]) }
	for len(r.waiting) > 0 && len(r.active) < r.size {
		c := slices.MinFunc(r.waiting, byCount)
		r.waiting = slices.DeleteFunc(r.waiting, func(other *poolEntry) bool { return other == c })
		r.active = append(r.active, c)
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

	victim := slices.MaxFunc(r.active, byCount)
	if left := r.grace - time.Since(victim.since); left > 0 {
		r.timer = time.AfterFunc(left, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.dispatch()
		})
		return
	}
	victim.evicted, r.evicting = true, true
	victim.evict(fmt.Errorf("closed as the oldest of %d unauthenticated connections", r.size))
}
