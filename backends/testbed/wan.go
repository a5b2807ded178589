package testbed

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/testbed/router"
)

// Place describes a site of a [WAN]. A Place with only a name is a single head node that accepts only SSH
// connections.
type Place struct {
	// Name is the name of the site and of its head node: at most twelve lower-case letters. Inner hosts
	// are named Name1, Name2, and so on.
	Name string
	// Inner is the number of hosts behind the head node, at most 64.
	Inner int
	// Outbound is how the inner hosts reach other sites.
	Outbound Outbound
	// HeadOutside puts the head node outside the inner hosts' network. They reach it at its public
	// address, as they reach other sites, and it cannot reach them.
	HeadOutside bool
	// Inbound is which incoming connections the firewall allows.
	Inbound Inbound
	// NoUDP makes the border router drop all UDP packets.
	NoUDP bool
	// StaticARP gives the site's hosts permanent neighbour entries for each other, and no IPv6 addresses.
	// All namespaces share the kernel's limit on dynamic entries, by default 1,024, which a few dozen hosts
	// exceed. A connection to a dead host then times out instead of failing with "no route to host".
	StaticARP bool
	// Up and Down are the site's uplink and downlink.
	Up, Down Line
	// Cluster, if its System is set, runs a scheduler on the head node with the inner hosts as compute
	// nodes. Its Name and Nodes are taken from the Place.
	Cluster Spec

	number int
}

// These limits keep names and addresses unique.
const (
	maxInner  = 64
	maxPlaces = 200
	maxName   = 12
)

// WAN is a running [Net] of distant sites. A site has a border router, a head node with a public address,
// and inner hosts. The client is the only host of a site called home. A user-space router connects the
// border routers:
//
//	client ── border ═ Up ═╗                ╔═ Down ═ border ─┬─ head
//	        (home, NAT)    ╠═ Path ═ Path ══╣       (NAT, …)  └─ inner hosts
//	                       ╚ …              ╚ …
//
// Every ═ is a [Line] in each direction. Use the median for precise measurements, because the router is
// a thread of the test process and may be scheduled late.
//
// All sites use the same private addresses, as real sites often do.
type WAN struct {
	*Net
	// Local is the client's site. Its border router is a NAT that allows no incoming connections.
	Local *Site
	// Sites are the other sites, in the order of their Places.
	Sites []*Site

	clientPort port
	clusters   *Grid // holds the sites' clusters; it has no hosts of its own
	router     *router.Router
	devices    *router.Devices
}

// Site is one of the sites of a [WAN].
type Site struct {
	Name string
	// Outer is the external IPv4 address of the site's NAT.
	Outer string
	// Head is reachable from the inner hosts, and from other sites as Inbound allows. It is nil for the
	// client's site.
	Head  *Host
	Inner []*Host
	// Cluster is nil unless the Place specifies one.
	Cluster *Cluster

	place Place
	wan   *WAN
}

// WideArea starts a WAN and closes it when the test ends. It skips or fails the test as [Require] does.
// Lines have no delay or rate limit unless they are set in Place.Up and Place.Down, or with [WAN.SetPath],
// [WAN.SetRTT] or [Site.SetLines].
func WideArea(t testing.TB, places ...Place) *WAN {
	t.Helper()
	w := &WAN{Net: newNet()}
	if err := w.layOut(places); err != nil {
		t.Fatalf("start testbed: %v", err)
	}
	for _, c := range w.clusters.Clusters {
		requirePBS(t, c.Spec)
		require(t, c.system.packages()...)
	}
	w.clusters.requireSlurm(t)
	return startForTest(t, w.start)
}

func (w *WAN) start(ctx context.Context) (_ *WAN, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout*time.Duration(1+len(w.clusters.Clusters)))
	defer cancel()
	defer func() {
		if err != nil {
			err = errors.Join(err, w.Close())
		}
	}()
	if err := w.make(1 + len(w.Sites)); err != nil {
		return nil, err
	}
	machine, err := w.makeFiles()
	if err != nil {
		return nil, err
	}
	w.clusters.machine = machine
	if err := w.clusters.prepare(); err != nil {
		return nil, err
	}
	if w.devices, err = router.OpenDevices(w.routers, inNetwork); err != nil {
		return nil, err
	}
	if err := w.connect(ctx); err != nil {
		return nil, err
	}
	var seed [8]byte
	rand.Read(seed[:])
	w.router = router.New(len(w.routers), binary.LittleEndian.Uint64(seed[:]))
	for _, s := range w.all() {
		s.SetLines(s.place.Up, s.place.Down)
	}
	if err := w.devices.Start(w.router); err != nil {
		return nil, err
	}
	if err := w.boot(ctx, machine); err != nil {
		return nil, err
	}
	return w, w.clusters.startDaemons(ctx)
}

