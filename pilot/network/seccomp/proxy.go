//go:build linux && (amd64 || arm64)

package seccomp

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// maxProxies limits the UDP sockets with which the pilot represents remote addresses to one worker. The
// least recently used one is closed first.
const maxProxies = 1024

// A proxy is a UDP socket of the pilot that represents one remote address to one worker.
type proxy struct {
	conn       *net.UDPConn
	at, remote netip.AddrPort
	used       time.Time // time of the last use; guarded by Worker.mu
}

// datagramTarget translates the destination of a datagram that s sends. It returns errPass if no
// translation is needed.
func (w *Worker) datagramTarget(s socket, to netip.AddrPort) (netip.AddrPort, error) {
	local := s.local()
	_, own := w.onLocalhost(true, to)
	confined := w.net.has(local.Addr()) // a socket bound to loopback cannot reach other hosts directly
	needsProxy := own || confined || roster.Private(to.Addr()) || to.Port() == sock.DNSPort
	if !needsProxy {
		return to, errPass
	}

	if local.Port() == 0 {
		if err := s.bind(local.Addr(), 0); err != nil {
			return to, err
		}
	}
	if !confined {
		w.recordBinding(s, s.local())
	}
	p, err := w.proxy(to)
	if err != nil {
		return to, err
	}
	return p.at, nil
}

// Deliver sends a UDP datagram to a port of the worker, with from as its source. It drops the datagram if
// the port is not bound.
func (w *Worker) Deliver(from netip.AddrPort, port uint16, data []byte) {
	if b, ok := w.bound(true, port); ok {
		if p, err := w.proxy(from); err == nil {
			_, _ = p.conn.WriteToUDPAddrPort(data, b.actual)
		}
	}
}

func (w *Worker) proxy(remote netip.AddrPort) (*proxy, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() != nil {
		return nil, unix.ENETDOWN
	}

	p := w.proxies[remote]
	if p == nil {
		conn, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(w.net.pilot(0)))
		if err != nil {
			return nil, err
		}
		if len(w.proxies) == maxProxies {
			w.dropOldestProxy()
		}
		p = &proxy{conn: conn, at: w.net.pilot(uint16(conn.LocalAddr().(*net.UDPAddr).Port)), remote: remote}
		w.proxies[remote] = p
		w.proxyAt[p.at] = p
		w.running.Go(func() { w.forward(p) })
	}

	p.used = time.Now()
	return p, nil
}

func (w *Worker) dropOldestProxy() {
	var oldest *proxy
	for _, p := range w.proxies {
		if oldest == nil || p.used.Before(oldest.used) {
			oldest = p
		}
	}
	oldest.stop()
	delete(w.proxies, oldest.remote)
	delete(w.proxyAt, oldest.at)
}

func (w *Worker) closeProxies() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.proxies {
		p.stop()
	}
}

func (p *proxy) stop() { _ = p.conn.SetReadDeadline(time.Now()) }

// forward forwards the datagrams that the worker sends to a proxy. When it is stopped, it first drains the
// queued datagrams.
func (w *Worker) forward(p *proxy) {
	defer p.conn.Close()
	raw, _ := p.conn.SyscallConn()
	for raw.Read(func(fd uintptr) bool { return w.forwardOne(p, int(fd)) }) == nil {
	}
	_ = raw.Control(func(fd uintptr) {
		for left := 1000; left > 0 && w.forwardOne(p, int(fd)); left-- {
		}
	})
}

// forwardOne forwards one datagram, and reports false if none was queued. It allocates a buffer per
// datagram, so that an idle proxy holds none.
func (w *Worker) forwardOne(p *proxy, fd int) bool {
	size, _, err := unix.Recvfrom(fd, nil, unix.MSG_PEEK|unix.MSG_TRUNC)
	if err != nil {
		return !errors.Is(err, unix.EAGAIN)
	}

	data := make([]byte, size)
	_, from, _ := unix.Recvfrom(fd, data, 0)
	b, _ := w.net.bindingAt(true, sock.AddrPort(from))
	if b.worker != w {
		return true
	}

	w.mu.Lock()
	p.used = time.Now()
	w.mu.Unlock()
	if _, own := w.bound(true, p.remote.Port()); own && isLocalhost(p.remote.Addr()) {
		w.Deliver(sock.Localhost(b.requested.Port()), p.remote.Port(), data)
	} else {
		w.router.Send(b.requested.Port(), p.remote, data)
	}
	return true
}
