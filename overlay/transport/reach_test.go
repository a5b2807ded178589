package transport_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// sleep lets d pass on the fake clock of a synctest bubble.
func sleep(d time.Duration) { <-time.After(d) }

// A hostKind describes the NAT and firewall of a node's host.
type hostKind struct {
	name       string
	mapping    memnet.Dependence // mapping of the NAT in front of the host
	filter     memnet.Dependence // filter of the NAT, or of the host itself if there is no NAT
	noOutbound bool              // the host cannot open connections
	noListen   bool              // the node does not listen, like a launcher
	preserve   bool
	reject     bool
}

// A testInternet is a simulated internet with two hubs, to which all nodes connect.
type testInternet struct {
	t         *testing.T
	inet      *memnet.Network
	authority *ca.Authority
	hubs      []*testNode
	hosts     []*memnet.Host
	handlers  map[wire.StreamKind]transport.Handler
	nodes     int
	spies     []*spy
	ends      []func()
}

const hubPort = 4000

func newTestInternet(t *testing.T) *testInternet {
	w := &testInternet{t: t, inet: memnet.New(30 * time.Millisecond), authority: authority(t), handlers: handle(wire.StreamFetch, echo)}
	for i := range byte(2) {
		h := w.inet.Host(netip.AddrFrom4([4]byte{198, 51, 100, 1 + i}), memnet.Rules{})
		n := w.start(wire.RoleHub, "hubs", transport.Config{Network: h})
		w.serve(n, h, hubPort)
		w.hubs = append(w.hubs, n)
		w.hosts = append(w.hosts, h)
	}
	w.connect(w.hubs[0], w.hosts[0], w.hosts[1])
	return w
}

// start starts an endpoint that close will stop. A bubble requires all its goroutines to exit before the
// test function returns.
func (w *testInternet) start(role wire.Role, site string, c transport.Config) *testNode {
	c.Identity = identity(w.t, w.authority, role, site)
	c.Handlers = w.handlers
	// The tests simulate hours, and each ping costs real time.
	c.Keepalive = time.Minute
	c.DeadAfter = 3 * time.Minute
	n := start(w.t, c)
	w.ends = append(w.ends, func() { n.Close(); <-n.closed })
	return n
}

func (w *testInternet) close() {
	for _, end := range w.ends {
		end()
	}
}

func (w *testInternet) serve(n *testNode, h *memnet.Host, port uint16) {
	l, err := h.Listen(port)
	if err != nil {
		w.t.Fatal(err)
	}
	go func() {
		if err := n.Serve(context.Background(), l, transport.TCP); err != nil {
			w.t.Error(err)
		}
	}()
}

// connect opens an ordinary carrier to a listening host.
func (w *testInternet) connect(n *testNode, from, to *memnet.Host) {
	conn, err := from.Dial(w.t.Context(), 0, netip.AddrPortFrom(to.Addr(), hubPort))
	if err != nil {
		w.t.Fatal(err)
	}
	connect(w.t, n, conn, transport.TCP, transport.Options{})
}

// A spy is a host's network that records dials and listens.
type spy struct {
	*memnet.Host
	mu       sync.Mutex
	dialled  []netip.AddrPort
	listened int
	delay    time.Duration // of each Dial and Addresses, as on a busy host
}

func (s *spy) Dial(ctx context.Context, port uint16, to netip.AddrPort) (net.Conn, error) {
	s.mu.Lock()
	s.dialled = append(s.dialled, to)
	s.mu.Unlock()
	<-time.After(s.delay)
	return s.Host.Dial(ctx, port, to)
}

func (s *spy) Addresses() ([]netip.Prefix, error) {
	<-time.After(s.delay)
	return s.Host.Addresses()
}

func (s *spy) Listen(port uint16) (net.Listener, error) {
	s.mu.Lock()
	s.listened++
	s.mu.Unlock()
	return s.Host.Listen(port)
}

func (s *spy) listens() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listened
}

