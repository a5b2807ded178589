package transport

import (
	"fmt"
	"net"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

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
