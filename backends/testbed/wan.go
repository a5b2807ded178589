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

// Place is what a site of a [WAN] is to be. The zero value, given a name, is
// one head that can be logged in to and nothing else.
type Place struct {
	// Name is the site's name and its head's: at most twelve lower-case letters.
	// Inner hosts have it with a number after it, from 1.
	Name string
	// Inner is how many hosts there are behind the head, at most 64.
	Inner int
	// Way is how these get out.
	Way Way
	// HeadOutside keeps the head out of the inner hosts' network: these reach it
	// at its public address, by the way they have out, and it does not reach them.
	HeadOutside bool
	// Inbound is what gets in.
	Inbound Inbound
	// NoUDP makes the border pass on no UDP.
	NoUDP bool
	// Up and Down are the site's own lines to the rest and from there.
	Up, Down Line
	// Cluster, if it has a System, makes the inner hosts the nodes of a queueing
	// system on the head. Its Name and Nodes are those of the place.
	Cluster Spec

	number int
}

// maxInner and maxPlaces keep names and addresses apart.
const (
	maxInner  = 64
	maxPlaces = 200
	maxName   = 12
)

// WAN is a running [Net] of sites that are apart from each other. A site has a
// border, a head with a public address, and inner hosts behind it; the client
// is an inner host without a head, at a site called home. A user-space router
// joins the borders:
//
//	client ── border ═ Up ═╗                ╔═ Down ═ border ─┬─ head
//	        (home, NAT)    ╠═ Path ═ Path ══╣       (NAT, …)  └─ inner hosts
//	                       ╚ …              ╚ …
//
// Every ═ is a [Line] in each direction. What has to be measured closely is
// best measured as a median: the router is a thread of the test process, and
// comes as late as the machine lets it.
//
// Private addresses are the same at all sites, as they are in the world.
type WAN struct {
	*Net
	// Home is where the client is. Its border is a NAT that lets nothing in.
	Home *Site
	// Sites are the others, in the order they were given in.
	Sites []*Site

	clientPort port
	clusters   *Grid // has no hosts of its own
	router     *router.Router
	cards      *router.Cards
}

// Site is one of the sites of a [WAN].
type Site struct {
	Name string
	// Outer is the IPv4 address that inner hosts have outside, behind a NAT.
	Outer string
	// Head is reachable from outside as far as Inbound allows, and from the
	// inner hosts. Home has none.
	Head  *Host
	Inner []*Host
	// Cluster is nil unless the place has asked for one.
	Cluster *Cluster

	place Place
	wan   *WAN
}

// WideArea starts a WAN for one test and ends it when the test does. It skips
// or fails the test as [Require] does. Sites are without delay or limit until
// [WAN.SetPath], [WAN.SetRTT] or [Site.SetLines] say otherwise, or their Up and Down.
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
	return during(t, w.start)
}

func (w *WAN) start(ctx context.Context) (_ *WAN, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTime*time.Duration(1+len(w.clusters.Clusters)))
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
	if w.cards, err = router.OpenCards(w.routers, inNetwork); err != nil {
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
	if err := w.cards.Start(w.router); err != nil {
		return nil, err
	}
	if err := w.boot(ctx, machine); err != nil {
		return nil, err
	}
	return w, w.clusters.startDaemons(ctx)
}

// Close is [Net.Close], and ends the router.
func (w *WAN) Close() error {
	err := w.Net.Close()
	if w.cards != nil {
		w.cards.Close()
	}
	return err
}

func (w *WAN) all() []*Site { return append([]*Site{w.Home}, w.Sites...) }

