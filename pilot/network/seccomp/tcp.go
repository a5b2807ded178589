//go:build linux && (amd64 || arm64)

package seccomp

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/tunnel"
)

// Dial connects to a port of the worker, with another worker's address as the source.
func (w *Worker) Dial(ctx context.Context, from netip.AddrPort, port uint16) (net.Conn, error) {
	b, ok := w.bound(false, port)
	if !ok {
		return nil, unix.ECONNREFUSED
	}
	return sock.Maker(sock.Host).DialFrom(ctx, netip.AddrPortFrom(w.net.loopback(from.Addr()), from.Port()), b.actual)
}

// DialOwn connects to a port on the worker's address or its localhost, as a process of the worker would.
func (w *Worker) DialOwn(ctx context.Context, port uint16) (net.Conn, error) {
	host := sock.Maker(sock.Host)
	if b, ok := w.bound(false, port); ok {
		if c, err := host.Dial(ctx, sock.Localhost(0), b.actual); err == nil {
			return c, nil
		}
	}
	return host.Dial(ctx, sock.Localhost(0), sock.Localhost(port))
}

// Divert passes the worker's connections to a port of localhost to the router.
func (w *Worker) Divert(port uint16) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.diverted[port] = true
	return nil
}

// target returns the address to which the kernel should connect a TCP socket, or the zero value if no
// translation is needed.
func (w *Worker) target(to netip.AddrPort) netip.AddrPort {
	w.mu.Lock()
	diverted := isLocalhost(to.Addr()) && w.diverted[to.Port()]
	w.mu.Unlock()
	if neighbour := w.net.worker(to.Addr()); neighbour != nil {
		// A virtual machine may listen on a port on which its proxy does not listen yet. The kernel would refuse the
		// connection, but the router starts the proxy's listener first. See TestListenerStartsOnDemand.
		if neighbour.router.ListensOnDemand() {
			return w.net.hold.Addr
		}

		if b, ok := neighbour.bound(false, to.Port()); ok {
			return b.actual
		}
		return w.net.closedPort()
	}
	if diverted || roster.Private(to.Addr()) {
		return w.net.hold.Addr
	}
	if b, ok := w.onLocalhost(false, to); ok {
		return b.actual
	}
	return netip.AddrPort{}
}

func (w *Worker) connect(c *call) error {
	raw, to := c.readAddr(c.args[1], c.args[2])
	if !to.IsValid() && bytes.Contains(raw, []byte("/io.systemd.Resolve\x00")) {
		return unix.ECONNREFUSED // systemd-resolved knows no workers; the C library falls back to DNS
	}
	if !to.IsValid() || !c.fetchSocket() || c.socket.onlyV6() {
		return errPass
	}

	s := c.socket
	if s.udp {
		at, err := w.datagramTarget(s, to)
		if err != nil {
			return err
		}
		return s.connect(at)
	}

	at := w.target(to)
	toOtherHost := to.Addr().Is4() && to.Addr().IsGlobalUnicast()
	if !at.IsValid() && toOtherHost && w.net.has(s.local().Addr()) {
		at = w.net.hold.Addr // a socket bound to loopback cannot reach other hosts directly
	}
	if !s.tcp || !at.IsValid() {
		return errPass
	}

	if local := s.local(); roster.Private(to.Addr()) && local.Addr().IsUnspecified() && local.Port() == 0 {
		_ = unix.SetsockoptInt(s.fd, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) // lets the kernel reuse ports sooner
		if err := s.bind(w.net.loopback(w.addr), 0); err != nil {
			return err
		}
	}

	connect := func() error {
		w.connecting.Lock()
		defer w.connecting.Unlock()
		return s.connect(at)
	}

	blocks := s.blocks() // read the blocking mode first, because Worker.refuse changes it briefly
	err := connect()
	if errors.Is(err, unix.EINPROGRESS) && at == w.net.hold.Addr {
		w.route(c, to)
	}
	return awaitConnect(err, blocks, connect)
}

// awaitConnect returns the result of a connect whose first attempt has returned err.
func awaitConnect(err error, blocks bool, connect func() error) error {
	if !sock.InProgress(err) || !blocks {
		return err
	}
	return &blocked{unix.EPOLLOUT, unix.SO_SNDTIMEO, unix.EINPROGRESS, func() error {
		if err := connect(); !sock.InProgress(err) { // a repeated connect returns the outcome
			return err
		}
		return unix.EAGAIN
	}}
}

