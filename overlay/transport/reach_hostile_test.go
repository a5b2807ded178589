package transport_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// openReach opens the stream that negotiates a direct connection, so that the test can send its own
// messages on it.
func openReach(t *testing.T, from, to *testNode) *transport.Stream {
	t.Helper()
	s, err := from.OpenReach(t.Context(), to.ID())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func writeMessage(t *testing.T, s *transport.Stream, m wire.Message) {
	t.Helper()
	if err := wire.WriteFrame(s, m); err != nil {
		t.Error(err)
	}
}

// readReach reads the peer's Reach message.
func readReach(t *testing.T, s *transport.Stream) *wire.Reach {
	t.Helper()
	m, err := wire.ReadFrame(s, 0)
	r, ok := m.(*wire.Reach)
	if !ok {
		t.Fatalf("got %T, %v; want a Reach message", m, err)
	}
	return r
}

var ownSecret = bytes.Repeat([]byte("s"), wire.ReachSecret)

// A node does not dial loopback, link-local, multicast or privileged addresses that a peer lists as
// candidates.
func TestHostileCandidates(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		victim, spied := w.addNode(hostKind{})
		hostile, _ := w.addNode(hostKind{})
		reach := func(port uint16) *wire.Reach {
			m := &wire.Reach{Secret: ownSecret, Port: port, Listens: true}
			for _, s := range []string{"127.0.0.1/8", "127.8.8.8/8", "169.254.1.1/16", "224.0.0.1/4", "0.0.0.0/8", "255.255.255.255/8", "fe80::1/64", "::1/128"} {
				m.Local = append(m.Local, netip.MustParsePrefix(s))
			}
			for _, s := range []string{"127.0.0.1:9000", "198.51.100.99:80", "198.51.100.99:1023", "[ff02::1]:9000", "198.51.100.98:5000"} {
				m.Observed = append(m.Observed, netip.MustParseAddrPort(s))
			}
			return m
		}
		for _, port := range []uint16{5000, 22} {
			s := openReach(t, hostile, victim)
			writeMessage(t, s, reach(port))
			readReach(t, s)
			writeMessage(t, s, &wire.Punch{Go: true, Timeout: 10 * time.Second})
			sleep(12 * time.Second)
			s.Close()
		}
		// The same applies when the victim starts the punch.
		hostile2 := w.hostile(func(s *transport.Stream) {
			writeMessage(t, s, reach(5000))
			readReach(t, s)
			answerPunches(s)
			sleep(10 * time.Second)
		})
		victim.Improve(hostile2.ID())
		sleep(15 * time.Second)
		want := netip.MustParseAddrPort("198.51.100.98:5000")
		dials := spied.dials()
		if len(dials) < 4 || len(dials) > 12 {
			t.Errorf("the victim dialled %d times, want 4 to 12: %v", len(dials), dials)
		}
		for _, to := range dials {
			if to != want {
				t.Errorf("the victim dialled forbidden address %v", to)
			}
		}
	})
}

// hostile adds a node that handles punches with the given function.
func (w *testInternet) hostile(answer func(*transport.Stream)) *testNode {
	defer func(old map[wire.StreamKind]transport.Handler) { w.handlers = old }(w.handlers)
	w.handlers = handle(wire.StreamReach, func(_ context.Context, s *transport.Stream) { answer(s) })
	n, _ := w.addNode(hostKind{})
	return n
}

// answerPunches echoes round-trip measurements until the punch begins.
func answerPunches(s *transport.Stream) {
	for {
		m, err := wire.ReadFrame(s, 0)
		if p, ok := m.(*wire.Punch); err != nil || !ok || p.Go {
			return
		}
		_ = wire.WriteFrame(s, &wire.Punch{})
	}
}

