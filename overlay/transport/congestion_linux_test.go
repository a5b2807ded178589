package transport

import (
	"net"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// congestion returns the congestion control algorithm of a socket. If set is not empty, it first selects
// that algorithm, and skips the test if the system lacks it.
func congestion(t *testing.T, conn syscall.Conn, set string) string {
	t.Helper()
	raw, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var name string
	if e := raw.Control(func(fd uintptr) {
		if set != "" {
			err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, set)
		}
		if err == nil {
			name, err = unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		}
	}); e != nil {
		t.Fatal(e)
	}
	if err != nil {
		t.Skipf("congestion control %q: %v", set, err)
	}
	return name
}

// Connections of a listener that uses BBR start without BBR. They get it back on a long path, but not on a
// short one.
func TestPacingDisabledOnShortPaths(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	congestion(t, l.(*net.TCPListener), "bbr")
	original := disableListenerPacing(l)
	if original != "bbr" {
		t.Fatalf("the listener's original algorithm is %q, want bbr", original)
	}
	dialled, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialled.Close()
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	tcp := conn.(*net.TCPConn)
	if got := congestion(t, tcp, ""); got == "bbr" {
		t.Errorf("a new connection uses %s", got)
	}
	if !restoreUnlessWithin(tcp, original, shortPath) {
		t.Errorf("a loopback path does not count as short")
	}
	if got := congestion(t, tcp, ""); got == "bbr" {
		t.Errorf("a connection on a short path uses %s", got)
	}
	restoreUnlessWithin(tcp, original, 0)
	if got := congestion(t, tcp, ""); got != "bbr" {
		t.Errorf("a connection on a long path uses %s, want bbr", got)
	}
}

// An algorithm that does not pace is not replaced.
func TestUnpacedAlgorithmIsUnchanged(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	congestion(t, l.(*net.TCPListener), "reno")
	if original := disableListenerPacing(l); original != "" {
		t.Errorf("the algorithm %q was replaced", original)
	}
	if got := congestion(t, l.(*net.TCPListener), ""); got != "reno" {
		t.Errorf("the listener uses %s, want reno", got)
	}
}