// The addresses. Public ones are from the block for benchmarks (RFC 2544),
// which no program takes for private.
const (
	borderNumber = 1   // of the border, on each of its bridges
	headNumber   = 2   // of the head
	clientNumber = 10  // of the client at home
	innerNumber  = 11  // of the first inner host
	outerNumber  = 254 // of the border's card to the WAN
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

// layOut names the hosts and gives them their places.
func (w *WAN) layOut(places []Place) error {
	if len(places) > maxPlaces {
		return fmt.Errorf("%d sites, at most %d are possible", len(places), maxPlaces)
	}
	w.Home = &Site{Name: "home", place: Place{Name: "home", Way: Masquerade, Inbound: Nothing}, Outer: publicAddr(0, outerNumber).String(), wan: w}
	w.clientPort = port{device: "eth0", peer: "client", bridge: "br1", addr: netip.PrefixFrom(privateAddr(clientNumber), 24)}
	w.clusters = &Grid{Net: w.Net}
	names := []string{w.Home.Name}
	var inner []*Host
	for i, p := range places {
		p.number = i + 1
		switch {
		case p.Name == "" || len(p.Name) > maxName || slices.ContainsFunc([]byte(p.Name), func(c byte) bool { return c < 'a' || c > 'z' }):
			return fmt.Errorf("site name %q: want up to %d lower-case letters", p.Name, maxName)
		case slices.Contains(names, p.Name):
			return fmt.Errorf("two sites are called %s", p.Name)
		case p.HeadOutside && p.Way == NoWay:
			return fmt.Errorf("site %s: its inner hosts reach nothing, not even the head", p.Name)
		case p.Inner < 0 || p.Inner > maxInner:
			return fmt.Errorf("site %s: %d inner hosts, want 0 to %d", p.Name, p.Inner, maxInner)
		}
		names = append(names, p.Name)
		s := &Site{Name: p.Name, place: p, Outer: publicAddr(p.number, outerNumber).String(), wan: w}
		s.Head = &Host{Name: p.Name, User: "alice", gateway: publicAddr(p.number, borderNumber),
			Addr: publicAddr(p.number, headNumber).String()}
		s.Head.ports = []port{p.public(p.Name, "eth0", headNumber)}
		if p.Way != Routed && !p.HeadOutside {
			s.Head.InnerAddr = privateAddr(headNumber).String()
			s.Head.ports = append(s.Head.ports, private(p.Name, "eth1", headNumber))
		}
		w.hosts = append(w.hosts, s.Head)
		for j := range p.Inner {
			h := &Host{Name: fmt.Sprintf("%s%d", p.Name, j+1), User: "alice", jump: s.Head}
			number := byte(innerNumber + j)
			switch p.Way {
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

// addCluster gives the site the queueing system that its place asks for, if any.
func (s *Site) addCluster() error {
	spec, g := s.place.Cluster, s.wan.clusters
	if spec.System == "" {
		return nil
	}
	if spec.Walled || s.Head.InnerAddr == "" {
		return errors.New("want the head in the private network of the nodes, without a wall")
	}
	spec.Name, spec.Nodes = s.Name, len(s.Inner)
	if err := spec.check(); err != nil {
		return err
	}
	s.Cluster = &Cluster{Net: g.Net, Spec: spec, Head: s.Head, Nodes: s.Inner, grid: g}
	s.Cluster.equip()
	g.Clusters = append(g.Clusters, s.Cluster)
	return nil
}

// public is a port on a site's bridge with public addresses.
func (p Place) public(host, device string, number byte) port {
	return port{device: device, peer: host + "p", bridge: "br0", addr: netip.PrefixFrom(publicAddr(p.number, number), 24)}
}

// private is a port on a site's bridge with private addresses.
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
	p, border := s.place, s.wan.routers[number]
	var wires wiring
	wires.bridge("br0")
	wires.bridge("br1")
	at := func(a netip.Addr, bits int, device string) {
		fmt.Fprintf(&wires.lines, "addr add %s dev %s\n", netip.PrefixFrom(a, bits), device)
	}
	at(publicAddr(number, borderNumber), 24, "br0")
	if p.Way == Masquerade || p.Way == RandomPorts {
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
	if err := tune(border, map[string]string{"net/ipv4/ip_forward": "1", "net/bridge/bridge-nf-call-iptables": "0"}); err != nil {
		return err
	}
	for _, h := range hosts {
		if err := tune(h.net, endHost()); err != nil {
			return err
		}
	}
	if s.Head == nil {
		if err := tune(s.wan.client, endHost()); err != nil {
			return err
		}
	}
	if err := wires.make(ctx, border); err != nil {
		return err
	}
	return p.guard(ctx, border)
}

// endHost is how the hosts' TCP works, whatever the machine's does: with the
// buffers that Linux distributions ship, without memory of how the last
// connection went, and with the congestion control that every kernel lets every
// namespace have.
func endHost() map[string]string {
	return map[string]string{
		"net/ipv4/tcp_congestion_control": "reno",
		"net/ipv4/tcp_rmem":               "4096 131072 6291456",
		"net/ipv4/tcp_wmem":               "4096 16384 4194304",
		"net/ipv4/tcp_no_metrics_save":    "1",
	}
}

// Line is one direction of a link over a distance.
type Line = router.Line

// SetPath sets one direction of the path between two sites.
func (w *WAN) SetPath(from, to *Site, l Line) {
	w.router.SetPath(from.place.number, to.place.number, l)
}

// SetRTT sets the delays of the path between two sites, half each way, and
// leaves everything else about it.
func (w *WAN) SetRTT(a, b *Site, rtt time.Duration) {
	w.router.SetRTT(a.place.number, b.place.number, rtt)
}

// Traffic returns what there has been on the path so far. What the sites' own
// lines lose does not count.
func (w *WAN) Traffic(from, to *Site) router.Traffic {
	return w.router.Traffic(from.place.number, to.place.number)
}

// RealTime has the router run before all hosts. Otherwise lines stand idle while it waits for a processor, which real
// ones never do. It is for slow lines: fast ones would take a whole processor from the hosts.
func (w *WAN) RealTime() error { return w.cards.RealTime() }

// SetLines sets the site's own lines.
func (s *Site) SetLines(up, down Line) {
	s.wan.router.SetLines(s.place.number, up, down)
}

// Cut makes the site's own lines lose everything, silently. Packets that are
// under way to it on a path are lost too.
func (s *Site) Cut() { s.wan.router.SetCut(s.place.number, true) }

// Restore undoes [Site.Cut].
func (s *Site) Restore() { s.wan.router.SetCut(s.place.number, false) }
