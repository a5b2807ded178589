package gattest

import (
	"context"
	"net"

	"github.com/zorilla-grid/zorilla/gat"
)

// Relay returns a dial function that opens connections by running bash on the login's host. It is for
// servers that forbid forwarding.
func Relay(l gat.Login) gat.DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(addr)
		p, err := l.(gat.Runner).Run(context.WithoutCancel(ctx), gat.Command{Argv: []string{"bash", "-c",
			`exec 3<>"/dev/tcp/$0/$1"; cat <&3 & exec cat >&3`, host, port}})
		if err != nil {
			return nil, err
		}
		return &processConn{Process: p}, nil
	}
}

// processConn is a connection over the standard streams of a process.
type processConn struct {
	gat.Process
	net.Conn // always nil; embedded only to satisfy the interface, whose deadline methods are never called
}

func (c *processConn) Read(p []byte) (int, error) { return c.Stdout().Read(p) }

func (c *processConn) Write(p []byte) (int, error) { return c.Stdin().Write(p) }

func (c *processConn) Close() error { return c.Process.Close() }

func (c *processConn) LocalAddr() net.Addr { return &net.TCPAddr{} }

func (c *processConn) RemoteAddr() net.Addr { return &net.TCPAddr{} }