// Close calls [Net.Close] and stops the router.
func (w *WAN) Close() error {
	err := w.Net.Close()
	if w.devices != nil {
		w.devices.Close()
	}
	return err
}

func (w *WAN) all() []*Site { return append([]*Site{w.Local}, w.Sites...) }

// The last byte of each address. Public addresses are from the block for benchmarks (RFC 2544), which
// programs do not treat as private.
const (
	borderNumber = 1   // the border router, on each of its bridges
	headNumber   = 2   // the head node
	clientNumber = 10  // the client
	innerNumber  = 11  // the first inner host
	outerNumber  = 254 // the border router's WAN interface
)

// lan is the private network of every site.
var lan = netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 168, 1, 0}), 24)

func publicAddr(site int, number byte) netip.Addr {
	return netip.AddrFrom4([4]byte{198, 18, byte(site), number})
}

func privateAddr(number byte) netip.Addr {
	a := lan.Addr().As4()
	a[3] = number
	return netip.AddrFrom4(a)
}

// layOut defines the sites and their hosts, without starting anything.
func (w *WAN) layOut(places []Place) error {
	if len(places) > maxPlaces {
		return fmt.Errorf("%d sites requested, and the limit is %d", len(places), maxPlaces)
	}

	w.Local = &Site{Name: "home", place: Place{Name: "home", Outbound: Masquerade, Inbound: Nothing}, Outer: publicAddr(0, outerNumber).String(), wan: w}
	w.clientPort = port{device: "eth0", peer: "client", bridge: "br1", addr: netip.PrefixFrom(privateAddr(clientNumber), 24)}
	w.clusters = &Grid{Net: w.Net}

	names := []string{w.Local.Name}
	var inner []*Host
	for i, p := range places {
		p.number = i + 1

		badLetter := func(c byte) bool { return c < 'a' || c > 'z' }
		switch {
		case p.Name == "" || len(p.Name) > maxName || slices.ContainsFunc([]byte(p.Name), badLetter):
			return fmt.Errorf("site name %q: want up to %d lower-case letters", p.Name, maxName)
		case slices.Contains(names, p.Name):
			return fmt.Errorf("duplicate site name %s", p.Name)
		case p.HeadOutside && p.Outbound == NoOutbound:
			return fmt.Errorf("site %s: with HeadOutside and NoOutbound, the inner hosts cannot reach the head node", p.Name)
		case p.Inner < 0 || p.Inner > maxInner:
			return fmt.Errorf("site %s: %d inner hosts, want 0 to %d", p.Name, p.Inner, maxInner)
		}
		names = append(names, p.Name)

		s := &Site{Name: p.Name, place: p, Outer: publicAddr(p.number, outerNumber).String(), wan: w}
		s.Head = &Host{Name: p.Name, User: "alice", gateway: publicAddr(p.number, borderNumber),
			Addr: publicAddr(p.number, headNumber).String()}
		s.Head.ports = []port{p.public(p.Name, "eth0", headNumber)}
		if p.Outbound != Routed && !p.HeadOutside {
			s.Head.InnerAddr = privateAddr(headNumber).String()
			s.Head.ports = append(s.Head.ports, private(p.Name, "eth1", headNumber))
		}
		w.hosts = append(w.hosts, s.Head)

		for j := range p.Inner {
			h := &Host{Name: fmt.Sprintf("%s%d", p.Name, j+1), User: "alice", jump: s.Head}
			number := byte(innerNumber + j)
			switch p.Outbound {
			case Routed:
				h.ports = []port{p.public(h.Name, "eth0", number)}
				h.gateway = publicAddr(p.number, borderNumber)
			case Masquerade, RandomPorts:
				h.gateway = privateAddr(borderNumber)
				fallthrough
			default:
				h.ports = []port{private(h.Name, "eth0", number)}
			}
			h.Addr = h.ports[0].addr.Addr().String()
			s.Inner = append(s.Inner, h)
		}

		if err := s.addCluster(); err != nil {
			return fmt.Errorf("cluster %q: %w", p.Name, err)
		}
		inner = append(inner, s.Inner...)
		w.Sites = append(w.Sites, s)
	}
	w.hosts = append(w.hosts, inner...)
	return nil
}

// addCluster adds the scheduler that the site's Place specifies, if any.
func (s *Site) addCluster() error {
	spec := s.place.Cluster
	g := s.wan.clusters
	if spec.System == "" {
		return nil
	}
	if spec.Firewalled || s.Head.InnerAddr == "" {
		return errors.New("the head node must be in the nodes' private network, and Firewalled must be false")
	}
	spec.Name = s.Name
	spec.Nodes = len(s.Inner)
	if err := spec.check(); err != nil {
		return err
	}
	s.Cluster = &Cluster{Net: g.Net, Spec: spec, Head: s.Head, Nodes: s.Inner, grid: g}
	s.Cluster.configureHosts()
	g.Clusters = append(g.Clusters, s.Cluster)
	return nil
}

