package memnet

import (
	"fmt"
	"net/netip"
	"sync"
	"time"
)

// A Network is a set of hosts and routers that can reach each other directly. The methods of all networks,
// hosts and connections of one world are safe for concurrent use.
type Network struct {
	mu     *sync.Mutex // shared by the simulated internet and all networks behind it
	prefix netip.Prefix
	delay  time.Duration
	hosts  map[netip.Addr]*Host
	below  []*Network

	above  *Network // nil for the internet
	router *router  // the router to the network above
}

// New creates a simulated internet, to which hosts and private networks can be added. Delay is the time
// that a packet takes between any two routers or hosts on it.
func New(delay time.Duration) *Network {
	return &Network{mu: new(sync.Mutex), prefix: netip.MustParsePrefix("0.0.0.0/0"), delay: delay, hosts: make(map[netip.Addr]*Host)}
}

// Behind creates a network with the given addresses, behind a router whose external side is on n. Delay is
// the time that a packet takes from any of its hosts to another host or to the router.
func (n *Network) Behind(prefix netip.Prefix, delay time.Duration, r Router) *Network {
	if r.Mapping != None && !n.prefix.Contains(r.Addr) {
		panic(fmt.Sprintf("memnet: router's address %v is not in %v", r.Addr, n.prefix))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	inner := &Network{mu: n.mu, prefix: prefix.Masked(), delay: delay, hosts: make(map[netip.Addr]*Host), above: n, router: newRouter(r)}
	n.below = append(n.below, inner)
	return inner
}

// Host attaches a host.
func (n *Network) Host(addr netip.Addr, r Rules) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.prefix.Contains(addr) || n.hosts[addr] != nil {
		panic(fmt.Sprintf("memnet: address %v is taken or not in %v", addr, n.prefix))
	}
	h := &Host{network: n, addr: addr, rules: r, firewall: newRouter(Router{Filtering: r.Inbound}),
		sockets: make(map[flow]*Conn), listeners: make(map[uint16]*Listener), next: firstPort}
	n.hosts[addr] = h
	return h
}

// A kind is the type of a packet in the opening handshake.
type kind uint8

const (
	syn kind = iota
	synAck
	ack
	reset
)

// packet is one packet of an opening handshake.
type packet struct {
	kind     kind
	src, dst netip.AddrPort
	from     *Conn // nil for a reset
	delay    time.Duration
}

// deliverLater delivers a packet after the network's delay. The packet goes to the host or router with its
// destination address, or else to the router that leads upwards.
func (n *Network) deliverLater(p packet) {
	p.delay += n.delay
	time.AfterFunc(n.delay, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.deliver(p)
	})
}

func (n *Network) deliver(p packet) {
	if h := n.hosts[p.dst.Addr()]; h != nil {
		h.receive(p)
		return
	}

	for _, inner := range n.below {
		var accepts bool
		if inner.router.Mapping == None {
			accepts = inner.prefix.Contains(p.dst.Addr())
		} else {
			accepts = inner.router.Addr == p.dst.Addr()
		}
		if accepts {
			inner.enter(p)
			return
		}
	}

	if n.above == nil || n.prefix.Contains(p.dst.Addr()) {
		return // no host has this address
	}
	if p.dst.Addr() == n.router.Addr && n.router.Mapping != None {
		if n.router.Hairpin && n.router.out(&p) {
			n.enter(p)
		}
		return
	}
	if n.router.out(&p) {
		n.above.deliverLater(p)
	}
}

// enter handles a packet that the router of n receives from outside.
func (n *Network) enter(p packet) {
	if n.router.in(&p) {
		n.deliverLater(p)
		return
	}
	if n.router.Reject && p.kind == syn {
		n.above.deliverLater(packet{kind: reset, src: p.dst, dst: p.src})
	}
}
