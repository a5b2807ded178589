package roster

import (
	"math/rand/v2"
	"net"
	"net/netip"

	"github.com/zorilla-grid/zorilla/overlay/transport"
)

// ownAddress returns the address at which other hosts of the site most likely reach this one. It prefers
// the source address of the connection to the hub, then that of the default route, then any interface
// address.
func ownAddress(ep *transport.Endpoint) netip.Addr {
	if a := ep.SiteAddress(); a.IsGlobalUnicast() {
		return a
	}
	if c, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 9}); err == nil { // sends nothing
		defer c.Close()
		return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
	}
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			return p.Addr()
		}
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

// freePort returns a TCP port that is currently free. The port is below the ephemeral range, so it is
// likely to remain free.
func freePort() uint16 {
	var port int
	for range 100 {
		port = 20000 + rand.IntN(12000)
		if l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}); err == nil {
			l.Close()
			break
		}
	}
	return uint16(port)
}