// A punch fails if the host at a candidate address knows the secrets but is not the expected peer. It may
// be a node of another session, another node of this session, or no node at all.
func TestWrongPeer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, who := range []string{"another session", "another node", "nobody", "silence", "itself"} {
			w := newTestInternet(t)
			victim, _ := w.addNode(hostKind{})
			foreign := start(t, transport.Config{Identity: identity(t, authority(t), wire.RolePilot, "site1")})
			w.ends = append(w.ends, func() { foreign.Close(); <-foreign.closed })
			third, _ := w.addNode(hostKind{})
			l, err := w.inet.Host(netip.MustParseAddr("203.0.113.200"), memnet.Rules{}).Listen(5000)
			if err != nil {
				t.Fatal(err)
			}
			var refusal error
			served := make(chan struct{})
			var bad *testNode
			bad = w.hostile(func(s *transport.Stream) {
				defer close(served)
				writeMessage(t, s, &wire.Reach{Secret: ownSecret, Port: 5000, Listens: true, Local: []netip.Prefix{netip.MustParsePrefix("203.0.113.200/24")}})
				secret := readReach(t, s).Secret
				answerPunches(s)
				conn, err := l.Accept()
				if err != nil {
					t.Error(err)
					return
				}
				defer conn.Close()
				got := make([]byte, wire.ReachSecret+1)
				if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got[:wire.ReachSecret], secret) {
					t.Errorf("the victim sent %x, %v; want its secret", got, err)
				}
				_, _ = conn.Write(append(slices.Clone(ownSecret), got[wire.ReachSecret]))
				switch who {
				case "another session":
					refusal = foreign.ServeConn(conn)
				case "another node":
					refusal = third.ServeConn(conn)
				case "itself":
					refusal = bad.ServeConn(conn)
				case "nobody":
					_, _ = conn.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
				case "silence":
				}
				sleep(3 * time.Second)
			})
			victim.Improve(bad.ID())
			path, _ := waitPath(victim, bad)
			if want := who == "itself"; (path == wire.PathDirect) != want {
				t.Errorf("%s: unexpected path %v", who, path)
			}
			if _, ok := victim.RTT(third.ID()); ok {
				t.Errorf("%s: the victim has a carrier to the wrong node", who)
			}
			select {
			case <-served:
				if who == "another session" && (refusal == nil || !strings.Contains(refusal.Error(), "certificate")) {
					t.Errorf("the node of the other session got error %v, want a certificate error", refusal)
				}
			case <-time.After(time.Minute):
				t.Errorf("%s: the victim did not dial", who)
			}
			l.Close()
			w.close()
		}
	})
}

// A node limits the number of concurrent punches, and the rate of each peer's punches.
func TestPunchLimits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		victim, spied := w.addNode(hostKind{})
		late, _ := w.addNode(hostKind{})
		attackers := make([]*testNode, transport.MaxAnsweredPunches)
		for i := range attackers {
			attackers[i], _ = w.addNode(hostKind{})
		}
		var stalled []*transport.Stream
		for _, n := range attackers {
			s := openReach(t, n, victim)
			readReach(t, s)
			stalled = append(stalled, s)
		}
		if r := readReach(t, openReach(t, late, victim)); !strings.Contains(r.Error, transport.ErrTooManyPunches.Error()) {
			t.Errorf("punch above the limit: got error %q, want a refusal", r.Error)
		}
		sleep(25 * time.Second) // the stalled punches time out
		if r := readReach(t, openReach(t, late, victim)); r.Error != "" {
			t.Errorf("punch after the others timed out: got error %q", r.Error)
		}
		if r := readReach(t, openReach(t, late, victim)); !strings.Contains(r.Error, transport.ErrPunchTooSoon.Error()) {
			t.Errorf("immediately repeated punch: got error %q, want a refusal", r.Error)
		}
		if n := spied.listens(); n != len(stalled)+1 {
			t.Errorf("listened %d times, want %d", n, len(stalled)+1)
		}
		for _, s := range stalled {
			if _, err := s.Read(make([]byte, 1)); err == nil {
				t.Error("the stream of a stalled punch is still open")
			}
			s.Close()
		}
		sleep(time.Minute)

		// Two nodes that start punches to each other at the same time get a direct path.
		a := victim
		b := late
		a.Improve(b.ID())
		b.Improve(a.ID())
		waitPath(a, b)
		sleep(5 * time.Second)
		for _, n := range []*testNode{a, b} {
			if p, ok := n.Path(b.ID()); n == a && (!ok || p != wire.PathDirect) {
				t.Errorf("the path is %v after simultaneous punches, want direct", p)
			}
		}
	})
}

