//go:build !linux

package transport

import (
	"net"
	"syscall"
)

// tuneTCP disables Nagle's algorithm, and leaves other options at their defaults.
func tuneTCP(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetNoDelay(true)
	}
}

// checkOwner accepts every client, because it cannot identify the peer on this system. The mode of the
// socket's directory is the only protection.
func checkOwner(net.Conn) error { return nil }

// tuneLane disables Nagle's algorithm.
func tuneLane(conn net.Conn) { tuneTCP(conn) }

// shorten leaves the kernel's queue as it is.
func shorten(pipe) {}

// pathOf returns no statistics on this system.
func pathOf(pipe) laneInfo { return laneInfo{} }

// unpace leaves the choice of congestion control to the system.
func unpace(syscall.RawConn) string { return "" }

// unpaceListener does nothing on this system.
func unpaceListener(net.Listener) string { return "" }

// settle does nothing, because unpace changes nothing on this system.
func settle(net.Conn, string) {}
