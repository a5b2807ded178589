//go:build linux && (amd64 || arm64)

package seccomp

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"sync"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

const (
	privateBase  = 198<<24 | 18<<16
	loopbackBase = 127<<24 | 16<<16 // start of the loopback addresses for jobs; other programs use the lower ones
	blockSize    = 1 << 12          // a job reserves whole blocks of addresses
	blocks       = (255 - 16) << 16 / blockSize
	pilotOffset  = 254 // offset of the address of the pilot's own sockets, which no worker has
)

// A Network is the part of a job's network on one pilot.
type Network struct {
	base, size uint32         // the job's range of loopback addresses
	locks      []net.Listener // mark the range as taken for other pilots of the host
	hold       *sock.Hold
	link       sock.Link // template for each worker's interface, without the addresses

	mu          sync.Mutex
	workers     map[netip.Addr]*Worker
	byRequested map[endpoint]binding // bound ports, by the worker's address and the port that the program sees
	byActual    map[endpoint]binding
}

type endpoint struct {
	udp bool
	netip.AddrPort
}

// A binding is a port that a worker has bound. It remains after the socket is closed.
type binding struct {
	worker    *Worker
	cookie    uint64
	requested netip.AddrPort // address that the program requested, possibly 0.0.0.0
	actual    netip.AddrPort // address at which the socket is really reached
}

// New reserves loopback addresses for a job with the given number of workers. It fails if other jobs on
// this host have left no free range. The caller must close the Network.
func New(ctx context.Context, workers int) (n *Network, err error) {
	n = &Network{workers: make(map[netip.Addr]*Worker), byRequested: make(map[endpoint]binding), byActual: make(map[endpoint]binding)}
	n.link.Name, n.link.Index = sock.Interface()
	if !n.lock((number(roster.Addr(workers-1))-privateBase)/blockSize + 1) {
		return nil, errors.New("no free range of loopback addresses on this host")
	}
	if n.hold, err = sock.Maker(sock.Host).Hold(ctx, n.pilot(0)); err != nil {
		n.unlock()
		return nil, err
	}
	return n, nil
}

// lock reserves count consecutive blocks. The locks are abstract Unix sockets, which disappear when the
// process exits.
func (n *Network) lock(count uint32) bool {
	for range 100 {
		first := rand.Uint32N(blocks - count)
		for i := range count {
			if l, err := net.Listen("unix", "@zorilla-addresses-"+strconv.Itoa(int(first+i))); err == nil {
				n.locks = append(n.locks, l)
			}
		}
		if len(n.locks) == int(count) {
			n.base = loopbackBase + first*blockSize
			n.size = count * blockSize
			return true
		}
		n.unlock()
	}
	return false
}

func (n *Network) unlock() {
	for _, l := range n.locks {
		l.Close()
	}
	n.locks = nil
}

// Close frees the addresses.
func (n *Network) Close() {
	n.hold.Close()
	n.unlock()
}

func number(a netip.Addr) uint32 { return binary.BigEndian.Uint32(a.AsSlice()) }

func address(n uint32) netip.Addr {
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, n)))
}

// loopback returns the loopback address that represents the worker address a on this host.
func (n *Network) loopback(a netip.Addr) netip.Addr { return address(number(a) - privateBase + n.base) }

// has reports whether an address lies in the job's range.
func (n *Network) has(a netip.Addr) bool { return a.Is4() && number(a)-n.base < n.size }

func (n *Network) pilot(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(address(n.base+pilotOffset), port)
}

// closedPort returns an address at which every connection is refused.
func (n *Network) closedPort() netip.AddrPort { return n.pilot(0) }

// visibleAddr translates an address from the kernel into the address that programs should see.
func (n *Network) visibleAddr(udp bool, a netip.AddrPort) netip.AddrPort {
	if !n.has(a.Addr()) {
		return a
	}
	port := a.Port()
	if b, ok := n.bindingAt(udp, a); ok {
		port = b.requested.Port()
	}
	return netip.AddrPortFrom(address(number(a.Addr())-n.base+privateBase), port)
}

func (n *Network) bindingAt(udp bool, actual netip.AddrPort) (binding, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	b, ok := n.byActual[endpoint{udp, actual}]
	return b, ok
}

func (n *Network) worker(a netip.Addr) *Worker {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.workers[a]
}
