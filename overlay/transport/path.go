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
	if !ok || w.carrier.peer.ID != id {
		return wire.PathRouted, ok
	}
	return w.carrier.peer.Path, true
}

// RTT returns the smoothed round-trip time of the newest measured direct connection to a node, or false if
// there is none. A connection is measured when it is created and when it is idle, at most once per
// [Config].Keepalive.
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

// recordRTT records the round-trip time of a ping, which includes queueing at both ends. The estimate falls
// at once but rises slowly, because a measurement can only overestimate the distance.
func (c *carrier) recordRTT(rtt time.Duration) {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	if c.rtt == 0 || rtt < c.rtt {
		c.rtt = max(rtt, 1)
		return
	}
	c.rtt += (rtt - c.rtt) / 8
}

// A pathConn is a connection annotated with how it was made. If it was made by NAT hole punching, the
// field want holds the only peer allowed on it.
type pathConn struct {
	net.Conn
	want wire.NodeID
	path wire.Path
}

// unwrapConn returns the connection without its pathConn wrapper.
func unwrapConn(conn net.Conn) net.Conn {
	if made, ok := conn.(*pathConn); ok {
		return made.Conn
	}
	return conn
}

// checkPeerPath sets the Path of a connection's peer. It returns an error if the connection was made for a
// different peer.
func checkPeerPath(conn net.Conn, p *Peer) error {
	p.Path = wire.PathDirect
	made, ok := conn.(*pathConn)
	if !ok {
		return nil
	}
	if !made.want.IsZero() && p.ID != made.want {
		return fmt.Errorf("%w: node %s answered instead of node %s", ca.ErrUntrusted, p.ID.Short(), made.want.Short())
	}
	p.Path = made.path
	return nil
}