// dials returns the dialled addresses, except those of the hubs, which a node dials to learn its external
// address.
func (s *spy) dials() []netip.AddrPort {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.dialled), func(a netip.AddrPort) bool { return a.Port() == hubPort })
}

// calls returns the total number of dials by all nodes, except those to the hubs.
func (w *testInternet) calls() (n int) {
	for _, s := range w.spies {
		n += len(s.dials())
	}
	return n
}

// addNode starts a node on a host of the given kind, and connects it to both hubs.
func (w *testInternet) addNode(p hostKind) (*testNode, *spy) {
	w.nodes++
	i := byte(w.nodes)
	rules := memnet.Rules{NoOutbound: p.noOutbound}
	if p.mapping == memnet.None {
		rules.Inbound = p.filter
		return w.node(p, w.inet.Host(netip.AddrFrom4([4]byte{203, 0, 113, i}), rules))
	}
	inner := w.inet.Behind(netip.PrefixFrom(netip.AddrFrom4([4]byte{10, i, 0, 0}), 24), time.Millisecond, memnet.Router{
		Addr: netip.AddrFrom4([4]byte{192, 0, 2, i}), Mapping: p.mapping, Filtering: p.filter, PreservePort: p.preserve, Reject: p.reject})
	return w.node(p, inner.Host(netip.AddrFrom4([4]byte{10, i, 0, 2}), rules))
}

// addNodeIn starts a node at an address in the given network.
func (w *testInternet) addNodeIn(in *memnet.Network, addr string) *testNode {
	w.nodes++
	n, _ := w.node(hostKind{}, in.Host(netip.MustParseAddr(addr), memnet.Rules{}))
	return n
}

func (w *testInternet) node(p hostKind, h *memnet.Host) (*testNode, *spy) {
	s := &spy{Host: h}
	w.spies = append(w.spies, s)
	n := w.start(wire.RolePilot, fmt.Sprintf("site%d", w.nodes), transport.Config{Network: s, NoListen: p.noListen})
	if p.noOutbound {
		w.serve(n, h, hubPort)
		w.connect(w.hubs[0], w.hosts[0], h)
		n.waitUp(w.hubs[0].ID())
	} else {
		for _, to := range w.hosts {
			w.connect(n, h, to)
		}
	}
	n.SetDefaultRoute(w.hubs[0].ID())
	return n, s
}

const (
	indep = memnet.EndpointIndependent
	adf   = memnet.AddressDependent
	apdf  = memnet.AddressAndPortDependent
)

var hostKinds = []hostKind{
	{name: "open"},
	{name: "firewalled", filter: apdf},
	{name: "full cone", mapping: indep, filter: indep},
	{name: "restricted", mapping: indep, filter: adf},
	{name: "port-restricted", mapping: indep, filter: apdf},
	{name: "port-restricted, rejecting", mapping: indep, filter: apdf, reject: true, preserve: true},
	{name: "address-dependent", mapping: adf, filter: adf},
	{name: "symmetric", mapping: apdf, filter: apdf},
	{name: "no outbound", noOutbound: true},
	{name: "launcher", mapping: indep, filter: apdf, noListen: true},
}

// wantPaths gives the expected path for each pair of host kinds: d is direct, r reverse, s simultaneous
// and - routed. The row is the node that starts the punch.
var wantPaths = []string{
	// to:      o f c r p j a s n l
	/* open  */ "d r d r r r r r d r",
	/* fire  */ "d s d s s s - - d s",
	/* cone  */ "d r d r r r r r d r",
	/* restr */ "d s d s s s s s d s",
	/* port  */ "d s d s s s - - d s",
	/* rej   */ "d s d s s s - - d s",
	/* adm   */ "d - d s - - - - d -",
	/* sym   */ "d - d s - - - - d -",
	/* mute  */ "r r r r r r r r - r",
	/* launc */ "d s d s s s - - d s",
}

