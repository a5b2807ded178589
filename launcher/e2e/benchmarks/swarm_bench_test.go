package benchmarks_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The network of twentyHosts has five sites of four hosts, 20 ms from each other and from the launcher.
const (
	swarmSize     = 32e6
	tableFileSize = 20e6 // replaces swarmSize in the table, which must not take long
	swarmWAN      = 10e6 // bits per second in each direction, of each site's link and the launcher's
	swarmLAN      = "40mbit"
)

// openPorts is a site without a firewall. BitTorrent needs that, and the other tools do not.
var openPorts = testbed.Place{Outbound: testbed.Routed, Inbound: testbed.Anything}

// fileToHosts is the table's row for the transfer of [twentyHosts]. Each tool gets a new network.
func (t *tableRun) fileToHosts(b *testing.B) []timing {
	in := func(place testbed.Place, send func(*fanOut) time.Duration) func() time.Duration {
		return func() time.Duration {
			f := newFanOut(b, place, tableFileSize)
			defer f.wan.Close()
			return send(f)
		}
	}
	list := []contender{{zorilla, in(testbed.Place{}, (*fanOut).zorilla)}}
	if t.debian(b, "aria2", "aria2", "mktorrent") {
		list = append(list, contender{"BitTorrent (aria2)", in(openPorts, (*fanOut).aria2)})
	}
	if t.debian(b, "rsync", "rsync") {
		list = append(list, contender{"rsync", in(testbed.Place{}, (*fanOut).rsync)})
	}
	return compete(b, 1, list)
}

// twentyHosts sends one file from the launcher to twenty hosts. The lower bound is the time of one copy at
// the rate that iperf3 reaches on such a link. The number of copies is the bytes that the router has
// forwarded, including headers and acknowledgements, divided by the bytes that the link carries in that
// time.
func twentyHosts(b *testing.B) {
	testbed.Require(b, "rsync", "aria2", "mktorrent")
	for _, c := range []struct {
		name  string
		place testbed.Place
		send  func(*fanOut) time.Duration
	}{
		{"zorilla", testbed.Place{}, (*fanOut).zorilla},
		{"aria2-with-open-ports", openPorts, (*fanOut).aria2},
		{"rsync-by-the-heads", testbed.Place{}, (*fanOut).rsync},
		{"scp-in-a-loop", testbed.Place{}, (*fanOut).scp},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				f := newFanOut(b, c.place, swarmSize)
				bound, once := f.baseline()
				took := c.send(f)
				into, fromLauncher := f.carried()
				b.ReportMetric(took.Seconds(), "s")
				b.ReportMetric(took.Seconds()/bound, "x-bound")
				b.ReportMetric(into/once, "copies-into-a-site")
				b.ReportMetric(fromLauncher/once, "copies-from-home")
				b.ReportMetric(0, "ns/op")
			}
		})
	}
}

type fanOut struct {
	*e2e.Bench
	b      *testing.B
	wan    *testbed.WAN
	sites  []*testbed.Site // the sites that receive the file
	all    []*testbed.Site // also includes the launcher's site, and a site that is used only for iperf3
	hosts  []*testbed.Host
	file   string
	sum    string // the output of cksum for the file
	before map[[2]*testbed.Site]int64
}

func newFanOut(b *testing.B, like testbed.Place, size int) *fanOut {
	places := []testbed.Place{{Name: "meter", Inbound: testbed.Anything}}
	for _, name := range []string{"alder", "birch", "cedar", "elm", "fir"} {
		like.Name = name
		like.Inner = 4
		places = append(places, like)
	}
	w := testbed.WideArea(b, places...)
	if err := w.RealTime(); err != nil {
		b.Logf("the links will be slower while the hosts are busy: %v", err)
	}
	f := &fanOut{Bench: e2e.NewBenchIn(b, w.Net), b: b, wan: w, sites: w.Sites[1:], all: append([]*testbed.Site{w.Local}, w.Sites...)}
	f.file = f.File("data", int64(scaled(size)))
	f.sum = strings.TrimSpace(output(b, exec.Command("sh", "-c", `cksum <"$0"`, f.file)))
	for i, s := range f.all {
		for _, other := range f.all[:i] {
			w.SetRTT(s, other, 20*time.Millisecond)
		}
	}
	for _, s := range f.sites {
		f.hosts = append(f.hosts, s.Inner...)
	}
	for _, h := range f.hosts {
		limitInterface(b, h, "burst 64k rate "+swarmLAN)
	}
	return f
}

