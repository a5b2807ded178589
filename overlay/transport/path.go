package transport

import (
	"fmt"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Path returns the kind of path that a new stream to a node would take, or false if there is no route.
func (e *Endpoint) Path(id wire.NodeID) (wire.Path, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	w, ok := e.findLocked(id, wire.StreamLink)
	if !ok || w.by.peer.ID != id {
		return wire.PathRouted, ok
	}
	return w.by.peer.Path, true
}

// RTT returns the smoothed round-trip time of the newest measured carrier to a node, or false if there is
// none. A carrier is measured when it is created and when it is idle, at most once per [Config].Keepalive.
func (e *Endpoint) RTT(id wire.NodeID) (time.Duration, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := e.nodes[id]
	if n == nil {
		return 0, false
	}
	for i := range n.carriers {
		if c := n.carriers[len(n.carriers)-1-i]; c.rtt > 0 {
			return c.rtt, true
		}
	}
	return 0, false
}

// measured records the round-trip time of a ping, which includes queueing at both ends. The estimate falls
// at once but rises slowly, because a measurement can only overestimate the distance.
func (c *carrier) measured(rtt time.Duration) {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	if c.rtt == 0 || rtt < c.rtt {
		c.rtt = max(rtt, 1)
		return
	}
	c.rtt += (rtt - c.rtt) / 8
}

// A madeConn is a connection annotated with how it was made. If it comes from a punch, want is the only
// peer allowed on it.
type madeConn struct {
	net.Conn
	want wire.NodeID
	path wire.Path
}

// bare returns the connection without its madeConn wrapper.
func bare(conn net.Conn) net.Conn {
	if made, ok := conn.(*madeConn); ok {
		return made.Conn
	}
	return conn
}

// vouch sets the Path of a connection's peer. It returns an error if the connection was made for a
// different peer.
func vouch(conn net.Conn, p *Peer) error {
	p.Path = wire.PathDirect
	made, ok := conn.(*madeConn)
	if !ok {
		return nil
	}
	if !made.want.IsZero() && p.ID != made.want {
		return fmt.Errorf("%w: %s is there and not %s", ca.ErrUntrusted, p.ID.Short(), made.want.Short())
	}
	p.Path = made.path
	return nil
}
