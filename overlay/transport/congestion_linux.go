package transport

import (
	"net"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// shortPath is the round-trip time below which a path is assumed to be within one machine or one cluster.
const shortPath = time.Millisecond

// disablePacing disables pacing on a socket before it listens or connects. It returns the previous
// congestion control algorithm, or "" if it changed nothing.
//
// BBR, the default on many hosts, paces: it waits for a timer between bursts. On a short path this gains
// nothing, and costs as much processor time at each hop as moving the bytes. A connection that has started
// to pace never stops, whatever is set later. Every connection therefore starts without pacing, and
// restorePacing restores the algorithm on longer paths.
func disablePacing(raw syscall.RawConn) (original string) {
	_ = raw.Control(func(fd uintptr) {
		name, err := unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		if err != nil || !strings.HasPrefix(name, "bbr") {
			return
		}
		for _, plain := range []string{"cubic", "reno"} { // reno is always available to unprivileged users
			if unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, plain) == nil {
				original = name
				return
			}
		}
	})
	return original
}

// disableListenerPacing is like disablePacing, for the connections that a listener accepts.
func disableListenerPacing(l net.Listener) (original string) {
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return ""
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return ""
	}
	return disablePacing(raw)
}

// restorePacing restores the original congestion control algorithm of a new connection, unless its path is
// known to be short.
func restorePacing(conn net.Conn, original string) {
	if tcp, ok := conn.(*net.TCPConn); ok && original != "" {
		restoreUnlessWithin(tcp, original, shortPath)
	}
}

// restoreUnlessWithin restores the original congestion control algorithm unless the round-trip time is
// below limit. It reports whether the time is below limit.
func restoreUnlessWithin(tcp *net.TCPConn, original string, limit time.Duration) (short bool) {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Rtt > 0 && time.Duration(info.Rtt)*time.Microsecond < limit {
			short = true
			return
		}
		_ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, original)
	})
	return short
}
