package transport

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// A connFrom is a fake connection that has only a remote address.
type connFrom struct {
	net.Conn
	addr string
}

func (c connFrom) Close() error { return nil }
func (c connFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(c.addr), 1))
}

// An attacker who fills a pool and its queue, from several addresses of one network, delays a member by
// one grace period and never evicts it.
func TestConnPoolPrefersRareSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		r := newConnPool(4, time.Second)
		for i := range 20 {
			go func() {
				for ctx.Err() == nil {
					inPool, leave, err := r.enter(ctx, ctx, connFrom{addr: "2001:db8::" + string(rune('0'+i%10))})
					if err == nil {
						<-inPool.Done()
						leave()
					}
				}
			}()
		}
		synctest.Wait()
		began := time.Now()
		inPool, leave, err := r.enter(ctx, ctx, connFrom{addr: "192.0.2.1"})
		if err != nil {
			t.Fatal(err)
		}
		defer leave()
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("the member waited %v, want the grace period of 1s", waited)
		}
		select {
		case <-inPool.Done():
			t.Errorf("the member was evicted: %v", context.Cause(inPool))
		case <-time.After(time.Minute):
		}
	})
}