// public returns a port on the site's bridge with public addresses.
func (p Place) public(host, device string, number byte) port {
	return port{device: device, peer: host + "p", bridge: "br0", addr: netip.PrefixFrom(publicAddr(p.number, number), 24)}
}

// private returns a port on a site's bridge with private addresses.
func private(host, device string, number byte) port {
	return port{device: device, peer: host + "q", bridge: "br1", addr: netip.PrefixFrom(privateAddr(number), 24)}
}

// connect builds every site's network.
func (w *WAN) connect(ctx context.Context) error {
	var g errgroup.Group
	for i, s := range w.all() {
		g.Go(func() error {
			if err := s.connect(ctx, i); err != nil {
				return fmt.Errorf("site %s: %w", s.Name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

func (s *Site) connect(ctx context.Context, number int) error {
	p := s.place
	border := s.wan.routers[number]
	wires := wiring{staticARP: p.StaticARP}
	wires.bridge("br0")
	wires.bridge("br1")
	at := func(a netip.Addr, bits int, device string) {
		fmt.Fprintf(&wires.lines, "addr add %s dev %s\n", netip.PrefixFrom(a, bits), device)
	}
	at(publicAddr(number, borderNumber), 24, "br0")
	if p.Outbound == Masquerade || p.Outbound == RandomPorts {
		at(privateAddr(borderNumber), 24, "br1")
	}
	at(publicAddr(number, outerNumber), 32, router.Device)
	fmt.Fprintf(&wires.lines, "link set %s up mtu %d txqueuelen 10000\nroute add default dev %s\n", router.Device, router.MTU, router.Device)
	hosts := s.Inner
	if s.Head != nil {
		hosts = append([]*Host{s.Head}, hosts...)
	} else {
		wires.plug(s.wan.client, privateAddr(borderNumber), s.wan.clientPort)
	}
	for _, h := range hosts {
		h.switches = border
		wires.plug(h.net, h.gateway, h.ports...)
	}
	if err := setSysctls(border, map[string]string{"net/ipv4/ip_forward": "1", "net/bridge/bridge-nf-call-iptables": "0"}); err != nil {
		return err
	}
	for _, h := range hosts {
		if err := setSysctls(h.net, tcpSettings()); err != nil {
			return err
		}
	}
	if s.Head == nil {
		if err := setSysctls(s.wan.client, tcpSettings()); err != nil {
			return err
		}
	}
	if err := wires.make(ctx, border); err != nil {
		return err
	}
	return p.installFirewall(ctx, border)
}

// tcpSettings returns the TCP settings of hosts, which are independent of the machine's. They use the default
// buffer sizes of Linux distributions, cache no metrics between connections, and use Reno, which every
// kernel allows in every namespace.
func tcpSettings() map[string]string {
	return map[string]string{
		"net/ipv4/tcp_congestion_control": "reno",
		"net/ipv4/tcp_rmem":               "4096 131072 6291456",
		"net/ipv4/tcp_wmem":               "4096 16384 4194304",
		"net/ipv4/tcp_no_metrics_save":    "1",
	}
}

// Line describes one direction of a network link.
type Line = router.Line

// SetPath sets one direction of the path between two sites.
func (w *WAN) SetPath(from, to *Site, l Line) {
	w.router.SetPath(from.place.number, to.place.number, l)
}

// SetRTT sets the round-trip time between two sites. Each direction gets half of it. The path's other
// properties are unchanged.
func (w *WAN) SetRTT(a, b *Site, rtt time.Duration) {
	w.router.SetRTT(a.place.number, b.place.number, rtt)
}

// Traffic returns the counters for one direction of a path. Losses on the sites' uplinks and downlinks are
// not included.
func (w *WAN) Traffic(from, to *Site) router.Traffic {
	return w.router.Traffic(from.place.number, to.place.number)
}

// RealTime gives the router real-time priority. Otherwise lines are idle while the router waits for a
// processor, which never happens to real lines. Use it only with slow lines, because fast ones would take
// a whole processor from the hosts.
func (w *WAN) RealTime() error { return w.devices.RealTime() }

// SetLines sets the site's uplink and downlink.
func (s *Site) SetLines(up, down Line) {
	s.wan.router.SetLines(s.place.number, up, down)
}

// Cut makes the site's uplink and downlink drop all packets silently, including packets that are already
// on a path to the site.
func (s *Site) Cut() { s.wan.router.SetCut(s.place.number, true) }

// Restore undoes [Site.Cut].
func (s *Site) Restore() { s.wan.router.SetCut(s.place.number, false) }