// TestPaths tries every pair of host kinds. The first stream must open at once through a hub, and the
// nodes must then find the best possible path automatically.
func TestPaths(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		var asking, answering []*testNode
		spies := make(map[*testNode]*spy)
		for _, p := range hostKinds {
			for _, nodes := range []*[]*testNode{&asking, &answering} {
				n, s := w.addNode(p)
				*nodes = append(*nodes, n)
				spies[n] = s
			}
		}
		for i, from := range hostKinds {
			for j, to := range hostKinds {
				a := asking[i]
				b := answering[j]
				want := map[byte]wire.Path{'d': wire.PathDirect, 'r': wire.PathReverse, 's': wire.PathSimultaneous, '-': wire.PathRouted}[wantPaths[i][2*j]]
				if got, took := tryNodes(t, a, b, from.name+" to "+to.name); got != want {
					t.Errorf("%s to %s: path is %v after %v, want %v", from.name, to.name, got, took, want)
				}
				if (from.noListen && spies[a].listens() > 0) || (to.noListen && spies[b].listens() > 0) {
					t.Errorf("%s to %s: a node with NoListen has listened", from.name, to.name)
				}
			}
		}
	})
}

// tryNodes returns the path that two nodes find automatically, and how long that takes.
func tryNodes(t *testing.T, a, b *testNode, what string) (wire.Path, time.Duration) {
	begin := time.Now()
	s := open(t, a, b.ID(), wire.StreamFetch)
	if took := time.Since(begin); took > 500*time.Millisecond || s.Peer().Direct || s.Peer().Path != wire.PathRouted {
		t.Errorf("%s: got a stream to %+v after %v, want a routed one at once", what, s.Peer(), took)
	}
	path, took := waitPath(a, b)
	roundTrip(t, s) // the first stream remains on its route, and still works
	s = open(t, a, b.ID(), wire.StreamFetch)
	if s.Peer().Path != path || s.Peer().Direct != (path != wire.PathRouted) {
		t.Errorf("%s: a later stream to %+v does not use the new path", what, s.Peer())
	}
	roundTrip(t, s)
	return path, took
}

// waitPath waits at most ten seconds for a path that is not routed.
func waitPath(a, b *testNode) (path wire.Path, took time.Duration) {
	begin := time.Now()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for ; time.Since(begin) < 10*time.Second; <-tick.C {
		if path, _ = a.Path(b.ID()); path != wire.PathRouted {
			break
		}
	}
	return path, time.Since(begin)
}

func roundTrip(t *testing.T, s *transport.Stream) {
	t.Helper()
	defer s.Close()
	_, err := s.Write([]byte("hello"))
	if err := errors.Join(err, s.CloseWrite()); err != nil {
		t.Error(err)
		return
	}
	if got, err := io.ReadAll(s); err != nil || string(got) != "hello" {
		t.Errorf("echo = %q, %v", got, err)
	}
}

// At the start of a swarm, each node asks more neighbours for a direct connection than it may ask at a
// time. All pairs must get one, or their files would pass through the hub.
func TestAllNodesApproachEachOther(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		var nodes []*testNode
		for range 11 {
			n, _ := w.addNode(hostKind{})
			nodes = append(nodes, n)
		}
		var wg sync.WaitGroup
		for i, from := range nodes {
			for j, to := range nodes {
				if i == j {
					continue
				}
				wg.Go(func() {
					from.Approach(t.Context(), to.ID(), 500*time.Millisecond) // shorter than a punch on this network
					if path, _ := from.Path(to.ID()); path == wire.PathRouted {
						t.Errorf("node %d has no direct connection to node %d", i, j)
					}
				})
			}
		}
		wg.Wait()
	})
}

// On busy hosts every step is slow. Approach must not take that for a firewall.
func TestApproachOnBusyHosts(t *testing.T) {
	if !ownProcess(t) {
		return
	}
	for _, delay := range []time.Duration{1500 * time.Millisecond, 5500 * time.Millisecond} {
		bubble(t, func(t *testing.T) {
			w := newTestInternet(t)
			defer w.close()
			a, hostA := w.addNode(hostKind{})
			b, hostB := w.addNode(hostKind{})
			hostA.delay = delay
			hostB.delay = delay
			a.Approach(t.Context(), b.ID(), time.Second)
			if path, _ := a.Path(b.ID()); path == wire.PathRouted {
				t.Errorf("no direct connection when each step takes %v", delay)
			}
		})
	}
}

