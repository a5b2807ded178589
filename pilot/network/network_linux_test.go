package network

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	jobs "github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

func TestSockets(t *testing.T) {
	eachDriver(t, func(t *testing.T, w *world) {
		host := must(net.Listen("tcp4", ":0"))
		defer host.Close()
		go func() {
			for c, err := host.Accept(); err == nil; c, err = host.Accept() {
				from := c.RemoteAddr().(*net.TCPAddr)
				to := c.LocalAddr().(*net.TCPAddr)
				if to.IP.IsLoopback() || !from.IP.IsLoopback() {
					io.WriteString(c, "host") // a connection from a loopback address could not have reached another host
				}
				c.Close()
			}
		}()
		argv := []string{"python3", "testdata/sockets.py", fmt.Sprint(host.Addr().(*net.TCPAddr).Port)}
		for _, a := range must(net.InterfaceAddrs()) {
			if ip := a.(*net.IPNet).IP; ip.To4() != nil && !ip.IsLoopback() {
				argv = append(argv[:3], ip.String())
			}
		}
		a := w.pilot()
		b := w.pilot()
		for rank, p := range []*member{a, a, b} {
			worker := w.worker(p, uint32(rank))
			open := func(context.Context) (net.Conn, error) { return net.Dial("tcp", host.Addr().String()) }
			closed := func(context.Context) (net.Conn, error) { return nil, errRefused }
			must(0, errors.Join(worker.Serve("zorilla", 80, open), worker.Serve("localhost", 5432, open), worker.Serve("localhost", 5433, closed)))
			t.Log("worker", rank)
			w.start(worker, argv...).want("ok")
			if rank == 0 {
				must(worker.Dial(t.Context(), 4711)).Close()
			}
		}
	})
}

// Workers that start together on one host all bind the same IPv6 port before any of them listens.
func TestWorkersBindSamePortConcurrently(t *testing.T) {
	eachDriver(t, func(t *testing.T, w *world) {
		var servers []process
		for rank := range uint32(2) {
			p := w.python(w.worker(w.pilot(), rank), `
v6 = has_dualstack_ipv6()
s = socket(AF_INET6 if v6 else AF_INET); s.setsockopt(SOL_SOCKET, SO_REUSEADDR, 1)
if v6: s.setsockopt(IPPROTO_IPV6, IPV6_V6ONLY, 1)
s.bind(("", 4714)); print("bound")
input(); s.listen(); print("listens", s.getsockname()[1]); input()`)
			p.want("bound")
			servers = append(servers, p)
		}
		for _, p := range servers {
			p.proceed()
			p.want("listens 4714")
		}
	})
}

// A proxy such as QEMU starts to listen only when a connection arrives. That also holds for a connection from a worker
// of the same pilot, which the kernel would otherwise refuse at once.
func TestListenerStartsOnDemand(t *testing.T) {
	eachDriver(t, func(t *testing.T, w *world) {
		a := w.pilot()
		proxy := w.worker(a, 0)
		server := w.python(proxy, `
while True:
    input(); l = create_server(("", 4715)); print("listens")
    c, _ = l.accept(); l.close(); c.send(b"hello"); c.close()`)
		if (router{proxy}).ListensOnDemand() {
			t.Error("connections to an ordinary worker on the same host pass through the router")
		}
		proxy.BeforeAccept(func(_ context.Context, port uint16) {
			if port == 4715 {
				server.proceed()
				server.line()
			}
		})

		for i, pilot := range []*member{a, w.pilot()} {
			client := w.python(w.worker(pilot, uint32(i+1)), `
print(create_connection(("198.18.0.1", 4715)).recv(9).decode())
try: create_connection(("198.18.0.1", 4716))
except ConnectionRefusedError: print("refused")`)
			client.want("hello")
			client.want("refused")
		}
	})
}

const echoServer = `
l = create_server(("", 7)); print("listens")
c, _ = l.accept()
while data := c.recv(99): c.send(data)`

