package transport

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// SetPeriod sets the interval of heartbeats between this node and its pilots or hubs. The timeouts of
// connections with a pilot at either end grow with it, so that a large site sends few pings.
func (e *Endpoint) SetPeriod(period time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.period = period
}

// timeouts returns the silence after which the connection is pinged, and that after which it is closed.
func (c *carrier) timeouts() (keepalive, deadAfter time.Duration) {
	e := c.e
	e.mu.Lock()
	defer e.mu.Unlock()

	keepalive, deadAfter = e.config.Keepalive, e.config.DeadAfter
	hasPilot := c.peer.Role == wire.RolePilot || e.identity != nil && e.identity.Role == wire.RolePilot
	if e.period <= liveness.Period || !hasPilot {
		return keepalive, deadAfter
	}
	return max(keepalive, liveness.KeepaliveTimeout(e.period)), max(deadAfter, liveness.ConnectionTimeout(e.period))
}

// untilCheck returns the time until a connection's silence is checked next. All connections are checked at the
// same moments, so that an idle hub rarely wakes up.
func (e *Endpoint) untilCheck(interval time.Duration) time.Duration {
	return interval - time.Since(e.started)%interval
}

// A vanishConn is the TCP connection below a carrier's TLS. It notices when the peer's host ends the
// connection. A live process ends TLS first, after which nothing more is read.
type vanishConn struct {
	net.Conn
	e    *Endpoint
	peer atomic.Pointer[wire.NodeID] // nil until the peer has authenticated

	// Used only by the reading goroutine.
	readAt    time.Time
	resumedAt time.Time // when the latest long silence ended
}

func (e *Endpoint) newVanishConn(conn net.Conn) *vanishConn {
	return &vanishConn{Conn: conn, e: e, readAt: time.Now()}
}

func (c *vanishConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	now := time.Now()
	if now.Sub(c.readAt) > 3*c.e.config.DeadAfter/4 {
		c.resumedAt = now
	}
	c.readAt = now

	// After a long silence, a live peer may have closed the connection without getting its last bytes through.
	ended := err == io.EOF || errors.Is(err, syscall.ECONNRESET)
	if id := c.peer.Load(); ended && id != nil && now.Sub(c.resumedAt) > liveness.Period {
		c.e.mu.Lock()
		defer c.e.mu.Unlock()
		if peer := c.e.nodes[*id]; peer != nil {
			peer.vanishedAt = now
		}
	}
	return n, err
}
