//go:build linux && (amd64 || arm64)

package seccomp

import (
	"errors"
	"net"
	"net/netip"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

func (w *Worker) endpoint(udp bool, port uint16) endpoint {
	return endpoint{udp, netip.AddrPortFrom(w.addr, port)}
}

// bound returns the binding of a port of the worker.
func (w *Worker) bound(udp bool, port uint16) (binding, bool) {
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	b, ok := w.net.byRequested[w.endpoint(udp, port)]
	return b, ok
}

// onLocalhost returns the worker's bound port that the localhost address a refers to, and reports whether
// there is one. There is one if the program bound the port on all addresses, while the socket is really
// bound only to the worker's address.
func (w *Worker) onLocalhost(udp bool, a netip.AddrPort) (binding, bool) {
	b, ok := w.bound(udp, a.Port())
	return b, ok && isLocalhost(a.Addr()) && b.requested.Addr().IsUnspecified() && w.net.has(b.actual.Addr())
}

func isLocalhost(a netip.Addr) bool {
	return a == sock.Localhost(0).Addr() || a == netip.IPv6Loopback() || a.IsUnspecified()
}

// reachableAddr returns the address at which the pilot can reach a bound socket.
func (w *Worker) reachableAddr(s socket) netip.AddrPort {
	switch a := s.local(); {
	case !a.Addr().IsUnspecified() || s.onlyV6():
		return a
	case s.udp:
		return sock.Localhost(a.Port()) // the socket also sends from this address
	default:
		return netip.AddrPortFrom(w.net.loopback(w.addr), a.Port())
	}
}

// recordBinding records a bound socket, unless it is already recorded.
func (w *Worker) recordBinding(s socket, wanted netip.AddrPort) {
	b := binding{w, s.cookie, wanted, w.reachableAddr(s)}
	if wanted.Port() == 0 {
		b.requested = netip.AddrPortFrom(wanted.Addr(), b.actual.Port())
	}

	n := w.net
	at := endpoint{s.udp, b.actual}
	n.mu.Lock()
	defer n.mu.Unlock()
	if old, ok := n.byActual[at]; ok {
		if old.cookie == s.cookie {
			return
		}
		if key := old.worker.endpoint(s.udp, old.requested.Port()); n.byRequested[key] == old {
			delete(n.byRequested, key)
		}
	}

	n.byActual[at] = b
	if b.actual.Addr().Is4() {
		n.byRequested[w.endpoint(s.udp, b.requested.Port())] = b
	}
}

func (w *Worker) bind(c *call) error {
	raw, a := c.readAddr(c.args[1], c.args[2])
	if len(raw) >= unix.SizeofSockaddrNetlink && raw[0] == unix.AF_NETLINK {
		return w.bindNetlink(c, raw)
	}
	if !a.IsValid() || !c.fetchSocket() || !c.socket.inet() {
		return errPass
	}

	s := c.socket
	everywhere := a.Addr().IsUnspecified()
	var err error
	switch {
	case everywhere && a.Port() == 0: // keep the wildcard address, because the socket may be about to connect to any host
		err = s.bind(a.Addr(), 0)
	case everywhere && s.onlyV6():
		// No worker connects to an IPv6-only socket, so any port will do if another worker has this one.
		if (s.tcp && !w.reserve(a.Port())) || s.bind(a.Addr(), a.Port()) != nil {
			err = s.bind(a.Addr(), 0)
		}
	case everywhere || a.Addr() == w.addr:
		err = w.bindOwn(s, a.Port())
	case roster.Private(a.Addr()):
		return unix.EADDRNOTAVAIL
	default:
		return w.bindElsewhere(s, a)
	}

	if err == nil {
		w.recordBinding(s, a)
	}
	return err
}

// maxReserved bounds the ports that a worker reserves.
const maxReserved = 64

// reserve reserves an IPv6 TCP port for this worker, and reports false if another worker of the host has
// it. bind cannot detect the conflict: with SO_REUSEADDR two sockets may bind the port, and only the
// second listen fails.
func (w *Worker) reserve(port uint16) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reserved[port] != nil || len(w.reserved) == maxReserved {
		return true
	}
	lock, err := net.Listen("unix", "@zorilla-port-"+strconv.Itoa(int(port)))
	if err == nil {
		w.reserved[port] = lock
	}
	return err == nil
}

