package benchmarks_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// The benchmarks' network path has a round-trip time of 100 ms, a rate of 100 Mbit/s, and a queue of one
// round trip. A download is timed from its start to its end. Iperf3 is measured for ten seconds, after a
// warm-up of three.
const (
	wanRTT     = 100 * time.Millisecond
	wanRate    = 100e6
	wanWarmUp  = 3 * time.Second
	wanMeasure = 10 * time.Second
	wanTurns   = 3
	wanFile    = 100e6 // bytes in a download
)

// BenchmarkWAN measures a download between two distant nodes, and compares it with iperf3 on the same
// path. Iperf3 uses one connection on a path without loss, and 16 on a path that loses 0.1 % of the
// packets.
func BenchmarkWAN(b *testing.B) {
	w := testbed.WideArea(b, testbed.Place{Name: "east", Inbound: testbed.Anything}, testbed.Place{Name: "west", Inbound: testbed.Anything})
	data := make([]byte, wanFile)
	rand.Read(data)
	file := filepath.Join(b.TempDir(), "data")
	must(b, os.WriteFile(file, data, 0o600))
	set, err := staging.Build(b.Context(), []staging.Input{{Src: file}}, staging.BuildOptions{})
	must(b, err)

	for _, c := range []struct {
		name  string
		loss  float64
		iperf []string
	}{
		{"no-loss", 0, nil},
		{"loss-of-0.1-percent", 0.001, []string{"-P", "16"}},
	} {
		b.Run(c.name, func(b *testing.B) {
			line := testbed.Line{Delay: wanRTT / 2, Rate: wanRate, Loss: c.loss}
			w.SetPath(w.Sites[0], w.Sites[1], line)
			w.SetPath(w.Sites[1], w.Sites[0], line)
			for b.Loop() {
				var ours, theirs []float64
				for range wanTurns {
					ours = append(ours, downloadRate(b, w.Sites[0].Head, w.Sites[1].Head, set))
					theirs = append(theirs, iperfRate(b, w.Sites[0].Head, w.Sites[1].Head, c.iperf...))
				}
				b.ReportMetric(mean(ours)/1e6, "Mbit/s")
				b.ReportMetric(mean(theirs)/1e6, "Mbit/s-iperf3")
				b.ReportMetric(mean(ours)/mean(theirs), "x-iperf3")
				b.ReportMetric(0, "ns/op")
			}
		})
	}
}

func mean(list []float64) float64 {
	var sum float64
	for _, x := range list {
		sum += x
	}
	return sum / float64(len(list))
}

func iperfRate(b *testing.B, from, to *testbed.Host, args ...string) float64 {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	rate, err := from.IPerf(ctx, to, append([]string{"-O", fmt.Sprint(wanWarmUp.Seconds()), "-t", fmt.Sprint(wanMeasure.Seconds())}, args...)...)
	if err != nil {
		b.Fatal(err)
	}
	return rate
}

// downloadRate returns the rate in bits per second at which a node on the host to downloads set from a node on
// the host from. The nodes run in this process, but their sockets belong to the hosts.
func downloadRate(b *testing.B, from, to *testbed.Host, set *staging.Built) float64 {
	b.Helper()
	client, server := linked(b, to, from, func(ctx context.Context, s *transport.Stream) {
		staging.Serve(ctx, s, func(wire.JobID) (staging.Source, error) { return set, nil })
	})
	defer client.Close()
	defer server.Close()

	store, err := staging.OpenStore(filepath.Join(b.TempDir(), "store"), 0)
	must(b, err)
	defer store.Close()

	began := time.Now()
	must(b, store.Fetch(b.Context(), staging.Request{
		Job:     wire.JobID{1},
		Set:     set.Name(),
		Holders: []wire.NodeID{server.ID()},
		Open: func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
			return client.OpenStream(ctx, id, wire.StreamFetch)
		},
	}))
	return float64(set.Size()) * 8 / time.Since(began).Seconds()
}

// linked returns two connected nodes, one on each host, that serve fetch streams. The first has dialed the
// second.
func linked(b *testing.B, from, to *testbed.Host, serve transport.Handler) (x, y *transport.Endpoint) {
	b.Helper()
	authority, err := ca.NewAuthority("wanbench", 0)
	if err != nil {
		b.Fatal(err)
	}
	node := func(site string) *transport.Endpoint {
		id, err := authority.Identity(wire.RoleHub, site)
		if err != nil {
			b.Fatal(err)
		}
		e, err := transport.New(transport.Config{Identity: id, Handlers: map[wire.StreamKind]transport.Handler{wire.StreamFetch: serve}})
		if err != nil {
			b.Fatal(err)
		}
		go func() {
			for range e.Events() {
			}
		}()
		b.Cleanup(func() { e.Close() })
		return e
	}
	x = node("east")
	y = node("west")
	var l net.Listener
	if err := to.InNetwork(func() (err error) {
		l, err = net.Listen("tcp4", to.Addr+":0")
		return err
	}); err != nil {
		b.Fatal(err)
	}
	ctx := b.Context()
	go y.Serve(ctx, l, transport.TCP)
	dial := func(ctx context.Context) (conn io.ReadWriteCloser, err error) {
		err = from.InNetwork(func() error {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp4", l.Addr().String())
			return err
		})
		return conn, err
	}
	conn, err := dial(ctx)
	if err != nil {
		b.Fatal(err)
	}
	if _, err := x.Connect(ctx, conn, transport.TCP, transport.Options{More: dial}); err != nil {
		b.Fatal(err)
	}
	return x, y
}
