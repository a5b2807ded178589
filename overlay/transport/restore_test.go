package transport_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A cable is a host's network, whose dials can be made to get no answer, or to be refused.
type cable struct {
	*spy
	unplugged atomic.Bool
	refuses   atomic.Bool
	dialCount atomic.Int64
	port      atomic.Uint32 // of the latest listener
}

func (c *cable) Dial(ctx context.Context, port uint16, to netip.AddrPort) (net.Conn, error) {
	c.dialCount.Add(1)
	if c.unplugged.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if c.refuses.Load() {
		return nil, syscall.ECONNREFUSED
	}
	return c.spy.Dial(ctx, port, to)
}

func (c *cable) Listen(port uint16) (net.Listener, error) {
	l, err := c.spy.Listen(port)
	if err == nil {
		c.port.Store(uint32(l.Addr().(*net.TCPAddr).Port))
	}
	return l, err
}

// activity returns how often the node has dialled or listened.
func (c *cable) activity() int { return int(c.dialCount.Load()) + c.listens() }

// A punchedPair is two nodes whose only connection was made by a hole punch, which a has requested.
type punchedPair struct {
	*testInternet
	a, b           *testNode
	cableA, cableB *cable
}

// newPunchedPair connects a hub and a node with the given role. The hosts have no NAT.
func newPunchedPair(t *testing.T, kindA, kindB hostKind, roleB wire.Role) *punchedPair {
	w := newTestInternet(t)
	add := func(i byte, kind hostKind, role wire.Role) (*testNode, *cable) {
		h := w.inet.Host(netip.AddrFrom4([4]byte{203, 0, 113, i}), memnet.Rules{Inbound: kind.filter})
		c := &cable{spy: &spy{Host: h}}
		n := w.start(role, "site"+string('0'+i), transport.Config{Network: c, NoListen: kind.noListen})
		w.connect(n, h, w.hosts[0])
		n.SetDefaultRoute(w.hubs[0].ID())
		return n, c
	}

	p := &punchedPair{testInternet: w}
	p.a, p.cableA = add(1, kindA, wire.RoleHub)
	p.b, p.cableB = add(2, kindB, roleB)
	p.a.Improve(p.b.ID())
	sleep(10 * time.Second)

	w.hubs[0].Close()
	sleep(time.Second)
	if !p.isLinked() {
		t.Error("the hole punch has failed")
	}
	return p
}

func (p *punchedPair) isLinked() bool {
	has := func(n, other *testNode) bool {
		return slices.ContainsFunc(n.Peers(), func(peer transport.Peer) bool { return peer.ID == other.ID() && peer.Direct })
	}
	return has(p.a, p.b) && has(p.b, p.a)
}

// unplug breaks the connection, and drops all dials until plugIn is called.
func (p *punchedPair) unplug() {
	p.cableA.unplugged.Store(true)
	p.cableB.unplugged.Store(true)
	p.cableA.Break(p.cableB.Addr())
}

func (p *punchedPair) plugIn() {
	p.cableA.unplugged.Store(false)
	p.cableB.unplugged.Store(false)
}

// activityDuring returns how often the nodes dial or listen in the next period of length d.
func (p *punchedPair) activityDuring(d time.Duration) (a, b int) {
	a = p.cableA.activity()
	b = p.cableB.activity()
	sleep(d)
	return p.cableA.activity() - a, p.cableB.activity() - b
}

func TestHubsRestoreTheirLink(t *testing.T) {
	if !ownProcess(t) {
		return
	}

	firewalled := hostKind{filter: apdf}
	loginNode := hostKind{filter: apdf, noListen: true}
	for _, tt := range []struct {
		a, b               hostKind
		path               wire.Path
		aListens, bListens bool // while they restore the link
	}{
		{hostKind{}, hostKind{}, wire.PathDirect, false, true},
		{hostKind{}, firewalled, wire.PathReverse, true, false},
		{firewalled, loginNode, wire.PathSimultaneous, true, false},
		{loginNode, loginNode, wire.PathSimultaneous, false, false},
	} {
		bubble(t, func(t *testing.T) {
			p := newPunchedPair(t, tt.a, tt.b, wire.RoleHub)
			defer p.close()
			listensA := p.cableA.listens()
			listensB := p.cableB.listens()

			for _, outage := range []time.Duration{time.Second, time.Hour} {
				p.unplug()
				sleep(outage)
				if p.isLinked() {
					t.Errorf("%v: the outage has not broken the link", tt.path)
				}

				p.plugIn()
				sleep(2 * time.Minute)
				if path, _ := p.a.Path(p.b.ID()); !p.isLinked() || path != tt.path {
					t.Fatalf("%v: after an outage of %v the path is %v, and linked is %v", tt.path, outage, path, p.isLinked())
				}
				roundTrip(t, open(t, p.b, p.a.ID(), wire.StreamFetch))
				if a, b := p.activityDuring(5 * time.Minute); a+b > 0 {
					t.Errorf("%v: the hubs dial or listen %d and %d times although they are connected", tt.path, a, b)
				}
			}

			aListens := p.cableA.listens() > listensA
			bListens := p.cableB.listens() > listensB
			if aListens != tt.aListens || bListens != tt.bListens {
				t.Errorf("%v: the hubs have listened: %v and %v, want %v and %v", tt.path, aListens, bListens, tt.aListens, tt.bListens)
			}
		})
	}
}

