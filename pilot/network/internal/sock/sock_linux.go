package sock

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// connectTimeout is the timeout for a connect within the host, which waits only if the listener's queue is
// full.
const connectTimeout = 2 * time.Minute

// A Maker creates non-blocking TCP sockets in a particular network namespace.
type Maker func() (fd int, err error)

// Host is the [Maker] of the pilot's own namespace.
func Host() (int, error) {
	return unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
}

// Sockaddr converts an IPv4 address.
func Sockaddr(a netip.AddrPort) unix.Sockaddr {
	return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
}

// AddrPort converts an IPv4 or IPv6 address. It returns the zero value for other families.
func AddrPort(sa unix.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port))
	}
	return netip.AddrPort{}
}

// Local returns the local address of a socket.
func Local(fd int) netip.AddrPort {
	sa, _ := unix.Getsockname(fd)
	return AddrPort(sa)
}

// bound returns a socket bound to at. Other sockets of this user may share the address.
func (m Maker) bound(at netip.AddrPort) (int, error) {
	fd, err := m()
	if err != nil {
		return -1, err
	}
	if err := errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1), unix.Bind(fd, Sockaddr(at))); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// Dial connects from one address to another.
func (m Maker) Dial(ctx context.Context, from, to netip.AddrPort) (net.Conn, error) {
	if !from.Addr().Is4() || !to.Addr().Is4() {
		return nil, unix.EAFNOSUPPORT
	}

	fd, err := m.bound(from)
	if err != nil {
		return nil, err
	}

	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, err
	}

	_ = f.SetWriteDeadline(time.Now().Add(connectTimeout))
	defer context.AfterFunc(ctx, func() { _ = f.SetWriteDeadline(time.Now()) })()
	waitErr := raw.Write(func(uintptr) bool {
		err = unix.Connect(fd, Sockaddr(to)) // a repeated call returns the outcome of the first
		return !InProgress(err)
	})
	if err := errors.Join(waitErr, err); err != nil {
		return nil, err
	}
	return net.FileConn(f)
}

// DialFrom is like Dial, but uses another source port if the requested one is unavailable.
func (m Maker) DialFrom(ctx context.Context, from, to netip.AddrPort) (net.Conn, error) {
	c, err := m.Dial(ctx, from, to)
	if errors.Is(err, unix.EADDRINUSE) || errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.EACCES) {
		return m.Dial(ctx, netip.AddrPortFrom(from.Addr(), 0), to)
	}
	return c, err
}

// InProgress reports whether err means that a connect is still in progress.
func InProgress(err error) bool {
	return errors.Is(err, unix.EINPROGRESS) || errors.Is(err, unix.EALREADY)
}

// A Hold is a listener whose queue is full, so that every connect to it stays in progress.
type Hold struct {
	Addr     netip.AddrPort
	listener int
	filler   net.Conn
}

// Hold creates a Hold at an address. Port 0 means any free port.
func (m Maker) Hold(ctx context.Context, at netip.AddrPort) (*Hold, error) {
	fd, err := m.bound(at)
	if err != nil {
		return nil, err
	}
	h := &Hold{listener: fd}
	if err = unix.Listen(fd, 1); err == nil { // without SYN cookies, a queue of length 0 accepts no connection
		h.Addr = Local(fd)
		h.filler, err = m.Dial(ctx, netip.AddrPortFrom(at.Addr(), 0), h.Addr)
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	if err := unix.Listen(fd, 0); err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

// Close frees the address.
func (h *Hold) Close() {
	unix.Close(h.listener)
	h.filler.Close()
}

// FilledBy reports whether a is the local address of the connection that fills the listener's queue.
func (h *Hold) FilledBy(a netip.AddrPort) bool { return h.filler.LocalAddr().String() == a.String() }
