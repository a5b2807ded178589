//go:build linux && (amd64 || arm64)

package seccomp

import (
	"encoding/binary"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// A socket is the pilot's copy of a descriptor of a program.
type socket struct {
	fd           int
	cookie       uint64 // identifies the socket until the host reboots; 0 means no socket
	v6, tcp, udp bool
}

// descriptorOf copies a descriptor of a thread.
func descriptorOf(thread, fd int) (int, error) {
	const ofThread = unix.O_EXCL // PIDFD_THREAD, Linux 6.9
	process, err := unix.PidfdOpen(thread, ofThread)
	if err != nil {
		process, err = unix.PidfdOpen(thread, 0) // works for the main thread
	}
	if err != nil {
		process, err = unix.PidfdOpen(int(status(thread)("Tgid", 10)), 0)
	}
	if err != nil {
		return -1, err
	}
	defer unix.Close(process)
	return unix.PidfdGetfd(process, fd, 0)
}

func socketOf(thread, number int) socket {
	fd, err := descriptorOf(thread, number)
	if err != nil {
		return socket{}
	}
	s := socket{fd: fd, cookie: cookieOf(fd)}
	if s.cookie == 0 {
		unix.Close(fd)
		return socket{}
	}
	if domain := s.option(unix.SOL_SOCKET, unix.SO_DOMAIN); domain == unix.AF_INET || domain == unix.AF_INET6 {
		protocol := s.option(unix.SOL_SOCKET, unix.SO_PROTOCOL)
		s.v6 = domain == unix.AF_INET6
		s.tcp = protocol == unix.IPPROTO_TCP || protocol == unix.IPPROTO_MPTCP
		s.udp = protocol == unix.IPPROTO_UDP
	}
	return s
}

func cookieOf(fd int) uint64 {
	cookie, _ := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_COOKIE)
	return cookie
}

func (s socket) option(level, name int) int {
	v, _ := unix.GetsockoptInt(s.fd, level, name)
	return v
}

func (s socket) inet() bool   { return s.tcp || s.udp }
func (s socket) onlyV6() bool { return s.v6 && s.option(unix.IPPROTO_IPV6, unix.IPV6_V6ONLY) != 0 }

func (s socket) blocks() bool {
	flags, _ := unix.FcntlInt(uintptr(s.fd), unix.F_GETFL, 0)
	return flags&unix.O_NONBLOCK == 0
}

// state returns the TCP state of the socket.
func (s socket) state() uint8 {
	info, err := unix.GetsockoptTCPInfo(s.fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return unix.BPF_TCP_CLOSE
	}
	return info.State
}

func (s socket) local() netip.AddrPort { return sock.Local(s.fd) }

func (s socket) peer() netip.AddrPort {
	sa, _ := unix.Getpeername(s.fd)
	return sock.AddrPort(sa)
}

// encode returns a struct sockaddr of the socket's family.
func (s socket) encode(a netip.AddrPort) []byte {
	family := unix.AF_INET
	size := unix.SizeofSockaddrInet4
	at := 4
	ip := a.Addr().AsSlice()
	if s.v6 {
		all := a.Addr().As16()
		family = unix.AF_INET6
		size = unix.SizeofSockaddrInet6
		at = 8
		ip = all[:]
	}
	raw := make([]byte, size)
	raw[0] = byte(family)
	binary.BigEndian.PutUint16(raw[2:], a.Port())
	copy(raw[at:], ip)
	return raw
}

func (s socket) withAddr(number uintptr, raw []byte) error {
	_, _, errno := unix.Syscall(number, uintptr(s.fd), uintptr(unsafe.Pointer(&raw[0])), uintptr(len(raw)))
	return errorOf(errno)
}

func (s socket) bind(a netip.Addr, port uint16) error {
	return s.withAddr(unix.SYS_BIND, s.encode(netip.AddrPortFrom(a, port)))
}

// connect starts to connect the socket. It never blocks.
func (s socket) connect(to netip.AddrPort) error { return s.startConnect(s.encode(to)) }

// startConnect is like connect, but takes a struct sockaddr.
func (s socket) startConnect(raw []byte) error {
	if !s.udp && s.blocks() && unix.SetNonblock(s.fd, true) == nil {
		defer unix.SetNonblock(s.fd, false) //nolint:errcheck // the same call succeeded just now
	}
	return s.withAddr(unix.SYS_CONNECT, raw)
}

// ready polls fd for up to wait milliseconds and returns the events that occurred.
func ready(fd int, events int16, wait int) int16 {
	list := []unix.PollFd{{Fd: int32(fd), Events: events}}
	for {
		if _, err := unix.Poll(list, wait); err != unix.EINTR {
			return list[0].Revents
		}
	}
}
