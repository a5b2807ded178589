package provision

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Listen opens the port at which the launcher is a public hub. Pilots connect to address, which is
// HOST:PORT.
func Listen(access sites.Access, address string) (net.Listener, error) {
	open := access.OpenPort
	if open == nil {
		open = net.Listen
	}
	l, err := open("tcp", bindAddress(address))
	if err != nil {
		return nil, hint.Errorf(fmt.Errorf("--listen %s: %w", address, err), "choose another port, or stop the run or program that uses this one")
	}
	return l, nil
}

// DescribeListen returns a sentence about the port that [Listen] opens.
func DescribeListen(address string) string {
	text := "this machine accepts the run's pilots at " + address
	if host, port, _ := net.SplitHostPort(bindAddress(address)); host == "" {
		text += ", and listens on TCP port " + port + " of all its addresses"
	}
	return text
}

// bindAddress returns the local address to listen on, so that pilots can connect to address. If the host
// is an IP address of this machine, that is the only one. Any other host may be a router that forwards the
// port, or a name that resolves differently at the sites, so the result then covers all addresses.
func bindAddress(address string) string {
	host, port, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	if host == "localhost" || ip.IsLoopback() || isOwnAddress(ip) {
		return address
	}
	return ":" + port
}

// isOwnAddress reports whether a network interface of this machine has the address ip.
func isOwnAddress(ip netip.Addr) bool {
	list, _ := net.InterfaceAddrs() // after an error the list is empty
	return slices.ContainsFunc(list, func(a net.Addr) bool {
		own, ok := a.(*net.IPNet)
		return ok && own.IP.Equal(ip.AsSlice())
	})
}
