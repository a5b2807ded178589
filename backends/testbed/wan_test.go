//go:build unix

package testbed_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
)

// dialFrom connects from a host, using the given source port unless it is 0.
func dialFrom(ctx context.Context, h *testbed.Host, port int, addr string) (net.Conn, error) {
	var conn net.Conn
	err := h.InNetwork(func() (err error) {
		d := net.Dialer{LocalAddr: &net.TCPAddr{Port: port}, Control: reuse}
		conn, err = d.DialContext(ctx, "tcp4", addr)
		return err
	})
	return conn, err
}

// reuse lets several connections use the same source port.
func reuse(_, _ string, c syscall.RawConn) error {
	var err error
	if e := c.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}); e != nil {
		return e
	}
	return err
}

// serveOn listens on a port of a host. For each connection it sends the peer's address, and then echoes
// its input.
func serveOn(t *testing.T, h *testbed.Host, port int) {
	t.Helper()
	var l net.Listener
	if err := h.InNetwork(func() (err error) {
		l, err = net.Listen("tcp4", fmt.Sprintf(":%d", port))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				fmt.Fprintln(c, c.RemoteAddr())
				io.Copy(c, c)
			}()
		}
	}()
}

// packetsOn opens a UDP socket of a host.
func packetsOn(t *testing.T, h *testbed.Host, port int) net.PacketConn {
	t.Helper()
	var c net.PacketConn
	if err := h.InNetwork(func() (err error) {
		c, err = net.ListenPacket("udp4", fmt.Sprintf(":%d", port))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// seenAs returns the source address that server sees for a connection from the host and port.
func seenAs(t *testing.T, h *testbed.Host, port int, server string) netip.AddrPort {
	t.Helper()
	c, err := dialFrom(within(t, 5*time.Second), h, port, server)
	if err != nil {
		t.Fatalf("%s does not reach %s: %v", h.Name, server, err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(5 * time.Second))
	var text string
	if _, err := fmt.Fscanln(c, &text); err != nil {
		t.Fatal(err)
	}
	addr, err := netip.ParseAddrPort(text)
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// pings sends n bytes one at a time, and returns their round-trip times, sorted.
func pings(t *testing.T, h *testbed.Host, server string, n int) []time.Duration {
	t.Helper()
	c, err := dialFrom(within(t, 10*time.Second), h, 0, server)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	b := make([]byte, 1)
	for b[0] != '\n' {
		if _, err := c.Read(b); err != nil {
			t.Fatal(err)
		}
	}
	var took []time.Duration
	for range n {
		start := time.Now()
		if _, err := c.Write(b); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, b); err != nil {
			t.Fatal(err)
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	return took
}

// echo sends size bytes to a server of [serveOn], and returns how long it took until they had come back.
func echo(t *testing.T, h *testbed.Host, server string, size int) time.Duration {
	t.Helper()
	c, err := dialFrom(t.Context(), h, 0, server)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var address string
	if _, err := fmt.Fscanln(c, &address); err != nil {
		t.Fatal(err)
	}

	start := time.Now()
	go c.Write(make([]byte, size)) // the read below reports a broken connection
	if _, err := io.CopyN(io.Discard, c, int64(size)); err != nil {
		t.Fatal(err)
	}
	return time.Since(start)
}

// twoOpenSites starts a WAN whose two sites accept all connections.
func twoOpenSites(t testing.TB) (w *testbed.WAN, east, west *testbed.Site) {
	open := func(name string) testbed.Place { return testbed.Place{Name: name, Inbound: testbed.Anything} }
	w = testbed.WideArea(t, open("east"), open("west"))
	return w, w.Sites[0], w.Sites[1]
}

// BenchmarkWANRate measures the TCP throughput of a line. It fails below 90 % of the line's rate, so it needs an
// idle machine.
func BenchmarkWANRate(b *testing.B) {
	w, east, west := twoOpenSites(b)
	w.SetPath(west, east, testbed.Line{Delay: 10 * time.Millisecond})
	for _, rate := range []float64{10e6, 100e6} {
		b.Run(fmt.Sprintf("%.0fMbit", rate/1e6), func(b *testing.B) {
			w.SetPath(east, west, testbed.Line{Rate: rate, Delay: 10 * time.Millisecond})
			got, err := east.Head.IPerf(b.Context(), west.Head, "-t", "3", "-O", "1")
			if err != nil {
				b.Fatal(err)
			}

			b.ReportMetric(got/1e6, "Mbit/s")
			want := rate * 1448 / 1500 // a packet of 1500 bytes carries 1448 bytes of payload
			if got < 0.9*want {
				b.Errorf("%.2f Mbit/s through a line of %.0f", got/1e6, rate/1e6)
			}
		})
	}
}

func TestWANLines(t *testing.T) {
	started := time.Now()
	w, east, west := twoOpenSites(t)
	t.Logf("starting the WAN took %v", time.Since(started))
	serveOn(t, west.Head, 7000)
	server := west.Head.Addr + ":7000"

	t.Run("delay", func(t *testing.T) {
		for _, rtt := range []time.Duration{0, 20 * time.Millisecond, 100 * time.Millisecond} {
			w.SetRTT(east, west, rtt)
			took := pings(t, east.Head, server, 20)
			t.Logf("%v: min %v, median %v, max %v", rtt, took[0], took[len(took)/2], took[len(took)-1])
			if most := rtt + load.Stretch(max(rtt/20, time.Millisecond)); took[0] < rtt || took[0] > most {
				t.Errorf("round trip of %v, want %v to %v", took[0], rtt, most)
			}
		}
		w.SetRTT(east, west, 0)
		w.SetPath(east, west, testbed.Line{Delay: 30 * time.Millisecond})
		east.SetLines(testbed.Line{}, testbed.Line{Delay: 10 * time.Millisecond})
		if took := pings(t, east.Head, server, 10)[0]; took < 40*time.Millisecond || took > 40*time.Millisecond+load.Stretch(2*time.Millisecond) {
			t.Errorf("round trip of %v with 30 ms there and 10 ms back", took)
		}
		w.SetPath(east, west, testbed.Line{})
		east.SetLines(testbed.Line{}, testbed.Line{})
	})

	// A busy machine only slows a transfer, so this checks the least time that it takes. TestLineRate in package
	// router checks the exact rate, and BenchmarkWANRate measures how much of it TCP gets.
	t.Run("rate", func(t *testing.T) {
		defer w.SetPath(east, west, testbed.Line{})
		for _, rate := range []float64{10e6, 100e6} {
			w.SetPath(east, west, testbed.Line{Rate: rate})
			size := int(rate / 8) // the headers outweigh the line's initial burst
			took := echo(t, east.Head, server, size)
			t.Logf("%.0f Mbit/s: %d bytes in %v", rate/1e6, size, took)
			if took < time.Second {
				t.Errorf("%d bytes passed a line of %.0f Mbit/s in %v, want at least 1s", size, rate/1e6, took)
			}
		}
	})

	t.Run("loss", func(t *testing.T) {
		w.SetPath(east, west, testbed.Line{Loss: 0.1})
		defer w.SetPath(east, west, testbed.Line{})
		from := packetsOn(t, east.Head, 0)
		to := packetsOn(t, west.Head, 7001)
		addr := &net.UDPAddr{IP: net.ParseIP(west.Head.Addr), Port: 7001}
		before := w.Traffic(east, west)
		const n, window = 4000, 100
		got := 0
		lost := int64(0)
		b := make([]byte, 100)
		for sent := 0; sent < n; sent += window {
			for range window {
				if _, err := from.WriteTo(b[:50], addr); err != nil {
					t.Fatal(err)
				}
			}
			eventually(t, "all packets have arrived or were dropped", func() bool {
				for {
					to.SetReadDeadline(time.Now().Add(time.Millisecond))
					if _, _, err := to.ReadFrom(b); err != nil {
						break
					}
					got++
				}
				lost = w.Traffic(east, west).Lost - before.Lost
				return got+int(lost) >= sent+window // the last packets of earlier connections may be lost, too
			})
		}
		t.Logf("%d of %d lost", lost, n)
		if lost < n*8/100 || lost > n*12/100 || got > n*92/100 {
			t.Errorf("of %d packets %d came and %d were lost, want about 10%% lost", n, got, lost)
		}
	})

	t.Run("cut", func(t *testing.T) {
		c, err := dialFrom(within(t, 5*time.Second), east.Head, 0, server)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var text string
		fmt.Fscanln(c, &text)
		west.Cut()
		if c, err := dialFrom(within(t, 300*time.Millisecond), east.Head, 0, server); err == nil {
			c.Close()
			t.Error("a site that is cut off can be dialed")
		}
		fmt.Fprint(c, "x")
		west.Restore()
		c.SetDeadline(time.Now().Add(15 * time.Second))
		if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
			t.Errorf("the connection did not resume after Restore: %v", err)
		}
	})
}

// The border routers allow and translate connections as their Places specify.
func TestWANBorders(t *testing.T) {
	t.Parallel()
	place := func(name string, way testbed.Outbound) testbed.Place {
		return testbed.Place{Name: name, Inner: 2, Outbound: way}
	}
	w := testbed.WideArea(t,
		testbed.Place{Name: "open", Inbound: testbed.Anything},
		testbed.Place{Name: "other", Inbound: testbed.Anything},
		place("sealed", testbed.NoOutbound), place("nat", testbed.Masquerade), place("nattwo", testbed.Masquerade),
		place("random", testbed.RandomPorts), place("routed", testbed.Routed),
		testbed.Place{Name: "strict", Inner: 1, Outbound: testbed.Masquerade, Inbound: testbed.Nothing, NoUDP: true, HeadOutside: true},
	)
	for _, s := range w.Sites {
		w.SetRTT(w.Local, s, 10*time.Millisecond)
		for _, h := range append([]*testbed.Host{s.Head}, s.Inner...) {
			serveOn(t, h, 7000)
		}
	}
	var sites [8]*testbed.Site
	copy(sites[:], w.Sites)
	open := sites[0]
	other := sites[1]
	sealed := sites[2]
	nat := sites[3]
	nattwo := sites[4]
	random := sites[5]
	routed := sites[6]
	strict := sites[7]
	const shortTimeout, longTimeout = 400 * time.Millisecond, 10 * time.Second
	reaches := func(from *testbed.Host, addr string, limit time.Duration) error {
		c, err := dialFrom(within(t, limit), from, 0, addr)
		if err == nil {
			c.Close()
		}
		return err
	}
	var tries sync.WaitGroup // run concurrently, because most attempts wait for a timeout
	want := func(from, to *testbed.Host, addr string, reached bool) {
		limit := shortTimeout
		if reached {
			limit = longTimeout
		}
		tries.Go(func() {
			if err := reaches(from, addr, limit); (err == nil) != reached {
				t.Errorf("%s to %s: error %v, want it to be reached: %t", from.Name, to.Name, err, reached)
			}
		})
	}

	t.Run("inbound", func(t *testing.T) {
		for _, s := range w.Sites {
			if s != open {
				want(open.Head, s.Head, s.Head.Addr+":7000", s == other)
			}
			for _, h := range s.Inner {
				want(open.Head, h, h.Addr+":7000", false)
				want(s.Head, h, h.Addr+":7000", s != strict)
				want(h, s.Head, s.Head.Addr+":7000", s != sealed)
				if s.Head.InnerAddr != "" {
					want(h, s.Head, s.Head.InnerAddr+":7000", true)
				}
				want(h, open.Head, open.Head.Addr+":7000", s != sealed)
			}
			tries.Go(func() {
				limit := shortTimeout
				if s != strict {
					limit = longTimeout
				}
				c, err := w.Dial(within(t, limit), "tcp", s.Name+":22")
				if err == nil {
					c.Close()
				}
				if (err == nil) != (s != strict) {
					t.Errorf("the client's connection to sshd of %s: %v", s.Name, err)
				}
			})
		}
		if err := reaches(sealed.Inner[0], open.Head.Addr+":7000", shortTimeout); !errors.Is(err, syscall.ENETUNREACH) {
			t.Errorf("from a host without an outbound route: got %v, want network is unreachable", err)
		}
		want(routed.Inner[0], routed.Inner[1], routed.Inner[1].Addr+":7000", true)
		tries.Wait()
	})

	t.Run("mapping", func(t *testing.T) {
		if seen := seenAs(t, strict.Inner[0], 5000, strict.Head.Addr+":7000"); seen.String() != strict.Outer+":5000" {
			t.Errorf("%s is seen as %s by its own head, which is outside", strict.Name, seen)
		}
		for _, s := range []*testbed.Site{nat, random} {
			const port = 5000
			a := seenAs(t, s.Inner[0], port, open.Head.Addr+":7000")
			b := seenAs(t, s.Inner[0], port, other.Head.Addr+":7000")
			if a.Addr().String() != s.Outer || b.Addr().String() != s.Outer {
				t.Errorf("%s is seen as %s and %s, want %s", s.Name, a, b, s.Outer)
			}
			switch {
			case s == nat && (a.Port() != port || b.Port() != port):
				t.Errorf("a port-preserving NAT mapped port %d to %d and %d", port, a.Port(), b.Port())
			case s == random && (a.Port() == b.Port() || a.Port() == port || b.Port() == port):
				t.Errorf("a NAT with random ports mapped port %d to %d and %d", port, a.Port(), b.Port())
			}
			// Another host connects from the same port to the same server.
			if c := seenAs(t, s.Inner[1], port, open.Head.Addr+":7000"); c == a {
				t.Errorf("two hosts of %s have the same external address %s", s.Name, c)
			}
		}
	})

	t.Run("udp", func(t *testing.T) {
		servers := []net.PacketConn{packetsOn(t, open.Head, 7001), packetsOn(t, other.Head, 7001)}
		stranger := packetsOn(t, other.Head, 7002)
		send := func(c net.PacketConn, to string) {
			t.Helper()
			if _, err := c.WriteTo([]byte("hello"), net.UDPAddrFromAddrPort(netip.MustParseAddrPort(to))); err != nil {
				t.Fatal(err)
			}
		}
		receive := func(c net.PacketConn, limit time.Duration) (string, bool) {
			c.SetReadDeadline(time.Now().Add(limit))
			_, from, err := c.ReadFrom(make([]byte, 100))
			if err != nil {
				return "", false
			}
			return from.String(), true
		}
		for _, s := range []*testbed.Site{nat, random} {
			c := packetsOn(t, s.Inner[0], 5001)
			var seen []string
			for i, site := range []*testbed.Site{open, other} {
				send(c, site.Head.Addr+":7001")
				from, ok := receive(servers[i], longTimeout)
				if !ok {
					t.Fatalf("the server received no packet from %s", s.Name)
				}
				seen = append(seen, from)
				send(servers[i], from)
				if _, ok := receive(c, longTimeout); !ok {
					t.Errorf("%s did not receive the reply", s.Name)
				}
			}
			if same := seen[0] == seen[1]; same != (s == nat) {
				t.Errorf("one socket at %s is seen as %v", s.Name, seen)
			}
			send(stranger, seen[1])
			if from, ok := receive(c, shortTimeout); ok {
				t.Errorf("%s received a packet from %s, which it never contacted", s.Name, from)
			}
		}
		for _, h := range []*testbed.Host{strict.Head, strict.Inner[0]} {
			send(packetsOn(t, h, 0), open.Head.Addr+":7001")
			if from, ok := receive(servers[0], shortTimeout); ok {
				t.Errorf("a UDP packet of %s passed the firewall, from %s", h.Name, from)
			}
		}
	})

	t.Run("simultaneous open", func(t *testing.T) {
		for _, test := range []struct {
			a, b *testbed.Site
			ok   bool
		}{{nat, nattwo, true}, {nat, strict, true}, {nat, random, false}} {
			w.SetRTT(test.a, test.b, 20*time.Millisecond)
			limit := 3 * time.Second // long enough for several SYN retransmissions
			if test.ok {
				limit = longTimeout
			}
			err := simultaneousOpen(within(t, limit), test.a, test.b, 6000)
			if (err == nil) != test.ok {
				t.Errorf("%s and %s: %v, want it to work: %t", test.a.Name, test.b.Name, err, test.ok)
			}
		}
	})
}

// simultaneousOpen makes an inner host of each site dial the other site's NAT, with the same source and
// destination port. It checks that data sent by one host arrives at the other.
func simultaneousOpen(ctx context.Context, a, b *testbed.Site, port int) error {
	conns := make([]net.Conn, 2)
	errs := make([]error, 2)
	var wg sync.WaitGroup
	for i, s := range []*testbed.Site{a, b} {
		far := []*testbed.Site{b, a}[i]
		wg.Go(func() {
			conns[i], errs[i] = dialFrom(ctx, s.Inner[0], port, fmt.Sprintf("%s:%d", far.Outer, port))
		})
	}
	wg.Wait()
	for _, c := range conns {
		if c != nil {
			defer c.Close()
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if _, err := io.WriteString(conns[0], "hello"); err != nil {
		return err
	}
	deadline, _ := ctx.Deadline()
	conns[1].SetReadDeadline(deadline)
	got := make([]byte, 5)
	if _, err := io.ReadFull(conns[1], got); err != nil {
		return err
	}
	if string(got) != "hello" {
		return fmt.Errorf("received %q, want hello", got)
	}
	return nil
}

// A failed start leaves no files behind, and its error names the cause.
func TestFailedWANStartLeavesNothing(t *testing.T) {
	testbed.Require(t)
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	for want, places := range map[string][]testbed.Place{
		`"East"`:      {{Name: "East"}},
		"home":        {{Name: "home"}},
		"HeadOutside": {{Name: "east", Inner: 1, HeadOutside: true}},
		"65":          {{Name: "east", Inner: 65}},
	} {
		w, err := testbed.StartWAN(t.Context(), places)
		if err == nil {
			w.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", places, err, want)
		}
	}
	failed := 0
	for d := time.Duration(0); d < 200*time.Millisecond; d += 40 * time.Millisecond {
		ctx, cancel := context.WithTimeout(t.Context(), d)
		w, err := testbed.StartWAN(ctx, []testbed.Place{{Name: "east", Inner: 1}})
		cancel()
		if err != nil {
			failed++
		} else if err := w.Close(); err != nil {
			t.Errorf("close after a start within %v: %v", d, err)
		}
	}
	if left, err := os.ReadDir(tmp); err != nil || len(left) != 0 || failed == 0 {
		t.Errorf("%d failed starts left the files %v, %v", failed, left, err)
	}
}
