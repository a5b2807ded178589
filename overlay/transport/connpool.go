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
func (p *connPool) enter(ctx, parent context.Context, conn net.Conn) (inPool context.Context, leave func(), err error) {
	inPool, cancel := context.WithCancelCause(parent)
	c := &poolEntry{source: sourceOf(conn), admitted: make(chan struct{})}
	c.evict = func(cause error) {
		cancel(cause)
		conn.Close()
	}

	leave = sync.OnceFunc(func() {
		p.remove(c)
		cancel(nil)
	})

	p.mu.Lock()
	p.waiting = append(p.waiting, c)
	p.dispatch()
	p.mu.Unlock()

	select {
	case <-c.admitted:
		return inPool, leave, nil
	case <-ctx.Done():
		leave()
		return nil, nil, context.Cause(ctx)
	}
}

func (p *connPool) remove(c *poolEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.waiting, c); i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
		return
	}
	i := slices.Index(p.active, c)
	p.active = slices.Delete(p.active, i, i+1)
	p.count[c.source]--
	if p.count[c.source] == 0 {
		delete(p.count, c.source)
	}
	if c.evicted {
		p.evicting = false
	}
	p.dispatch()
}

// dispatch moves waiting connections into the pool while it has room, and evicts one connection if others
// still wait. The caller holds the lock.
func (p *connPool) dispatch() {
	// MinFunc and MaxFunc return the first of equal elements, which is the oldest.
	byCount := func(a, b *poolEntry) int { return cmp.Compare(p.count[a.source], p.count[b.source]) }
	for len(p.waiting) > 0 && len(p.active) < p.size {
		c := slices.MinFunc(p.waiting, byCount)
		p.waiting = slices.DeleteFunc(p.waiting, func(other *poolEntry) bool { return other == c })
		p.active = append(p.active, c)
		p.count[c.source]++
		c.since = time.Now()
		close(c.admitted)
	}

	if p.timer != nil {
		p.timer.Stop()
	}
	if len(p.waiting) == 0 || p.evicting {
		return
	}

	victim := slices.MaxFunc(p.active, byCount)
	if left := p.grace - time.Since(victim.since); left > 0 {
		p.timer = time.AfterFunc(left, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.dispatch()
		})
		return
	}
	victim.evicted = true
	p.evicting = true
	victim.evict(fmt.Errorf("closed as the oldest of %d unauthenticated connections", p.size))
}
