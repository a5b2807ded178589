package transport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A keepalive pings silent carriers, and closes those that stay silent. It is safe for concurrent use.
type keepalive struct {
	timers    timing.Clock
	once      *onceLog
	self      *credentials
	pingAfter time.Duration // see Config.Keepalive
	deadAfter time.Duration // see Config.DeadAfter
	started   time.Time
	period    atomic.Int64 // a time.Duration; see [Endpoint.SetPeriod]
}

// authTimeout is how long a multiplexed connection may exist before its peer has authenticated.
const authTimeout = 30 * time.Second

// watch keeps the connection c alive with pings. It closes the connection if nothing arrives for too long,
// or if the peer does not authenticate in time.
func (k *keepalive) watch(c *carrier) {
	var pings sync.WaitGroup
	defer pings.Wait()
	tick := k.timers.After(k.untilCheck(k.pingAfter))
	late := k.timers.After(authTimeout)

	authenticated := c.authenticated
	asked := make(chan struct{}, 1)
	ask := func() {
		select {
		case asked <- struct{}{}:
			pings.Go(func() { c.ping(); <-asked })
		default: // the previous ping is still unanswered
		}
	}

	for {
		select {
		case <-c.mux.Session.CloseChan():
			c.close(mux.ErrCarrierClosed)
			return
		case <-authenticated:
			late = nil
			authenticated = nil
			ask()
		case <-late:
			k.once.warn("unauthenticated connection closed", c.conn, errors.New("the peer did not authenticate in time"))
			c.close(errors.New("the peer did not authenticate in time"))
		case <-tick:
			pingAfter, deadAfter := k.timeouts(c.currentPeer())
			tick = k.timers.After(k.untilCheck(pingAfter))
			switch silence := c.mux.Pipe.Silence(); {
			case silence >= deadAfter:
				c.close(fmt.Errorf("%w for %v", ErrSilent, silence.Round(time.Second)))
			case silence >= pingAfter:
				ask()
			}
		}
	}
}

// timeouts returns the silence after which a connection to peer is pinged, and that after which it is closed.
func (k *keepalive) timeouts(peer Peer) (pingAfter, deadAfter time.Duration) {
	period := time.Duration(k.period.Load())
	self, _ := k.self.get()
	isPilot := self != nil && self.Role == wire.RolePilot
	hasPilot := isPilot || peer.Role == wire.RolePilot

	if period <= liveness.Period || !hasPilot {
		return k.pingAfter, k.deadAfter
	}
	return max(k.pingAfter, liveness.KeepaliveTimeout(period)), max(k.deadAfter, liveness.ConnectionTimeout(period))
}

// untilCheck returns the time until a connection's silence is checked next. All connections are checked at the
// same moments, so that an idle hub rarely wakes up.
func (k *keepalive) untilCheck(interval time.Duration) time.Duration {
	return interval - time.Since(k.started)%interval
}

// A vanishConn is the TCP connection below a carrier's TLS. It notices when the peer's host ends the
// connection. A live process ends TLS first, after which nothing more is read.
type vanishConn struct {
	net.Conn
	deadAfter time.Duration                // see Config.DeadAfter
	vanished  func(wire.NodeID, time.Time) // called when the peer's host has ended the connection
	peer      atomic.Pointer[wire.NodeID]  // nil until the peer has authenticated

	// Used only by the reading goroutine.
	readAt    time.Time
	resumedAt time.Time // when the latest long silence ended
}

func (c *vanishConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	now := time.Now()
	if now.Sub(c.readAt) > 3*c.deadAfter/4 {
		c.resumedAt = now
	}

	c.readAt = now

	// After a long silence, a live peer may have closed the connection without getting its last bytes through.
	ended := err == io.EOF || errno.Is(err, syscall.ECONNRESET)
	working := now.Sub(c.resumedAt) > liveness.Period
	if id := c.peer.Load(); id != nil && ended && working {
		c.vanished(*id, now)
	}
	return n, err
}
