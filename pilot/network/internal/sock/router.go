package sock

import (
	"net"
	"net/netip"
)

// A Router handles the traffic that one worker sends. The port argument is the worker's source port. The
// methods do not block.
type Router interface {
	// Connect makes a TCP connection for the worker.
	Connect(port uint16, to netip.AddrPort, c Pending)
	// Send sends a datagram, or drops it. It does not retain data.
	Send(port uint16, to netip.AddrPort, data []byte)
	// ListensOnDemand reports whether the worker may start to listen on a TCP port only when a connection to it arrives.
	// Other workers must then connect to it through their routers.
	ListensOnDemand() bool
}

// Pending is a worker's connect that is in progress. The router calls Accept or Refuse, and calls Done
// when the connection has ended.
type Pending struct {
	Accept func() (net.Conn, error) // completes the connect and returns the pilot's end of the connection
	Refuse func()
	Done   func()
}

// Constants of a job's network.
const (
	PrefixBits  = 15
	MTU         = 65535
	MaxDatagram = 65507
	DNSPort     = 53
)

// Localhost returns the address 127.0.0.1:port.
func Localhost(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), port)
}

// Interface returns the name and index of a worker's interface. They are copied from a real interface,
// because programs also read /sys/class/net, which still shows the host's interfaces.
func Interface() (name string, index int) {
	all, _ := net.Interfaces()
	for _, i := range all {
		if i.Flags&(net.FlagRunning|net.FlagLoopback) == net.FlagRunning && len(i.HardwareAddr) == 6 {
			return i.Name, i.Index
		}
	}
	return "eth0", 2
}

// HardwareAddr returns the Ethernet address of a worker.
func HardwareAddr(a netip.Addr) []byte { return append([]byte{2, 0}, a.AsSlice()...) }
