package benchmarks_test

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm/swarmsim"
)

// BenchmarkFiles measures file transfers, each next to its baseline.
func BenchmarkFiles(b *testing.B) {
	testbed.Require(b, "rsync")
	p := buildPrograms(b)
	b.Setenv("ZORILLA_PILOT", p.pilot)
	b.Run("idle-store", idleStore)
	b.Run("one-pair", onePair)
	b.Run("one-gigabyte", p.oneGigabyte)
	b.Run("100000-small-files", func(b *testing.B) {
		farm := testbed.SSH(b)
		p.smallFiles(b, e2e.NewBench(b, farm), farm.Bastion, 100_000, 3)
	})
	b.Run("twenty-hosts", twentyHosts)
	b.Run("simulated", swarmSimulated)
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// swarmSimulated simulates the distribution of files. The targets are 1.2 times the lower bound on the
// time, and 1.05 copies into each site.
func swarmSimulated(b *testing.B) {
	for _, c := range []swarmsim.Config{{Nodes: 1000, Sites: 5, WAN: 0.25}, {Nodes: 1000, Sites: 5, WAN: 1}, {Nodes: 1000, Sites: 50, WAN: 1}, {Nodes: 10_000, Sites: 50, WAN: 0.25}} {
		c.Size = 512e6
		c.Seed = 1
		b.Run(fmt.Sprintf("%d-nodes-%d-sites-wan-%v", c.Nodes, c.Sites, c.WAN), func(b *testing.B) {
			for b.Loop() {
				r, err := swarmsim.Run(c)
				must(b, err)
				b.ReportMetric(r.Time/r.Bound, "x-bound")
				b.ReportMetric(r.Copies, "copies-into-a-site")
			}
		})
	}
}

// idleStore measures the memory of a store after a job with 100,000 blobs has ended. The target is at most
// 4 MiB.
func idleStore(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for b.Loop() {
		before := heap()
		s, err := staging.OpenStore(filepath.Join(b.TempDir(), "store"), 0)
		must(b, err)
		for i := 0; i < 100_000 && err == nil; i++ {
			data := []byte(strconv.Itoa(i))
			err = s.Put(wire.JobID{1}, staging.ChunkOf(data).Digest, data)
		}
		b.ReportMetric(heap()-before, "MiB-with-the-job")
		must(b, errors.Join(err, s.Drop(wire.JobID{1})))
		b.ReportMetric(max(heap()-before, 0), "MiB")
		must(b, s.Close())
	}
}

// onePair fetches a file from one host into the store of another. The baseline is a file-to-file copy over
// plain TLS, which verifies nothing, and the target is 0.9 times its rate. Without a limit on the network
// interface, the processors that both ends share are the bottleneck.
func onePair(b *testing.B) {
	const size = 200e6
	farm := testbed.SSH(b)
	from := farm.Inner1
	to := farm.Inner2
	file := e2e.NewBench(b, farm).File("data", size)
	set, err := staging.Build(b.Context(), []staging.Input{{Src: file}}, staging.BuildOptions{})
	must(b, err)
	client, server := linked(b, to, from, func(ctx context.Context, s *transport.Stream) {
		staging.Serve(ctx, s, func(wire.JobID) (staging.Source, error) { return set, nil })
	})
	fetch := func() time.Duration {
		store, err := staging.OpenStore(filepath.Join(b.TempDir(), "store"), 0)
		must(b, err)
		defer store.Close()
		began := time.Now()
		must(b, store.Fetch(b.Context(), staging.Request{Job: wire.JobID{1}, Set: set.Name(), Holders: []wire.NodeID{server.ID()},
			Open: func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
				return client.OpenStream(ctx, id, wire.StreamFetch)
			}}))
		return time.Since(began)
	}
	for b.Loop() {
		for _, rate := range []string{"unlimited", "10gbit", "2500mbit"} {
			if rate != "unlimited" {
				limitInterface(b, from, "burst 4m rate "+rate)
			}
			var ours, plain []time.Duration
			for range 3 {
				ours = append(ours, fetch())
				plain = append(plain, copyOverTLS(b, from, to, file))
			}
			b.ReportMetric(size/1e6/median(ours).Seconds(), "MB/s-"+rate)
			b.ReportMetric(median(plain).Seconds()/median(ours).Seconds(), "x-TLS-"+rate)
		}
	}
}

