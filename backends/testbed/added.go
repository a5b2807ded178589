package testbed

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
)

// maxAdded is the maximum number of hosts that [Grid.Add] can start.
const maxAdded = 40

// Add starts an additional host, as a cloud provider does. Number is the host's index, starting at 0. The
// host's Addr is in the client's network. Its InnerAddr is in 192.168.0.0/24, which has its default route.
// The caller must call remove before the grid is closed.
func (g *Grid) Add(ctx context.Context, number int) (h *Host, remove func(), err error) {
	if number >= maxAdded {
		return nil, nil, fmt.Errorf("at most %d hosts can be added", maxAdded)
	}
	name := fmt.Sprint("added", number)
	last := byte(firstServer + number)
	public := subnet(g.clientPort.addr.Addr()).on(outer, "eth1", name+"o", last)
	private := port{device: "eth0", peer: name + "i", bridge: "added", addr: netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 168, 0, last}), 24)}
	h = &Host{Name: name, User: "alice", Addr: public.addr.Addr().String(), InnerAddr: private.addr.Addr().String(), ports: []port{public, private}, switches: g.routers[0]}
	h.daemons = func(context.Context) error { return nil } // added hosts are not checked for leftovers
	h.files = func() []hostFile {
		return []hostFile{{path: sshdKey, content: g.machine.hostKeys[g.Plain.Name], mode: 0o600}}
	}
	if h.net, err = newNetwork(); err != nil {
		return nil, nil, err
	}
	var w wiring
	if number == 0 {
		w.bridge(private.bridge)
	}
	w.plug(h.net, netip.AddrFrom4([4]byte{192, 168, 0, 1}), h.ports...)
	if err = w.make(ctx, h.switches); err == nil {
		err = h.boot(ctx, g.reader, g.machine)
	}
	remove = func() { _ = errors.Join(h.Kill(), h.release()) } // closing the grid stops the host anyway
	return h, remove, err
}

// ReadFile reads a file of the host as root.
func (h *Host) ReadFile(name string) ([]byte, error) { return h.readFile(name) }