// A connection survives the loss of its overlay link. It is reset when the remote worker is lost.
func TestConnectionSurvivesBrokenLink(t *testing.T) {
	eachDriver(t, func(t *testing.T, w *world) {
		w.python(w.worker(w.pilot(), 0), echoServer).want("listens")
		b := w.pilot()
		client := w.python(w.worker(b, 1), `
c = create_connection(("worker-0", 7)); print("connected")
input(); c.send(b"echo"); print("sent"); print(c.recv(9).decode())
try: c.recv(9)
except ConnectionResetError: print("reset")`)
		client.want("connected")
		b.ep.HangUp(w.primary.ep.ID())
		client.proceed()
		client.want("sent")
		w.link(b, w.primary)
		client.want("echo")
		w.notify(0, core.WorkerChanged{Change: jobs.Lost})
		client.want("reset")
	})
}

// If a client closes its socket during a connect, the server sees an empty connection and not a reset.
func TestAbandonedConnect(t *testing.T) {
	eachDriver(t, func(t *testing.T, w *world) {
		near := w.pilot()
		far := w.pilot()
		server := w.python(w.worker(near, 0), `
l = create_server(("", 7)); print("listens")
while True: print(l.accept()[0].recv(9))`)
		server.want("listens")

		for _, client := range []*Worker{w.worker(near, 1), w.worker(far, 2)} {
			closed := func() (net.Conn, error) { return nil, syscall.ECONNREFUSED }
			must(0, client.connect(4715, netip.AddrPortFrom(roster.Addr(0), 7), closed))
			server.want("b''")
		}
	})
}

func TestDialPilot(t *testing.T) {
	t.Parallel()
	w := newWorld(t, drivers()[0])
	a := w.pilot()
	b := w.pilot()
	server := w.worker(a, 0)
	client := w.worker(b, 1)
	if _, err := client.DialPilot(t.Context(), 0); !errors.Is(err, errRefused) {
		t.Errorf("DialPilot without a handler: got %v, want errRefused", err)
	}
	server.ServePilots(func(c net.Conn, from transport.Peer) {
		defer c.Close()
		c.Read(make([]byte, 1))
		c.Write(from.ID[:])
	})
	c := must(client.DialPilot(t.Context(), 0))
	b.ep.HangUp(w.primary.ep.ID())
	must(c.Write([]byte{1}))
	w.link(b, w.primary)
	if got, want := must(io.ReadAll(c)), b.ep.ID(); !slices.Equal(got, want[:]) {
		t.Errorf("reply after a broken link: got %x, want %x", got, want[:])
	}
}

func TestOnlyWithGrant(t *testing.T) {
	t.Parallel()
	w := newWorld(t, drivers()[0])
	a := w.pilot()
	granted := w.pilot()
	ungranted := w.pilot()
	w.python(w.worker(a, 0), echoServer).want("listens")
	w.worker(granted, 1)
	first := wire.Attempt{Rank: 0, Attempt: 1}
	second := wire.Attempt{Rank: 1, Attempt: 1}
	for _, c := range []struct {
		name string
		who  *member
		r    request
		want bool
	}{
		{"worker of the requesting pilot", granted, request{Job: testJob, Kind: kindConnect, From: second}, true},
		{"connection from a pilot without a grant", ungranted, request{Job: testJob, Kind: kindConnect, From: second}, false},
		{"datagrams from a pilot without a grant", ungranted, request{Job: testJob, Kind: kindDatagrams, From: second}, false},
		{"resuming another pilot's connection", ungranted, request{Job: testJob, Kind: kindResume, From: second}, false},
		{"unassigned rank", ungranted, request{Job: testJob, Kind: kindConnect, From: wire.Attempt{Rank: 1 << 31}}, false},
		{"worker of another pilot", granted, request{Job: testJob, Kind: kindConnect, From: first}, false},
		{"different job", granted, request{Job: wire.JobID{2}, Kind: kindConnect, From: second}, false},
	} {
		s := must(c.who.ep.OpenStream(t.Context(), a.ep.ID(), wire.StreamNetwork))
		defer s.Reset()
		c.r.To = first
		c.r.ToPort = 7
		got, err := transport.Exchange[bool](t.Context(), s, wire.StreamNetwork, &c.r)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		} else if *got != c.want {
			t.Errorf("%s: accepted = %v, want %v", c.name, *got, c.want)
		}
	}
	for caller, want := range map[*member]bool{granted: true, ungranted: false} {
		s := must(caller.ep.OpenStream(t.Context(), w.primary.ep.ID(), wire.StreamRoster))
		defer s.Reset()
		must(0, wire.WriteValue(s, map[int]any{1: testJob, 2: "10.0.0.1"}))
		if _, err := s.Read(make([]byte, 1)); (err == nil) != want {
			t.Errorf("reading the roster with grant = %v: got error %v", want, err)
		}
	}
}