// Approach does not wait for the dial timeout if firewalls drop the connections.
func TestApproachGivesUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		a, _ := w.addNode(hostKind{mapping: indep, filter: apdf})
		b, _ := w.addNode(hostKind{mapping: apdf, filter: apdf})
		began := time.Now()
		a.Approach(t.Context(), b.ID(), time.Second)
		if path, _ := a.Path(b.ID()); path != wire.PathRouted {
			t.Fatalf("the path is %v, want routed", path)
		}
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("Approach took %v, want at most 3s", took)
		}
	})
}

// Two nodes behind the same symmetric NAT connect directly by their private addresses.
func TestDirectPathBehindSameNAT(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, test := range []struct {
			name    string
			router  memnet.Router
			subnets bool // the nodes are in separate subnets, with routing between them
			want    wire.Path
		}{
			{"one network", memnet.Router{Mapping: apdf, Filtering: apdf}, false, wire.PathDirect},
			{"two networks", memnet.Router{Mapping: apdf, Filtering: apdf}, true, wire.PathDirect},
		} {
			w := newTestInternet(t)
			test.router.Addr = netip.MustParseAddr("192.0.2.200")
			in := w.inet.Behind(netip.MustParsePrefix("10.0.0.0/8"), time.Millisecond, test.router)
			one := in
			two := in
			if test.subnets {
				one = in.Behind(netip.MustParsePrefix("10.1.0.0/16"), time.Millisecond, memnet.Router{})
				two = in.Behind(netip.MustParsePrefix("10.2.0.0/16"), time.Millisecond, memnet.Router{})
			}
			a := w.addNodeIn(one, "10.1.0.5")
			b := w.addNodeIn(two, "10.2.0.5")
			got, took := tryNodes(t, a, b, test.name)
			if got != test.want || took > time.Second {
				t.Errorf("%s: path is %v after %v, want %v", test.name, got, took, test.want)
			}
			if rtt, ok := a.RTT(b.ID()); !ok || rtt > 20*time.Millisecond {
				t.Errorf("%s: RTT = %v, %v; want at most 20ms", test.name, rtt, ok)
			}
			w.close()
		}
	})
}

// Two nodes are behind their own NATs, and both are behind their provider's NAT. They connect directly
// only if the provider's NAT supports hairpinning.
func TestHairpin(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, hairpin := range []bool{false, true} {
			w := newTestInternet(t)
			provider := w.inet.Behind(netip.MustParsePrefix("100.64.0.0/10"), time.Millisecond,
				memnet.Router{Addr: netip.MustParseAddr("192.0.2.200"), Mapping: indep, Filtering: indep, Hairpin: hairpin})
			var nodes []*testNode
			for i := range byte(2) {
				home := provider.Behind(netip.MustParsePrefix("192.168.1.0/24"), time.Millisecond,
					memnet.Router{Addr: netip.AddrFrom4([4]byte{100, 64, 0, 5 + i}), Mapping: indep, Filtering: indep})
				nodes = append(nodes, w.addNodeIn(home, "192.168.1.10"))
			}
			want := wire.PathRouted
			if hairpin {
				want = wire.PathDirect
			}
			if got, took := tryNodes(t, nodes[0], nodes[1], "two home networks"); got != want {
				t.Errorf("hairpin = %v: path is %v after %v, want %v", hairpin, got, took, want)
			}
			w.close()
		}
	})
}