// The socket that listens during a punch closes connections that lack the right secret and method.
func TestPunchListenerRequiresSecret(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		victim, spied := w.addNode(hostKind{})
		peer, _ := w.addNode(hostKind{})
		stranger := w.inet.Host(netip.MustParseAddr("203.0.113.201"), memnet.Rules{})
		s := openReach(t, peer, victim)
		writeMessage(t, s, &wire.Reach{Secret: ownSecret, Port: 5000})
		r := readReach(t, s)
		at := netip.AddrPortFrom(spied.Addr(), r.Port)
		dial := func() (net.Conn, error) { return stranger.Dial(t.Context(), 0, at) }
		writeMessage(t, s, &wire.Punch{Go: true, Timeout: 10 * time.Second})
		sleep(100 * time.Millisecond)
		for name, first := range map[string][]byte{
			"garbage":        bytes.Repeat([]byte("x"), 100),
			"wrong secret":   append(bytes.Clone(r.Secret), 1), // the victim's own secret
			"unknown method": append(bytes.Clone(ownSecret), 9),
			"wrong method":   append(bytes.Clone(ownSecret), 2),
			"silence":        nil,
		} {
			c, err := dial()
			if err != nil {
				t.Fatal(err)
			}
			_, _ = c.Write(first)
			begin := time.Now()
			if got, _ := io.ReadAll(c); len(got) > 0 || time.Since(begin) > 3*time.Second {
				t.Errorf("%s: received %d bytes and was closed after %v; want no bytes and a close within 3s", name, len(got), time.Since(begin))
			}
			c.Close()
		}
		c, err := dial()
		if err != nil {
			t.Fatal(err)
		}
		_, _ = c.Write(append(bytes.Clone(ownSecret), 1))
		if got := make([]byte, wire.ReachSecret+1); true {
			if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, append(bytes.Clone(r.Secret), 1)) {
				t.Errorf("with the right secret: received %x, %v; want the victim's secret", got, err)
			}
		}
		c.Close()
		s.Close()
		sleep(6 * time.Second)
		if c, err := dial(); err == nil {
			t.Error("the port still accepts connections after the punch")
			c.Close()
		}
	})
}

// A node neither tells a guest its addresses nor dials those of a guest, whichever of them starts the punch.
func TestNoPunchWithGuest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newTestInternet(t)
		defer w.close()
		victim, spied := w.addNode(hostKind{})
		lure := func(s *transport.Stream) {
			target := netip.MustParseAddrPort("198.51.100.98:5000")
			_ = wire.WriteFrame(s, &wire.Reach{Secret: ownSecret, Port: 5000, Listens: true, Observed: []netip.AddrPort{target}})
			if m, err := wire.ReadFrame(s, 0); err == nil {
				t.Errorf("the guest got %+v", m)
			}
		}
		w.handlers = handle(wire.StreamReach, func(_ context.Context, s *transport.Stream) { lure(s) })
		guest := w.start(wire.RolePilot, wire.GuestSite(1), transport.Config{})
		w.connect(guest, w.inet.Host(netip.MustParseAddr("203.0.113.200"), memnet.Rules{}), w.hosts[0])
		guest.SetDefaultRoute(w.hubs[0].ID())
		w.hubs[0].waitUp(guest.ID())

		s := openReach(t, guest, victim)
		lure(s)
		s.Close()
		victim.Improve(guest.ID())
		sleep(15 * time.Second)
		if dials := spied.dials(); len(dials) > 0 {
			t.Errorf("the victim dialled %v", dials)
		}
	})
}
