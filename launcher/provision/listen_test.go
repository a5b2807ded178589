package provision_test

import (
	"errors"
	"net"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// The launcher listens on all its addresses only if the address for pilots is not its own.
func TestListenAddress(t *testing.T) {
	t.Parallel()
	tests := map[string]string{
		"127.0.0.1:7420":      "127.0.0.1:7420",
		"[::1]:7420":          "[::1]:7420",
		"localhost:7420":      "localhost:7420",
		"240.0.0.1:7420":      ":7420",
		"me.example.org:7420": ":7420",
	}
	own, err := net.InterfaceAddrs()
	must(t, err)
	for _, a := range own {
		if network, ok := a.(*net.IPNet); ok {
			address := net.JoinHostPort(network.IP.String(), "7420")
			tests[address] = address
		}
	}
	for address, want := range tests {
		var got string
		access := sites.Access{OpenPort: func(_, local string) (net.Listener, error) {
			got = local
			return nil, net.ErrClosed
		}}
		if _, err := provision.Listen(access, address); got != want || !errors.Is(err, net.ErrClosed) {
			t.Errorf("Listen(%q) opens %q and returns %v, want %q and the error", address, got, err, want)
		}
	}
}
