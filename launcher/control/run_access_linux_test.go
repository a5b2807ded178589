package control

import (
	"net"
	"testing"
)

// A forwarded port is bound on both loopback addresses, so that no other user can bind one of them.
func TestListenFromHoldsBothAddresses(t *testing.T) {
	neighbour, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("no IPv6: %v", err)
	}
	defer neighbour.Close()
	taken := neighbour.Addr().(*net.TCPAddr).Port
	listeners, err := listenFrom(t.Context(), taken)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range listeners {
		defer l.Close()
	}
	port := listeners[0].Addr().(*net.TCPAddr).Port
	if port == taken {
		t.Errorf("got port %d, which another listener has bound on ::1", port)
	}
	for _, ip := range []string{"127.0.0.1", "::1"} {
		if l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(ip), Port: port}); err == nil {
			l.Close()
			t.Errorf("another listener can bind port %d of %s", port, ip)
		}
	}
}
