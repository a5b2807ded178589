package transport

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// callFrom is a connection that has nothing but a source.
type callFrom struct {
	net.Conn
	addr string
}

func (c callFrom) Close() error { return nil }
func (c callFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(c.addr), 1))
}

// A stranger who fills a room and its queue, from several addresses of one network, delays
// a member by one grace period, and never evicts it.
func TestRoomPrefersTheRareSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		r := newRoom(4, time.Second)
		for i := range 20 {
			go func() {
				for ctx.Err() == nil {
					stay, leave, err := r.enter(ctx, ctx, callFrom{addr: "2001:db8::" + string(rune('0'+i%10))})
					if err == nil {
						<-stay.Done()
						leave()
					}
				}
			}()
		}
		synctest.Wait()
		began := time.Now()
		stay, leave, err := r.enter(ctx, ctx, callFrom{addr: "192.0.2.1"})
		if err != nil {
			t.Fatal(err)
		}
		defer leave()
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("the member waited %v, want the grace period of 1s", waited)
		}
		select {
		case <-stay.Done():
			t.Errorf("the member was evicted: %v", context.Cause(stay))
		case <-time.After(time.Minute):
		}
	})
}