// A hub that was paused finds that the other has closed their connection. It must not take that for a departure.
func TestHubsRestoreLinkAfterOneTimesOut(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newPunchedPair(t, hostKind{}, hostKind{}, wire.RoleHub)
		defer p.close()

		for _, n := range []*testNode{p.a, p.b} {
			n.TimeOutCarriers()
			sleep(time.Minute)
			if !p.isLinked() {
				t.Fatal("the hubs have not restored their link")
			}
		}
	})
}

func TestRestoringIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newPunchedPair(t, hostKind{}, hostKind{}, wire.RoleHub)
		defer p.close()

		p.unplug()
		sleep(15 * time.Hour)
		if a, b := p.activityDuring(10 * time.Minute); min(a, b) == 0 || max(a, b) > 25 {
			t.Errorf("in ten minutes the hubs dial or listen %d and %d times, want about 20", a, b)
		}
		sleep(time.Hour)
		if a, b := p.activityDuring(10 * time.Minute); a+b > 0 {
			t.Errorf("after 16 hours the hubs still dial or listen, %d and %d times", a, b)
		}
	})
}

// A hole punch repeats a refused simultaneous dial several times a second, which must not continue for hours.
func TestRefusedRestoringSlowsDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		loginNode := hostKind{filter: apdf, noListen: true}
		p := newPunchedPair(t, loginNode, loginNode, wire.RoleHub)
		defer p.close()

		p.cableA.refuses.Store(true)
		p.cableB.refuses.Store(true)
		p.cableA.Break(p.cableB.Addr())
		sleep(time.Minute)
		if a, _ := p.activityDuring(time.Minute); a == 0 || a > 80 {
			t.Errorf("a hub dials %d times in a minute, want about 55", a)
		}
	})
}

// Hubs that do not listen connect only if they dial at the same moment, which chance alone takes minutes to bring about.
func TestRefusedHubsDialTogether(t *testing.T) {
	bubble(t, func(t *testing.T) {
		loginNode := hostKind{filter: apdf, noListen: true}
		p := newPunchedPair(t, loginNode, loginNode, wire.RoleHub)
		defer p.close()

		quick := 0
		for range 20 {
			p.unplug()
			sleep(5 * time.Minute)

			// Let the dials end that began during the outage.
			p.cableA.refuses.Store(true)
			p.cableB.refuses.Store(true)
			p.plugIn()
			sleep(time.Minute)

			p.cableA.refuses.Store(false)
			p.cableB.refuses.Store(false)
			sleep(10 * time.Second)
			if p.isLinked() {
				quick++
			}
			sleep(2 * time.Minute)
		}

		// A dial may be lost to the end of a round, or to the refusal of the previous dial.
		if quick < 15 {
			t.Errorf("the hubs have restored their link within ten seconds after %d of 20 outages, want nearly all", quick)
		}
	})
}

func TestOnlyBrokenHubLinksAreRestored(t *testing.T) {
	if !ownProcess(t) {
		return
	}

	for name, tt := range map[string]struct {
		role wire.Role
		end  func(*punchedPair)
	}{
		"the link to a pilot breaks": {wire.RolePilot, (*punchedPair).unplug},
		"a hub leaves":               {wire.RoleHub, func(p *punchedPair) { p.b.Close() }},
	} {
		bubble(t, func(t *testing.T) {
			p := newPunchedPair(t, hostKind{}, hostKind{}, tt.role)
			defer p.close()

			tt.end(p)
			if a, b := p.activityDuring(time.Minute); a+b > 0 {
				t.Errorf("%s: the nodes dial or listen %d and %d times", name, a, b)
			}
		})
	}
}

// Another member of the session has overheard the secret of the hole punch.
func TestRestoringAcceptsOnlyThePeer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newPunchedPair(t, hostKind{}, hostKind{}, wire.RoleHub)
		defer p.close()
		port := netip.AddrPortFrom(p.cableB.Addr(), uint16(p.cableB.port.Load()))

		// Take the port before the hub opens it again, and read the secret of the hub that dials.
		l, err := p.cableB.Host.Listen(port.Port())
		if err != nil {
			t.Fatal(err)
		}
		p.cableA.Break(p.cableB.Addr())
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		preamble := make([]byte, wire.ReachSecret+1)
		if _, err := io.ReadFull(conn, preamble); err != nil {
			t.Fatal(err)
		}
		p.unplug()
		conn.Close()
		l.Close()
		sleep(10 * time.Second)

		if conn, err = p.hosts[1].Dial(t.Context(), 0, port); err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write(preamble); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(conn, preamble); err != nil {
			t.Fatal(err)
		}
		if _, err := p.hubs[1].Connect(t.Context(), conn, transport.TCP, transport.Options{}); err == nil {
			t.Error("another hub has connected")
		}

		p.plugIn()
		sleep(time.Minute)
		if !p.isLinked() {
			t.Error("the hubs have not restored their link")
		}
	})
}
