package transport

import (
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A carrier is one multiplexed connection to another process.
type carrier struct {
	kind          CarrierKind
	conn          net.Conn
	metered       *meteredConn // conn as the multiplexer uses it
	mux           *mux.Mux
	meters        *meterTable
	tickets       *ticketTable
	setups        chan struct{} // holds a token for each incoming stream that is being set up
	negotiating   chan struct{} // holds a token for each lane that this end is negotiating
	authenticated chan struct{} // closed when the peer has authenticated
	gone          chan struct{} // closed when the connection has ended
	onClose       func()        // called just before gone is closed

	bulk bool // reserved for bulk streams; guarded by the mutex of the [carrierTable]

	mu          sync.Mutex
	peer        Peer
	dialled     dialling
	rtt         time.Duration // smoothed round-trip time to the peer; zero before it is measured
	lanes       map[*lane]struct{}
	laneRetryAt time.Time // no separate data connection is requested before this time

	once   sync.Once
	reason error
}

// A dialling describes how this end has made a carrier. It is zero if the peer has dialled.
type dialling struct {
	punched  bool                                              // by NAT hole punching
	listener netip.AddrPort                                    // otherwise, the TCP address that was dialled
	more     func(context.Context) (io.ReadWriteCloser, error) // opens a further connection; nil if only the peer can
}

func (c *carrier) setDialling(d dialling) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dialled = d
}

func (c *carrier) dialling() dialling {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dialled
}

// isIdle reports whether the carrier has no streams and no lanes.
func (c *carrier) isIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mux.Session.NumStreams() == 0 && len(c.lanes) == 0
}

// close ends the multiplexed connection and all streams on it. It does not wait.
func (c *carrier) close(reason error) {
	c.once.Do(func() {
		c.reason = reason
		// Use a goroutine because yamux waits for its own goroutines, and the caller may be one of them.
		go func() {
			_ = c.mux.Close()
			c.endLanes()
			c.onClose()
			close(c.gone)
		}()
	})
}

// cause returns why the connection has ended. It is valid after the channel c.gone is closed.
func (c *carrier) cause() error { return c.reason }

// currentPeer returns the node at the other end of the connection, or the zero Peer if it has not been
// authenticated yet.
func (c *carrier) currentPeer() Peer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peer
}

// ping checks that the peer is alive and measures the round-trip time.
func (c *carrier) ping() {
	if rtt, err := c.mux.Ping(); err == nil {
		c.recordRTT(rtt)
	}
}

// authenticate authenticates the two ends of a stream that runs on p. If they are the two ends of the
// multiplexed connection c, and c's protection covers p, nothing more is needed. Otherwise it runs TLS on
// p. If p is a separate data connection, it is covered when c is local (a Unix socket or SSH), but not by
// the TLS of a TCP connection.
func (c *carrier) authenticate(ctx context.Context, p pipe, o *wire.Open, id *ca.Identity, client bool) (channel, error) {
	_, isLane := p.(*lane)
	peer := c.currentPeer()
	direct := !peer.ID.IsZero() && o.Src == peer.ID
	if client {
		direct = o.Dst.IsZero() || o.Dst == peer.ID
	}

	covered := isLane == (c.kind == Local) && !peer.ID.IsZero()
	if direct && covered {
		return channel{pipe: p, peer: peer}, nil
	}

	conn, other, err := secure(ctx, id, p, o.Stream, client)
	if err != nil {
		return channel{}, err
	}

	other.Direct = other.ID == peer.ID
	other.Path = wire.PathRouted
	metered := &meteredTLS{Conn: conn}
	if other.Direct {
		other.Path = peer.Path
	} else if !peer.ID.IsZero() { // a stream that authenticates c itself is not relayed
		metered.meter = c.meters.relayed(other.ID)
	}
	return channel{pipe: p, tls: metered, peer: other}, nil
}

// recordRTT records the round-trip time of a ping, which includes queueing at both ends. The estimate falls
// at once but rises slowly, because a measurement can only overestimate the distance.
func (c *carrier) recordRTT(rtt time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rtt == 0 || rtt < c.rtt {
		c.rtt = max(rtt, 1)
		return
	}
	c.rtt += (rtt - c.rtt) / 8
}

// smoothedRTT returns the round-trip time to the peer, or zero before it is measured.
func (c *carrier) smoothedRTT() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rtt
}