func copyOverTLS(b *testing.B, from, to *testbed.Host, file string) time.Duration {
	public, key, err := ed25519.GenerateKey(nil)
	must(b, err)
	der, err := x509.CreateCertificate(rand.Reader, new(x509.Certificate), new(x509.Certificate), public, key)
	must(b, err)
	in, err := os.Open(file)
	must(b, err)
	defer in.Close()
	out, err := os.Create(file + ".copy")
	must(b, err)
	defer os.Remove(out.Name())
	defer out.Close()
	var l net.Listener
	must(b, from.InNetwork(func() (err error) { l, err = net.Listen("tcp4", from.Addr+":0"); return err }))
	defer l.Close()
	var here net.Conn
	must(b, to.InNetwork(func() (err error) { here, err = net.Dial("tcp4", l.Addr().String()); return err }))
	there, err := l.Accept()
	must(b, err)

	var g errgroup.Group
	pump := func(c net.Conn, w io.Writer, r io.Reader) {
		g.Go(func() error {
			defer c.Close()
			blocks := bufio.NewWriterSize(struct{ io.Writer }{w}, 256<<10)
			_, err := blocks.ReadFrom(r)
			return errors.Join(err, blocks.Flush())
		})
	}
	began := time.Now()
	pump(there, tls.Server(there, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}), in)
	pump(here, out, tls.Client(here, &tls.Config{InsecureSkipVerify: true}))
	must(b, g.Wait())
	return time.Since(began)
}

// oneGigabyte measures what an input adds to a run over ssh: the processor time at both ends including
// sshd, compared with rsync, and the memory of each process. The target for the largest growth in memory
// is 64 MiB.
func (p *programs) oneGigabyte(b *testing.B) {
	farm := testbed.SSH(b)
	farm.Bastion.Scratch(b, "/tmp", 3e9, false)
	h := e2e.NewBench(b, farm)
	file := h.File("data", 1e9)
	sites := p.siteFile(b, h, "scratch = \"/tmp\"\n")
	run := func(input string) (cpu float64, peaks map[string]int64) {
		before, _ := usage()
		cmd := p.run(b, h, "--sites", sites, "--dir", "none", "--input", input, "echo here; sleep 1")
		cmd.Stdout = onWrite(func() { cpu, peaks = usage() })
		cmd.Stderr = os.Stderr
		must(b, cmd.Run())
		return cpu - before, peaks
	}
	for b.Loop() {
		idleCPU, idle := run(h.File("little", 1))
		cpu, peaks := run(file)
		for name, peak := range peaks {
			b.ReportMetric(float64(peak-idle[name])/1024, "MiB-"+name)
		}
		before, _ := usage()
		must(b, farm.Command(b.Context(), "rsync", "-W", "-e", "ssh -c aes128-gcm@openssh.com -F "+farm.SSHConfig, file, "bastion:/tmp/copy").Run())
		e2e.OnHost(b, farm.Bastion, "rm /tmp/copy")
		after, _ := usage()
		b.ReportMetric(cpu-idleCPU, "CPU-s")
		b.ReportMetric(after-before, "CPU-s-rsync")
	}
}

type onWrite func()

func (f onWrite) Write(p []byte) (int, error) { f(); return len(p), nil }

// usage returns the processor seconds of this process and all its descendants, including the testbed's
// hosts. For each of our programs, it also returns the peak memory in KiB of its running processes.
func usage() (seconds float64, peaks map[string]int64) {
	peaks = make(map[string]int64)
	for todo := []string{strconv.Itoa(os.Getpid())}; len(todo) > 0; todo = todo[1:] {
		dir := "/proc/" + todo[0]
		pid, _ := strconv.Atoi(todo[0])
		p, err := procstat.Read(pid)
		if err != nil {
			continue
		}
		seconds += (p.CPU + p.ChildCPU).Seconds()
		if strings.HasPrefix(p.Name, "zorilla") {
			status, _ := os.ReadFile(dir + "/status")
			peaks[p.Name] = max(peaks[p.Name], field(string(status), "VmHWM:"))
		}
		lists, _ := filepath.Glob(dir + "/task/*/children")
		for _, list := range lists {
			children, _ := os.ReadFile(list)
			todo = append(todo, strings.Fields(string(children))...)
		}
	}
	return seconds, peaks
}
