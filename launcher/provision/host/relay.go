package host

import (
	"context"
	_ "embed"
	"fmt"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// RelayScript connects its stdin and stdout to the host $1 and the TCP port $2.
//
//go:embed relay.sh
var RelayScript string

// RelayThrough returns a dial function that opens each connection by running a command on the site's login
// host. It reaches hosts behind a login host that forbids forwarding and has no hub to relay.
func RelayThrough(site *gat.Site) gat.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		// The command outlives this call: it ends with the connection.
		p, err := site.Run(context.WithoutCancel(ctx), gat.Command{Argv: []string{"/bin/sh", "-c", RelayScript, "zorilla", host, port}})
		if err != nil {
			return nil, fmt.Errorf("connect to %s from %s: %w", address, site.Name(), err)
		}
		return relayConn{NewBridgeConn(ctx, p, func(int, int) {}), address}, nil
	}
}

// relayConn is a bridge to a TCP port. It does not support deadlines, so a caller that needs one must
// close the connection.
type relayConn struct {
	*BridgeConn
	address string
}

// LocalAddr implements [net.Conn].
func (c relayConn) LocalAddr() net.Addr { return relayAddr("") }

// RemoteAddr implements [net.Conn].
func (c relayConn) RemoteAddr() net.Addr { return relayAddr(c.address) }

// SetDeadline implements [net.Conn]; it does nothing.
func (c relayConn) SetDeadline(time.Time) error { return nil }

// SetReadDeadline implements [net.Conn]; it does nothing.
func (c relayConn) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline implements [net.Conn]; it does nothing.
func (c relayConn) SetWriteDeadline(time.Time) error { return nil }

type relayAddr string

// Network implements [net.Addr].
func (relayAddr) Network() string { return "relay" }

func (a relayAddr) String() string { return string(a) }