// route passes a connect that is in progress to the router. The pilot keeps no copy of the socket in the
// meantime, because the program may close the socket and must then get no more events for it.
func (w *Worker) route(c *call, to netip.AddrPort) {
	from := c.socket.local()
	cookie := c.socket.cookie
	thread := int(c.thread)
	number := int(int32(c.args[0]))
	w.mu.Lock()
	w.peers[cookie] = &to
	w.waiting[from] = &to
	w.mu.Unlock()

	accept := func() (net.Conn, error) { return sock.Maker(sock.Host).Dial(w.ctx, w.net.hold.Addr, from) }
	target := to
	if isLocalhost(to.Addr()) {
		target = sock.Localhost(to.Port())
	}

	w.router.Connect(w.net.visibleAddr(false, from).Port(), target, sock.Pending{
		Accept: func() (net.Conn, error) {
			if !w.claimPending(from, &to) {
				return nil, unix.ECONNABORTED
			}
			return accept()
		},
		Refuse: func() {
			if !w.claimPending(from, &to) || w.refuse(socketOf(thread, number), cookie) {
				return
			}
			// The program has moved the socket to another descriptor, so accept and reset the connection
			// instead.
			if conn, err := accept(); err == nil {
				tunnel.Reset(conn)
			}
		},
		Done: func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.peers[cookie] == &to {
				delete(w.peers, cookie)
			}
		},
	})
}

// claimPending reports whether a connect is the newest one from its address, and if so removes it from
// w.waiting. The program may have abandoned the connect, and its port may now belong to a connect to
// another worker.
func (w *Worker) claimPending(from netip.AddrPort, to *netip.AddrPort) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting[from] != to {
		return false
	}
	delete(w.waiting, from)
	return true
}

// refuse makes a connect that is in progress fail with ECONNREFUSED. It aborts the connect and then
// connects to a closed port. It closes s, and reports whether s was the socket identified by cookie.
func (w *Worker) refuse(s socket, cookie uint64) bool {
	if s.cookie == 0 {
		return false
	}
	w.connecting.Lock()
	defer w.connecting.Unlock()
	defer unix.Close(s.fd)
	if s.cookie == cookie && s.state() == unix.BPF_TCP_SYN_SENT {
		_ = s.withAddr(unix.SYS_CONNECT, make([]byte, unix.SizeofSockaddrInet4)) // AF_UNSPEC
		_ = s.connect(w.net.closedPort())
		ready(s.fd, unix.POLLOUT, 100)
	}
	return s.cookie == cookie
}

func (w *Worker) accept(c *call) error {
	if !c.fetchSocket() || !c.socket.tcp || !w.net.has(w.reachableAddr(c.socket).Addr()) {
		return errPass
	}
	try := func() error { return w.tryAccept(c) }
	if err := try(); !errors.Is(err, unix.EAGAIN) || !c.socket.blocks() {
		return err
	}
	return &blocked{unix.EPOLLIN, unix.SO_RCVTIMEO, unix.EAGAIN, try}
}

func (w *Worker) tryAccept(c *call) (err error) {
	s := c.socket
	flags := c.args[3]
	if c.number == unix.SYS_ACCEPT {
		flags = 0
	}

	w.accepting.Lock()
	defer w.accepting.Unlock()
	a, ok := w.unclaimed[s.cookie]
	if !ok {
		if ready(s.fd, unix.POLLIN, 0) == 0 {
			return unix.EAGAIN
		}
		if a.fd, a.peer, err = unix.Accept4(s.fd, int(int32(flags))|unix.SOCK_CLOEXEC); err != nil {
			return err
		}
	}

	if err = c.writeAddr(c.args[1], c.args[2], s.encode(w.net.visibleAddr(false, sock.AddrPort(a.peer)))); err == nil {
		err = c.installFD(a.fd, flags)
	}
	if err != nil {
		w.unclaimed[s.cookie] = a
		return err
	}

	delete(w.unclaimed, s.cookie)
	return unix.Close(a.fd)
}

// accepted is a connection that the pilot has accepted for a program.
type accepted struct {
	fd   int
	peer unix.Sockaddr
}