// bindOwn binds a socket to the worker's address. It substitutes another port if the requested one needs
// root, or if a program of the host has bound it on all addresses.
func (w *Worker) bindOwn(s socket, port uint16) error {
	own := w.net.loopback(w.addr)
	// Try the earlier binding's real port; the kernel reports whether that socket still exists.
	if b, ok := w.bound(s.udp, port); ok {
		return s.bind(own, b.actual.Port())
	}
	err := s.bind(own, port)
	if errors.Is(err, unix.EACCES) || errors.Is(err, unix.EADDRINUSE) {
		return s.bind(own, 0)
	}
	return err
}

// bindElsewhere handles a bind to an address outside the job's network. If the address is on localhost, it
// ensures that the port no longer refers to an earlier socket of the worker. It returns errPass, so that
// the kernel executes the call unchanged.
func (w *Worker) bindElsewhere(s socket, a netip.AddrPort) error {
	if b, ok := w.onLocalhost(s.udp, a); ok {
		key := w.endpoint(s.udp, a.Port())
		b.requested = key.AddrPort
		w.net.mu.Lock()
		defer w.net.mu.Unlock()
		w.net.byRequested[key] = b
	}
	return errPass
}

// listen restricts a listener that is bound to all addresses to the loopback device, so that the host's
// network cannot reach it.
func (w *Worker) listen(c *call) error {
	if !c.fetchSocket() || !c.socket.tcp {
		return errPass
	}
	s := c.socket
	if a := s.local(); !a.Addr().IsUnspecified() {
		return w.bindElsewhere(s, a) // the kernel may have chosen the port
	}
	_ = unix.BindToDevice(s.fd, "lo") // fails if the program has chosen a device
	err := unix.Listen(s.fd, int(int32(c.args[1])))
	if err == nil {
		w.recordBinding(s, s.local())
	}
	return err
}

func (w *Worker) getsockname(c *call) error {
	if !c.fetchSocket() {
		return errPass
	}
	s := c.socket
	if id, ok := w.netlinkID(s); ok {
		return c.writeAddr(c.args[1], c.args[2], netlinkAddr(id))
	}

	actual := s.local()
	peer := s.peer()
	a := w.net.visibleAddr(s.udp, actual)
	if b, ok := w.net.bindingAt(s.udp, w.reachableAddr(s)); ok && b.cookie == s.cookie && !peer.IsValid() {
		a = b.requested
	} else if to := w.peerOf(s, peer).Addr(); to.Is4() && !isLocalhost(to) && (s.udp || peer == w.net.hold.Addr) {
		a = netip.AddrPortFrom(w.addr, a.Port()) // programs connect a UDP socket to any host to learn their own address
	}

	if a == actual {
		return errPass
	}
	return c.writeAddr(c.args[1], c.args[2], s.encode(a))
}

func (w *Worker) getpeername(c *call) error {
	if !c.fetchSocket() {
		return errPass
	}
	peer := c.socket.peer()
	if !w.net.has(peer.Addr()) {
		return errPass
	}
	return c.writeAddr(c.args[1], c.args[2], c.socket.encode(w.peerOf(c.socket, peer)))
}

// peerOf returns the peer address to report to the program for a socket whose real peer is actual.
func (w *Worker) peerOf(s socket, actual netip.AddrPort) netip.AddrPort {
	w.mu.Lock()
	defer w.mu.Unlock()
	if a := w.peers[s.cookie]; a != nil {
		return *a
	}
	if p := w.proxyAt[actual]; p != nil && s.udp {
		return p.remote
	}
	return w.net.visibleAddr(s.udp, actual)
}
