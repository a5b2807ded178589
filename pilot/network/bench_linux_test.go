package network

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// pump is the worker program of the benchmarks. "pump ADDRESS" receives data. "pump ADDRESS BYTES" sends
// data and prints the elapsed seconds.
func pump(args []string) {
	if len(args) == 2 {
		fmt.Println(send(must(net.Dial("tcp", args[0])), must(strconv.Atoi(args[1]))))
		return
	}
	l := must(net.Listen("tcp4", args[0]))
	fmt.Println(l.Addr())
	for {
		sink(must(l.Accept()))
	}
}

// send writes the given number of bytes, and returns the seconds until the peer has received them.
func send(c net.Conn, bytes int) float64 {
	defer c.Close()
	began := time.Now()
	buf := make([]byte, 256<<10)
	for range bytes / len(buf) {
		must(c.Write(buf))
	}
	c.(interface{ CloseWrite() error }).CloseWrite()
	c.Read(buf)
	return time.Since(began).Seconds()
}

func (w *world) receiver(in *Worker, address string) string {
	return w.start(in, os.Args[0], "pump", address).line()
}

func (w *world) sender(in *Worker, address string, bytes int) float64 {
	return must(strconv.ParseFloat(w.start(in, os.Args[0], "pump", address, strconv.Itoa(bytes)).line(), 64))
}

func median(n int, f func() float64) float64 {
	list := make([]float64, n)
	for i := range list {
		list[i] = f()
	}
	slices.Sort(list)
	return list[n/2]
}

// relays starts two plain relays with TLS between them, and returns the address of the first. They are the
// baseline: two pilots cannot do less work than that.
func (w *world) relays(to string) string {
	config := must(w.authority.Identity(wire.RolePilot, "site")).TLSConfig("plain")
	relay := func(l net.Listener, dial func() net.Conn) string {
		w.t.Cleanup(func() { l.Close() })
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				proxyConns(w.t.Context(), c, dial())
			}
		}()
		return l.Addr().String()
	}
	second := relay(must(tls.Listen("tcp", "127.0.0.1:0", config)), func() net.Conn { return must(net.Dial("tcp", to)) })
	return relay(must(net.Listen("tcp", "127.0.0.1:0")), func() net.Conn { return must(tls.Dial("tcp", second, config)) })
}

func BenchmarkNear(b *testing.B) {
	for _, driver := range drivers() {
		b.Run(driver.name, func(b *testing.B) {
			w := newWorld(b, driver)
			p := w.pilot()
			q := w.pilot()
			w.link(q, p)
			server := w.receiver(w.worker(p, 0), "worker-0:9")
			host := w.receiver(nil, "127.0.0.1:0")
			seconds := func(in *Worker, to string) float64 {
				return median(3, func() float64 { return w.sender(in, to, 512<<20) })
			}
			loopback := seconds(nil, host)
			ours := seconds(w.worker(q, 1), server)
			b.ReportMetric(loopback/ours, "x-loopback")
			b.ReportMetric(seconds(nil, w.relays(host))/ours, "x-TLS-relays")
			b.ReportMetric(loopback/seconds(w.worker(p, 2), server), "x-loopback-on-one-host")
		})
	}
}

// BenchmarkStart measures how much the network delays the start of a worker. The test binary plays the
// role of the pilot binary, which is built with CGO_ENABLED=0.
func BenchmarkStart(b *testing.B) {
	for _, driver := range drivers() {
		b.Run(driver.name, func(b *testing.B) {
			w := newWorld(b, driver)
			p := w.pilot()
			self := w.worker(p, 0).self
			start := func(join bool) float64 {
				began := time.Now()
				var in *Worker
				if join {
					in = must(p.Join(p.rosters.Job(testJob), self, Options{}))
					b.Cleanup(in.Close)
				}
				argv := in.Entry().Command([]string{"true"})
				must(0, exec.Command(argv[0], argv[1:]...).Run())
				return time.Since(began).Seconds() * 1000
			}
			b.ReportMetric(median(31, func() float64 { return start(true) - start(false) }), "ms-more-to-start")
		})
	}
}

// BenchmarkFar compares a worker's connection with a plain overlay stream, on a link with a round-trip
// time of 100 ms and 200 Mbit/s.
func BenchmarkFar(b *testing.B) {
	wan := testbed.WideArea(b, testbed.Place{Name: "far", Inbound: testbed.Anything})
	far := wan.Sites[0]
	line := testbed.Line{Delay: 50 * time.Millisecond, Rate: 200e6}
	wan.SetPath(wan.Local, far, line)
	wan.SetPath(far, wan.Local, line)
	w := newWorld(b, drivers()[0])
	p := w.pilot()
	q := w.pilot()
	must(0, far.Head.InNetwork(func() error {
		go p.ep.Serve(b.Context(), must(net.Listen("tcp", ":4711")), transport.TCP)
		return nil
	}))
	dial := func(ctx context.Context) (io.ReadWriteCloser, error) { return wan.Dial(ctx, "tcp", "far:4711") }
	must(q.ep.Connect(b.Context(), must(dial(b.Context())), transport.TCP, transport.Options{More: dial}))
	const bytes = 160 << 20
	ours := w.sender(w.worker(q, 1), w.receiver(w.worker(p, 0), "198.18.0.1:9"), bytes)
	b.ReportMetric(send(must(q.ep.OpenStream(b.Context(), p.ep.ID(), wire.StreamFetch)), bytes)/ours, "x-stream")
	b.ReportMetric(bytes*8/ours/1e6, "Mbit/s")
}