// A worker that does not read blocks the sender. All data still arrives after the sender has exited.
func TestSlowReaderBlocksSender(t *testing.T) {
	eachDriver(t, func(t *testing.T, w *world) {
		a := w.pilot()
		b := w.pilot()
		slow := w.python(w.worker(a, 0), `
l = create_server(("", 9)); print("listens")
c, _ = l.accept(); input(); print(len(c.makefile("rb").read()))`)
		slow.want("listens")
		sent := w.python(w.worker(b, 1), `
c = create_connection(("worker-0", 9)); c.settimeout(.2); n = 0
try:
    while n < 1 << 28: n += c.send(bytes(1 << 20))
except timeout: pass
print(n)`).line()
		if held := a.buffers.Held() + b.buffers.Held(); held > 32<<20 {
			t.Errorf("the pilots buffer %d of the %s bytes sent, want at most 32 MiB", held, sent)
		}
		slow.proceed()
		slow.want(sent)
	})
}

// Simultaneous connections succeed up to the limit, and further ones are refused. They are released when
// their worker exits. The limit is low here because both pilots share this process's file descriptors;
// package launcher/e2e/distributed tests 10,000 connections.
func TestManyConnections(t *testing.T) {
	eachDriver(t, func(t *testing.T, w *world) {
		a := w.pilot()
		b := w.pilot()
		b.connections = make(chan struct{}, 100)
		w.start(w.worker(a, 0), "python3", "testdata/many.py", "0").want("listens")
		w.start(w.worker(b, 1), "python3", "testdata/many.py", "120").want("100 answered, 20 refused")
		for _, p := range []*member{a, b} {
			for range cap(p.connections) {
				select {
				case p.connections <- struct{}{}:
				case <-time.After(time.Minute):
					t.Fatal("connections were not released after their worker exited")
				}
			}
		}
	})
}

func TestEnviron(t *testing.T) {
	t.Parallel()
	w := newWorld(t, drivers()[0])
	got := w.worker(w.pilot(), 2).Environ([]string{"UCX_TLS=mine", "HOSTNAME=node7"})
	if want := []string{"UCX_TLS=mine", "HOSTNAME=worker-2", "NCCL_IB_DISABLE=1", "FI_PROVIDER=tcp"}; !slices.Equal(got[:4], want) {
		t.Errorf("got %q, want %q first", got, want)
	}
}

func FuzzQuestion(f *testing.F) {
	f.Add([]byte("id\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x011\x010\x0218\x03198\x07in-addr\x04arpa\x00\x00\x0c\x00\x01"))
	f.Add([]byte("id\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x08worker-1\x03lab\x00\x00\x01\x00\x01"))
	f.Fuzz(func(t *testing.T, m []byte) {
		if q, ok := parseQuestion(m); ok {
			if reply := (&job{size: 2, search: []string{"lab"}}).lookup(q); reply != nil && !strings.HasPrefix(string(reply), string(m[:2])) {
				t.Errorf("query %q got the reply %q, which has another ID", m, reply)
			}
		}
	})
}
