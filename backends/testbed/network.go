package testbed

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sync/errgroup"
)

// segment is the index of one network of a farm, and of that network's bridge.
type segment int

const (
	outer  segment = iota // the client's network
	inner                 // behind Bastion
	sealed                // behind NoForward
	segments
)

// subnet is the first of a farm's 256 addresses. Each segment has 64 of them.
type subnet netip.Addr

// newSubnet picks a random subnet of 10.64.0.0/10. All farms could use the same addresses, but different
// ones expose programs that confuse two farms.
func newSubnet() subnet {
	var b [2]byte
	rand.Read(b[:])
	return subnet(netip.AddrFrom4([4]byte{10, 64 | b[0]&63, b[1], 0}))
}

// prefix returns the address and prefix length of a host in a segment.
func (s subnet) prefix(in segment, host byte) netip.Prefix {
	b := netip.Addr(s).As4()
	b[3] = byte(in)*64 + host
	return netip.PrefixFrom(netip.AddrFrom4(b), 26)
}

// port is a host's network interface and the veth pair that connects it to a bridge.
type port struct {
	device string // interface name on the host
	peer   string // interface name at the bridge
	bridge string
	addr   netip.Prefix
}

// mac returns a locally administered hardware address that contains the port's IPv4 address.
func (p port) mac() net.HardwareAddr {
	return append(net.HardwareAddr{2, 0}, p.addr.Addr().AsSlice()...)
}

// on returns a port on the bridge of a segment.
func (s subnet) on(in segment, device, peer string, number byte) port {
	return port{device: device, peer: peer, bridge: fmt.Sprintf("br%d", in), addr: s.prefix(in, number)}
}

// layOut defines the farm's hosts and their network ports.
func (f *Farm) layOut(s subnet) {
	host := func(name string, number byte, in ...segment) *Host {
		h := &Host{Name: name, User: "alice"}
		for i, seg := range in {
			h.ports = append(h.ports, s.on(seg, fmt.Sprintf("eth%d", i), fmt.Sprintf("%s%d", name, i), number))
		}
		h.Addr = h.ports[0].addr.Addr().String()
		if len(in) > 1 {
			h.InnerAddr = h.ports[1].addr.Addr().String()
		}
		return h
	}
	f.Plain = host("plain", 11, outer)
	f.Plain.noise = true
	f.Bastion = host("bastion", 12, outer, inner)
	f.NoForward = host("noforward", 13, outer, sealed)
	f.NoForward.noForwarding = true
	f.Inner1 = host("inner1", 21, inner)
	f.Inner2 = host("inner2", 22, inner)
	f.Inner1.jump = f.Bastion
	f.Inner2.jump = f.Bastion
	f.Inner3 = host("inner3", 23, sealed)
	f.hosts = []*Host{f.Plain, f.Bastion, f.NoForward, f.Inner1, f.Inner2, f.Inner3}
	f.clientPort = s.on(outer, "eth0", "client0", 1)
}

// build creates a network with one router and the given number of bridges, and starts its hosts.
func (n *Net) build(ctx context.Context, client port, bridges int) error {
	if err := n.make(1); err != nil {
		return err
	}
	machine, err := n.makeFiles()
	if err != nil {
		return err
	}
	if err := n.connect(ctx, client, bridges); err != nil {
		return err
	}
	return n.boot(ctx, machine)
}

// connect creates the bridges, connects the client and the hosts to them, and assigns addresses.
func (n *Net) connect(ctx context.Context, client port, bridges int) error {
	var w wiring
	for i := range bridges {
		w.bridge(fmt.Sprintf("br%d", i))
	}
	w.plug(n.client, netip.Addr{}, client)
	for _, h := range n.hosts {
		h.switches = n.routers[0]
		w.plug(h.net, h.gateway, h.ports...)
	}
	return w.make(ctx, n.routers[0])
}

// wiring collects ip commands: first for the namespace that has the bridges, and then for each namespace
// that is connected to them.
type wiring struct {
	staticARP bool // see [Place.StaticARP]
	lines     strings.Builder
	ends      []wireEnd
}

type wireEnd struct {
	ns    *os.File
	ports []port
	lines string
}

func (w *wiring) bridge(name string) {
	fmt.Fprintf(&w.lines, "link add %s type bridge\nlink set %s up\n", name, name)
}

// plug adds the commands that connect a namespace's ports to their bridges. If gateway is valid, it
// becomes the default route.
func (w *wiring) plug(ns *os.File, gateway netip.Addr, ports ...port) {
	lines := "link set lo up\n"
	for _, p := range ports {
		fmt.Fprintf(&w.lines, "link add %s type veth peer name %s netns %s\n", p.peer, p.device, descriptorPath(ns))
		fmt.Fprintf(&w.lines, "link set %s master %s up\n", p.peer, p.bridge)
		if w.staticARP {
			lines += fmt.Sprintf("link set %s address %s addrgenmode none\n", p.device, p.mac())
		}
		lines += fmt.Sprintf("addr add %s dev %s\nlink set %s up\n", p.addr, p.device, p.device)
	}
	if gateway.IsValid() {
		lines += fmt.Sprintf("route add default via %s\n", gateway)
	}
	w.ends = append(w.ends, wireEnd{ns, ports, lines})
}

// neighbours returns the commands that add a permanent neighbour entry for every other port on the bridges
// of end. It returns "" unless w.staticARP is set.
func (w *wiring) neighbours(end wireEnd) string {
	if !w.staticARP {
		return ""
	}
	var lines strings.Builder
	for _, own := range end.ports {
		for _, other := range w.ends {
			for _, p := range other.ports {
				if p.bridge == own.bridge && p != own {
					fmt.Fprintf(&lines, "neigh add %s lladdr %s dev %s nud permanent\n", p.addr.Addr(), p.mac(), own.device)
				}
			}
		}
	}
	return lines.String()
}

// make runs the collected commands. The bridges are created in ns.
func (w *wiring) make(ctx context.Context, ns *os.File) error {
	if err := ip(ctx, ns, "link set lo up\n"+w.lines.String()); err != nil {
		return fmt.Errorf("connect networks: %w", err)
	}
	var g errgroup.Group
	for _, end := range w.ends {
		g.Go(func() error { return ip(ctx, end.ns, end.lines+w.neighbours(end)) })
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("assign addresses: %w", err)
	}
	return nil
}

// ip runs lines of ip commands in a network namespace.
func ip(ctx context.Context, ns *os.File, lines string) error {
	return runIn(ctx, ns, lines, "ip", "-batch", "-")
}

// bridge runs lines of bridge commands in a network namespace.
func bridge(ctx context.Context, ns *os.File, lines string) error {
	return runIn(ctx, ns, lines, "bridge", "-batch", "-")
}

func runIn(ctx context.Context, ns *os.File, stdin string, argv ...string) error {
	var out strings.Builder
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := inNetwork(ns, cmd.Start); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%s: %w: %s", argv[0], err, strings.TrimSpace(out.String()))
	}
	return nil
}
