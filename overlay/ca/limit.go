package ca

import (
	"errors"
	"net"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var errJoinTooLarge = errors.New("the handshake for joining the session exceeded its size limit")

// LimitJoin returns a connection that fails after [wire.MaxJoin] bytes in either direction.
func LimitJoin(c net.Conn) net.Conn {
	return &limitedConn{Conn: c, in: wire.MaxJoin, out: wire.MaxJoin}
}

type limitedConn struct {
	net.Conn
	in, out int64
}

func (c *limitedConn) Read(p []byte) (int, error) {
	if atomic.LoadInt64(&c.in) <= 0 {
		return 0, errJoinTooLarge
	}
	n, err := c.Conn.Read(p)
	atomic.AddInt64(&c.in, -int64(n))
	return n, err
}

func (c *limitedConn) Write(p []byte) (int, error) {
	if atomic.AddInt64(&c.out, -int64(len(p))) < 0 {
		return 0, errJoinTooLarge
	}
	return c.Conn.Write(p)
}