// limitInterface limits the sending rate of a host with one network interface, with options of tc-tbf(8).
func limitInterface(b *testing.B, h *testbed.Host, options string) {
	e2e.OnHostAs(b, h, "root", `tc qdisc replace dev "$(ip -o -4 address show scope global | awk '{print $2}')" root tbf latency 50ms `+options)
}

// begin limits the rates of the links, and starts to count their traffic.
func (f *fanOut) begin() time.Time {
	f.before = make(map[[2]*testbed.Site]int64)
	for _, s := range f.all {
		s.SetLines(testbed.Line{Rate: swarmWAN}, testbed.Line{Rate: swarmWAN})
		for _, to := range f.sites {
			if s != to {
				f.before[[2]*testbed.Site{s, to}] = f.wan.Traffic(s, to).Bytes
			}
		}
	}
	return time.Now()
}

// carried returns two byte counts since begin: the largest into any site, and the total from the launcher.
func (f *fanOut) carried() (into, fromLauncher float64) {
	got := make(map[*testbed.Site]float64)
	for ends, before := range f.before {
		n := float64(f.wan.Traffic(ends[0], ends[1]).Bytes - before)
		got[ends[1]] += n
		if into = max(into, got[ends[1]]); ends[0] == f.wan.Local {
			fromLauncher += n
		}
	}
	return into, fromLauncher
}

// baseline returns the seconds that one copy takes over plain TCP, and the bytes that a link carries in
// that time.
func (f *fanOut) baseline() (seconds, bytes float64) {
	meter := f.wan.Sites[0]
	meter.SetLines(testbed.Line{}, testbed.Line{Rate: swarmWAN})
	seconds = 8 * float64(scaled(swarmSize)) / iperfRate(f.b, f.sites[0].Head, meter.Head, "-P", "4", "-O", "1", "-t", "4")
	return seconds, seconds * swarmWAN / 8
}

// zorilla measures the time from the first grant, when all pilots are up, until the last worker runs. Like
// the other tools, it makes one copy on each host. Twenty more writable copies for the workers would take
// half a second on the two cores that all hosts share.
func (f *fanOut) zorilla() time.Duration {
	var sites strings.Builder
	byName := make(map[string]*testbed.Site)
	for _, s := range f.sites {
		sites.WriteString(f.Cluster(s, ""))
		byName[s.Name] = s
	}
	var first, last time.Time
	r, _ := f.Run(workload.Job{App: f.Script(f.checkScript("data")), Workers: len(f.hosts), JobOptions: workload.JobOptions{Network: wire.NetworkHost}, Inputs: []workload.Input{{Src: f.file, Dst: "data", ReadOnly: true}}}, sites.String(), func(o *runner.Config) {
		e2e.AddListener(o, func(e record.Event) {
			favourHub(f.b, byName, e)
			if w, ok := e.Data.(record.WorkerChanged); ok && first.IsZero() {
				first = f.begin()
			} else if ok && w.State == record.WorkerRunning {
				last = e.Time
			}
		})
	})
	e2e.WantOK(f.b, r)
	into := make(map[string]float64)
	most := 0.0
	for _, l := range r.Report.Files.Links {
		if l.From != l.To {
			into[l.To] += l.Copies
			most = max(most, into[l.To])
		}
	}
	f.b.ReportMetric(most, "payloads-into-a-site")
	return last.Sub(first)
}

// checkScript returns a shell command that fails unless path is a copy of the file.
func (f *fanOut) checkScript(path string) string {
	return fmt.Sprintf(`test "$(cksum <%s)" = %q`, path, f.sum)
}

// end returns the time since began, and then checks the copy on each host.
func (f *fanOut) end(began time.Time) time.Duration {
	took := time.Since(began)
	for _, h := range f.hosts {
		e2e.OnHost(f.b, h, f.checkScript("/tmp/data"))
	}
	return took
}