// Improve moves a link to a direct path without any event. If that path fails, new streams go through the
// hub until the next punch, a minute later.
func TestImprove(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		a, ha := w.addNode(hostKind{mapping: indep, filter: apdf})
		b, _ := w.addNode(hostKind{mapping: indep, filter: apdf})
		if err := a.Link(t.Context(), b.ID()); err != nil {
			t.Fatal(err)
		}
		if up := b.waitUp(a.ID()); up.Path != wire.PathRouted {
			t.Errorf("the first link has path %v, want routed", up.Path)
		}
		for range 10 {
			a.Improve(b.ID())
		}
		if got, took := waitPath(a, b); got != wire.PathSimultaneous {
			t.Fatalf("path is %v after %v, want simultaneous", got, took)
		}
		sleep(time.Second)
		for _, n := range []*testNode{a, b} {
			for _, p := range n.Peers() {
				if p.ID == b.ID() || p.ID == a.ID() {
					if p.Path != wire.PathSimultaneous || !p.Direct {
						t.Errorf("the link has path %v, want simultaneous", p.Path)
					}
				}
			}
			var ups, downs int
			for _, ev := range n.eventsSeen() {
				switch ev := ev.(type) {
				case transport.LinkUp:
					if ev.Peer.ID != w.hubs[0].ID() && ev.Peer.ID != w.hubs[1].ID() {
						ups++
					}
				case transport.LinkDown:
					downs++
				}
			}
			if ups != 1 || downs != 0 {
				t.Errorf("got %d LinkUp and %d LinkDown events, want 1 and 0", ups, downs)
			}
		}
		if err := a.Send(b.ID(), message(7)); err != nil {
			t.Fatal(err)
		}
		b.waitMessage(a.ID(), 7)

		// Break the direct path.
		if n := ha.Break(netip.AddrFrom4([4]byte{192, 0, 2, 2})); n != 1 {
			t.Fatalf("%d connections broken, want 1", n)
		}
		sleep(100 * time.Millisecond)
		begin := time.Now()
		s := open(t, a, b.ID(), wire.StreamFetch)
		if s.Peer().Path != wire.PathRouted || time.Since(begin) > 500*time.Millisecond {
			t.Errorf("after the path broke: got a stream with path %v after %v, want a routed one at once", s.Peer().Path, time.Since(begin))
		}
		roundTrip(t, s)
		if got, _ := waitPath(a, b); got != wire.PathRouted {
			t.Errorf("path is %v, want no further punch within a minute", got)
		}
		sleep(time.Minute)
		roundTrip(t, open(t, a, b.ID(), wire.StreamFetch))
		if got, took := waitPath(a, b); got != wire.PathSimultaneous {
			t.Errorf("path is %v after %v, want simultaneous", got, took)
		}
	})
}

// Improve moves a link to a direct carrier that was opened for a bulk stream.
func TestImproveAfterBulk(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		a, _ := w.addNode(hostKind{})
		b, _ := w.addNode(hostKind{})
		if err := a.Link(t.Context(), b.ID()); err != nil {
			t.Fatal(err)
		}
		roundTrip(t, open(t, a, b.ID(), wire.StreamFetch))
		if got, _ := waitPath(a, b); got != wire.PathDirect {
			t.Fatalf("path is %v, want direct", got)
		}
		linked := func() wire.Path {
			for _, p := range a.Peers() {
				if p.ID == b.ID() {
					return p.Path
				}
			}
			return wire.PathUnknown
		}
		if got := linked(); got != wire.PathRouted {
			t.Errorf("the link has path %v after a bulk stream, want routed", got)
		}
		sleep(time.Second) // wait until the punch has finished
		a.Improve(b.ID())
		sleep(10 * time.Minute) // the link prevents the carrier from becoming idle
		if got := linked(); got != wire.PathDirect {
			t.Errorf("the link has path %v, want direct", got)
		}
		if err := b.Send(a.ID(), message(3)); err != nil {
			t.Fatal(err)
		}
		a.waitMessage(b.ID(), 3)
		for _, ev := range a.eventsSeen() {
			if down, ok := ev.(transport.LinkDown); ok {
				t.Errorf("unexpected LinkDown: %v", down)
			}
		}
	})
}

