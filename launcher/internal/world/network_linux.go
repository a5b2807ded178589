package world

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
)

// A conn is one end of a connection. It is held while its process is paused or its route is broken.
type conn struct {
	*memnet.Conn
	owner *Process
	route route

	closed  bool
	release func() // nil unless the connection is held
}

// A route lists the machines that a connection passes, in order.
type route []*Machine

// works reports whether packets pass. The caller holds w.mu.
func (r route) works() bool {
	for i := 1; i < len(r); i++ {
		if !r[i-1].reaches(r[i]) {
			return false
		}
	}
	return true
}

// follow holds or releases the connection to match the state of the world. The caller holds w.mu.
func (c *conn) follow() {
	held := c.owner.isSilent() || !c.route.works()
	switch {
	case held && c.release == nil:
		c.release = c.Hold()
	case !held && c.release != nil:
		c.release()
		c.release = nil
	}

	if c.closed && !held {
		delete(c.owner.w.conns, c)
	}
}

// Write implements [net.Conn]. A killed process sends nothing. Its goroutines run until they notice that their context
// has ended, and would tell the other nodes that it exits.
func (c *conn) Write(b []byte) (int, error) {
	var killed bool
	c.owner.w.locked(func() { killed = c.owner.killed })
	if killed {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// Close implements [net.Conn].
func (c *conn) Close() error {
	err := c.Conn.Close()
	c.owner.w.locked(func() {
		c.closed = true
		c.follow()
	})
	return err
}

// own makes p the owner of a new connection.
func (p *Process) own(inner net.Conn, r route) (net.Conn, error) {
	c := &conn{Conn: inner.(*memnet.Conn), owner: p, route: r}
	var killed bool
	p.w.locked(func() {
		killed = p.killed
		p.w.conns[c] = true
		c.follow()
	})

	if killed {
		c.Close()
		return nil, net.ErrClosed
	}
	return c, nil
}

// A listener gives the connections that it accepts to its process.
type listener struct {
	net.Listener
	owner *Process
}

// Accept implements [net.Listener].
func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	// The route is empty, because the other end holds the connection if the network fails.
	return l.owner.own(c, nil)
}

// machineAt returns the machine with the given name or address, or nil.
func (w *World) machineAt(name string) (found *Machine) {
	w.locked(func() {
		i := slices.IndexFunc(w.machines, func(m *Machine) bool { return m.Name == name || m.host.Addr().String() == name })
		if i >= 0 {
			found = w.machines[i]
		}
	})
	return found
}

// Listen implements system.Network.
func (p *Process) Listen(network, address string) (net.Listener, error) {
	if network == "unix" {
		return p.listenUnix(address)
	}

	_, text, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	var port uint16
	if _, err := fmt.Sscan(text, &port); err != nil {
		return nil, err
	}
	return p.listenAt(port)
}

// listenUnix listens on a free port, and creates an ordinary file in place of the socket.
func (p *Process) listenUnix(path string) (net.Listener, error) {
	l, err := p.listenAt(0)
	if err != nil {
		return nil, err
	}
	p.w.update(func() { p.machine.sockets[path] = l.Addr().(*net.TCPAddr).AddrPort().Port() })
	return l, os.WriteFile(path, nil, 0o600)
}

func (p *Process) listenAt(port uint16) (net.Listener, error) {
	l, err := p.machine.host.Listen(port)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(p.ctx, func() { l.Close() })
	return listener{l, p}, nil
}

// Dial implements system.Network.
func (p *Process) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return p.dialUnix(ctx, route{p.machine}, address)
	}

	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if m := p.w.machineAt(name); m != nil {
		name = m.host.Addr().String()
	}
	to, err := netip.ParseAddrPort(net.JoinHostPort(name, port))
	if err != nil {
		return nil, err
	}
	return p.Direct().Dial(ctx, 0, to)
}

// dialUnix connects to a socket on the last machine of a route.
func (p *Process) dialUnix(ctx context.Context, r route, path string) (net.Conn, error) {
	if _, err := os.Stat(path); err != nil {
		return nil, err
	}

	m := r[len(r)-1]
	var port uint16
	p.w.locked(func() { port = m.sockets[path] })
	if port == 0 {
		return nil, syscall.ECONNREFUSED
	}
	return p.dial(ctx, r, 0, port)
}

// dial connects to a port of the last machine of a route. It waits while the route is broken.
func (p *Process) dial(ctx context.Context, r route, from, to uint16) (net.Conn, error) {
	if !p.w.await(ctx, func() bool { return p.killed || (!p.isSilent() && r.works()) }) {
		return nil, ctx.Err()
	}
	if p.ctx.Err() != nil {
		return nil, net.ErrClosed
	}

	c, err := p.machine.host.Dial(ctx, from, netip.AddrPortFrom(r[len(r)-1].host.Addr(), to))
	if err != nil {
		return nil, err
	}
	return p.own(c, r)
}

// AddressToward implements system.Network.
func (p *Process) AddressToward(context.Context, string) (netip.Addr, error) {
	return p.machine.host.Addr(), nil
}

// Direct implements system.Network.
func (p *Process) Direct() transport.Network { return directNetwork{p} }

// A directNetwork is the network of one process. Firewalls drop the connections between sites, except those to the
// public port of a login host.
type directNetwork struct{ p *Process }

func (n directNetwork) Listen(port uint16) (net.Listener, error) { return n.p.listenAt(port) }

func (n directNetwork) Addresses() ([]netip.Prefix, error) {
	if n.p.w.oneNetwork {
		return []netip.Prefix{netip.PrefixFrom(n.p.machine.host.Addr(), 8)}, nil
	}
	return n.p.machine.host.Addresses()
}

func (n directNetwork) Dial(ctx context.Context, port uint16, to netip.AddrPort) (net.Conn, error) {
	from := n.p.machine
	target := n.p.w.machineAt(to.Addr().String())
	if target == nil || (target.site != from.site && !from.w.oneNetwork && to.Port() != PublicPort) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.p.dial(ctx, route{from, target}, port, to.Port())
}

// JoinNetworks puts all machines on one network without firewalls, as on a campus. Call it before the first command.
func (w *World) JoinNetworks() { w.oneNetwork = true }

// PublicPort is the port that is open in the firewall of every site, for the site key "public".
const PublicPort = 7777