func (f *fanOut) runOnLauncher(ctx context.Context, argv ...string) error {
	if out, err := f.wan.Command(ctx, argv...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", argv[0], err, out)
	}
	return nil
}

func (f *fanOut) copyTo(h *testbed.Host, from, to string) {
	data, err := os.ReadFile(from)
	must(f.b, err)
	must(f.b, h.WriteFile(to, data, 0o600))
}

func (f *fanOut) scp() time.Duration {
	began := f.begin()
	for _, h := range f.hosts {
		must(f.b, f.runOnLauncher(f.b.Context(), "scp", "-o", "ConnectTimeout=300", "-o", "HostKeyAlias="+h.Name, "-F", f.wan.SSHConfig, f.file, h.Name+":/tmp/data"))
	}
	return f.end(began)
}

// rsync copies the file to one head node after the other. Meanwhile each head node copies it to its inner
// hosts.
func (f *fanOut) rsync() time.Duration {
	for _, s := range f.sites {
		f.copyTo(s.Head, f.wan.Key, "/tmp/key")
	}
	began := f.begin()
	g, ctx := errgroup.WithContext(f.b.Context())
	for _, s := range f.sites {
		must(f.b, f.runOnLauncher(f.b.Context(), "rsync", "-W", "-e", "ssh -F "+f.wan.SSHConfig, f.file, s.Head.Name+":/tmp/data"))
		for _, h := range s.Inner {
			g.Go(func() error {
				_, err := s.Head.Exec(ctx, "rsync", "-W", "-e", "ssh -i /tmp/key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null", "/tmp/data", h.User+"@"+h.Addr+":/tmp/data")
				return err
			})
		}
	}
	must(f.b, g.Wait())
	return f.end(began)
}

// aria2 uses BitTorrent, with the same piece size as Zorilla and a tracker that lists all hosts from the
// start.
func (f *fanOut) aria2() time.Duration {
	const port = 6881
	var peers []byte
	for _, h := range f.hosts {
		peers = binary.BigEndian.AppendUint16(append(peers, net.ParseIP(h.Addr).To4()...), port)
	}
	head := f.wan.Sites[0].Head
	var l net.Listener
	must(f.b, head.InNetwork(func() (err error) { l, err = net.Listen("tcp4", head.Addr+":0"); return err }))
	events := map[string]chan struct{}{"started": make(chan struct{}, 100), "completed": make(chan struct{}, 100)}
	tracker := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "d8:intervali5e5:peers%d:%se", len(peers), peers)
		select {
		case events[r.FormValue("event")] <- struct{}{}:
		default:
		}
	})}
	go tracker.Serve(l)
	defer tracker.Close()

	ctx, cancel := context.WithTimeout(f.b.Context(), 10*time.Minute)
	g, ctx := errgroup.WithContext(ctx)
	defer g.Wait()
	defer cancel()
	await := func(event string) {
		for range f.hosts {
			select {
			case <-events[event]:
			case <-ctx.Done():
				f.b.Fatal(context.Cause(ctx))
			}
		}
	}
	torrent := f.file + ".torrent"
	must(f.b, f.runOnLauncher(ctx, "mktorrent", "-l", "18", "-a", "http://"+l.Addr().String()+"/announce", "-o", torrent, f.file))
	aria2 := []string{"aria2c", "-q", "--enable-dht=false", "--seed-ratio=0", "--file-allocation=none", "--bt-request-peer-speed-limit=10M", fmt.Sprint("--listen-port=", port)}
	for _, h := range f.hosts {
		f.copyTo(h, torrent, "/tmp/torrent")
		g.Go(func() error { _, err := h.Exec(ctx, append(aria2, "-d", "/tmp", "-T", "/tmp/torrent")...); return err })
	}
	await("started")
	began := f.begin()
	g.Go(func() error {
		return f.runOnLauncher(ctx, append(aria2, "--bt-seed-unverified", "-d", f.Dir, "-T", torrent)...)
	})
	await("completed")
	return f.end(began)
}