// The interval between failed punches doubles, up to half an hour.
func TestPunchBackoff(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		a, ha := w.addNode(hostKind{mapping: apdf, filter: apdf})
		b, _ := w.addNode(hostKind{mapping: indep, filter: apdf})
		var at []time.Duration
		begin := time.Now()
		before := ha.listens()
		for time.Since(begin) < 2*time.Hour+30*time.Minute {
			a.Improve(b.ID())
			sleep(time.Second)
			if n := ha.listens(); n > before {
				before = n
				at = append(at, time.Since(begin))
			}
		}
		want := []time.Duration{0, 1, 3, 7, 15, 31, 61, 91, 121} // minutes
		if len(at) != len(want) {
			t.Fatalf("punches after %v, want about %v minutes", at, want)
		}
		for i, d := range at {
			if off := d - want[i]*time.Minute; off < 0 || off > 90*time.Second {
				t.Errorf("punch %d after %v, want about %d minutes", i, d, want[i])
			}
		}
	})
}

// A direct carrier for bulk streams is closed when it is idle, and opened again on demand.
func TestIdleCarrierIsClosed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		a, _ := w.addNode(hostKind{})
		b, _ := w.addNode(hostKind{})
		roundTrip(t, open(t, a, b.ID(), wire.StreamFetch))
		if got, _ := waitPath(a, b); got != wire.PathDirect {
			t.Fatalf("path is %v, want direct", got)
		}
		s := open(t, a, b.ID(), wire.StreamFetch)
		sleep(10 * time.Minute)
		roundTrip(t, s) // an open stream counts as use, even without traffic
		sleep(5 * time.Minute)
		if got, _ := a.Path(b.ID()); got != wire.PathRouted {
			t.Errorf("path is %v five minutes after the last stream, want routed", got)
		}
		roundTrip(t, open(t, a, b.ID(), wire.StreamFetch))
		if got, _ := waitPath(a, b); got != wire.PathDirect {
			t.Errorf("path is %v, want direct again", got)
		}
	})
}

// Bulk streams on a direct path get their own connections if one end can dial the other without a
// simultaneous open.
//
// The test uses the real clock, because yamux waits while it holds a lock, and that stops the clock of a
// bubble.
func TestFurtherConnections(t *testing.T) {
	t.Parallel()
	// The cases mostly wait, so they run together and take only one of the -parallel slots.
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, test := range []struct {
		name     string
		from, to hostKind
	}{
		{"direct", hostKind{}, hostKind{}},
		{"reverse", hostKind{}, hostKind{filter: apdf}},
		{"simultaneous", hostKind{mapping: indep, filter: apdf}, hostKind{mapping: indep, filter: apdf}},
	} {
		wg.Go(func() {
			t.Run(test.name, func(t *testing.T) {
				w := newTestInternet(t)
				defer w.close()
				a, _ := w.addNode(test.from)
				b, _ := w.addNode(test.to)
				roundTrip(t, open(t, a, b.ID(), wire.StreamFetch))
				// On a busy machine, a later way to connect can win against the one that the case names.
				path, _ := waitPath(a, b)
				if !slices.Contains([]wire.Path{wire.PathDirect, wire.PathReverse, wire.PathSimultaneous}, path) {
					t.Fatalf("path is %v, want one without a hub", path)
				}
				want := path != wire.PathSimultaneous
				before := w.calls()
				for range 3 {
					s := open(t, a, b.ID(), wire.StreamFetch)
					defer s.Close()
					data := make([]byte, 2<<20)
					errs := make(chan error, 1)
					go func() {
						_, err := s.Write(data)
						errs <- errors.Join(err, s.CloseWrite())
					}()
					got, err := io.ReadAll(s)
					if err := errors.Join(err, <-errs); err != nil || len(got) != len(data) {
						t.Errorf("%d bytes were echoed, %v", len(got), err)
					}
				}
				if got := w.calls() - before; (got > 0) != want {
					t.Errorf("got %d further connections, want some = %v", got, want)
				}
			})
		})
	}
}
