package benchmarks_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/examples/firstcapture/steal"
	"github.com/zorilla-grid/zorilla/examples/paper"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

var (
	paperStretch = flag.Int("paper.stretch", 0, "factor by which the trace's times are multiplied; 0 selects paperStretches")
	paperPlain   = flag.String("paper.plain", "", "comma-separated sites at which pilots over ssh replace the middleware")
	paperSVG     = flag.String("paper.svg", "../../..", "directory for the SVG figures")
)

// paperStretches holds the time factors of the two experiments. Two cores need about 30 s to start and
// stop 83 nodes, which counts as lost time. The first experiment therefore lasts 16 minutes, and the
// second five.
var paperStretches = map[int]int{1: 5 * paper.DefaultStretch, 2: paper.DefaultStretch}

// paperTimeout is the timeout of each wait for 83 nodes on one machine.
const paperTimeout = 10 * time.Minute

// paperPoll is the interval at which the launcher polls the schedulers.
const paperPoll = 10 * time.Second

// paperSettle is the time from the start of all pilots to the start of the second experiment. Its job
// chooses nearby nodes, and round-trip times measured while the pilots started reflect only the load of
// this machine.
const paperSettle = 40 * time.Second

// BenchmarkPaper repeats the paper's experiments on real hosts and daemons: see examples/paper.
func BenchmarkPaper(b *testing.B) {
	gatekeeper.Require(b, testbed.Spec{System: testbed.Slurm})
	replay := filepath.Join(b.TempDir(), "replay")
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", replay, "github.com/zorilla-grid/zorilla/examples/paper/replay")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	for number := 1; number <= 2; number++ {
		b.Run(fmt.Sprint(number), func(b *testing.B) {
			x, err := paper.New(number, cmp.Or(*paperStretch, paperStretches[number]))
			fatalIf(b, err)
			f := newPaperWorld(b, x).run(replay)
			overlay, nodes, err := f.Draw(*paperSVG)
			fatalIf(b, err)
			fmt.Printf("%vfigures: %s, %s\n", f, filepath.Base(overlay), filepath.Base(nodes))
			reportPaper(b, x, f)
		})
	}

	b.Run("asleep", func(b *testing.B) {
		x, err := paper.New(2, cmp.Or(*paperStretch, paperStretches[2]))
		fatalIf(b, err)
		fatalIf(b, x.SuspendLauncher())
		for i, s := range x.Sites {
			if s.Middleware == "gram" { // such a site has no hub, so its pilots follow no manager
				x.Sites[i].Middleware = "ssh"
			}
		}
		f := newPaperWorld(b, x).runAsleep(replay)
		fmt.Print(f)
		reportPaper(b, x, f)
		if _, _, _, seconds := f.Recovery(); seconds >= (x.WakeAt - x.KillAt).Seconds() {
			b.Error("the nodes were not replaced while the launcher was suspended")
		}
	})
}

func reportPaper(b *testing.B, x *paper.Experiment, f *paper.Figures) {
	b.ReportMetric(100*f.Efficiency, "%-efficiency")
	b.ReportMetric(100*x.Goal, "%-reach")
	b.ReportMetric(0, "ns/op")
	if _, _, again, _ := f.Recovery(); f.Lost+f.Duplicated > 0 || (x.KillAt > 0 && (f.Killed != 11 || again != x.Workers)) {
		b.Error("results were lost or counted twice, or the run did not lose 11 nodes and replace them")
	}
}

func fatalIf(b testing.TB, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// paperWorld is the testbed of the paper's Table III. It has a host for each node, behind a head node at
// each site.
type paperWorld struct {
	*e2e.Bench
	x      *paper.Experiment
	sites  string // text of the sites file
	places map[string]*testbed.Site
}

// middlewareOf returns the middleware with which the testbed emulates a site.
func middlewareOf(s paper.Site) string {
	if s.Middleware == "ec2" || slices.Contains(strings.Split(*paperPlain, ","), s.Name) {
		return "ssh"
	}
	return s.Middleware
}

// publicSite is the site with the public hub, which the pilots that GRAM starts join.
const publicSite = "grid"

func placeOf(s paper.Site) testbed.Place {
	p := testbed.Place{Name: s.Name[:min(len(s.Name), 8)], Inner: s.Nodes}
	switch middlewareOf(s) {
	case "sge":
		p.Cluster = testbed.Spec{System: testbed.SGE, Shared: "/shared", SharedHome: true}
	case "prun":
		p.Cluster = testbed.Spec{System: testbed.Slurm, Shared: "/home", Prun: true}
	case "gram":
		p.Cluster = testbed.Spec{System: testbed.Slurm}
		p.Outbound = testbed.Masquerade
		p.Inbound = testbed.Anything
	}
	if s.Name == publicSite {
		p.Inbound = testbed.Anything
	}
	return p
}

func newPaperWorld(b *testing.B, x *paper.Experiment) *paperWorld {
	remote := x.Sites
	sites := ""
	if last := x.Sites[len(x.Sites)-1]; last.Middleware == "local" {
		remote = x.Sites[:len(x.Sites)-1]
		sites = fmt.Sprintf("[site.%s]\nurl = \"local:\"\nslots = 1\n", last.Name)
	}
	if x.KillAt > 0 { // nodes that lose power are only silent, and Grid Engine does not report their end
		sites = "[defaults]\nnode_timeout = '10s'\n" + sites
	}
	var places []testbed.Place
	for _, s := range remote {
		places = append(places, placeOf(s))
	}
	wan := testbed.WideArea(b, places...)
	w := &paperWorld{Bench: e2e.NewBenchIn(b, wan.Net), x: x, places: make(map[string]*testbed.Site), sites: sites}
	for i, s := range remote {
		at := wan.Sites[i]
		wan.SetRTT(wan.Local, at, s.RTT)
		for j, other := range remote[:i] {
			wan.SetRTT(at, wan.Sites[j], s.RTT+other.RTT)
		}
		w.addSite(s, at)
	}
	return w
}

func (w *paperWorld) addSite(s paper.Site, at *testbed.Site) {
	url := w.URL(at.Head)
	more := fmt.Sprintf("pilots = %d\ncores = 2\n", s.Nodes) // all cores of a compute node
	how := middlewareOf(s)
	switch how {
	case "ssh":
		more = fmt.Sprintf("hosts = [\"%s[1-%d]\"]\n", at.Name, s.Nodes)
	case "gram":
		ca := gatekeeper.NewCA(w.T, "testbed")
		gatekeeper.Start(w.T, at.Head, ca)
		ca.Install(w.T, w.Home, ca.Issue(w.T, gatekeeper.User))
		url = "gram://" + at.Name + "/jobmanager-slurm"
	case "prun":
		url = "prun+" + url
		more = fmt.Sprintf("pilots = %d\n", s.Nodes)
	default:
		url = how + "+" + url
	}
	if how != s.Middleware {
		fmt.Printf("site %s: pilots over ssh replace %s\n", s.Name, s.Middleware)
	}
	if s.Name == publicSite {
		more += fmt.Sprintf("public = \"%s:7420\"\n", at.Head.Addr)
	}
	w.places[s.Name] = at
	w.sites += fmt.Sprintf("[site.%s]\nurl = %q\nslots = 1\n%s", s.Name, url, more)
}

func (w *paperWorld) nodes() (n int) {
	for _, s := range w.x.Sites {
		n += s.Nodes
	}
	return n
}

// up starts a pilot on every node, as the paper did before it submitted the job.
func (w *paperWorld) up(opts runner.Config) *runner.Runner {
	nodes := w.nodes()
	began := time.Now()
	opts.Poll = paperPoll
	opts.Request.Idle = time.Hour
	opts.Events = w.handleEvent
	opts.Request.Size.Workers = nodes
	s, err := runner.Up(w.T.Context(), opts)
	fatalIf(w.T, err)
	w.T.Cleanup(func() { s.Down(true) })
	defer func() {
		if w.T.Failed() {
			w.T.Logf("the sites: %+v", s.Info().Sites)
		}
	}()
	e2e.Eventually(w.T, "all pilots are up", paperTimeout, func() bool {
		info := s.Info()
		if slices.ContainsFunc(info.Sites, func(site record.SiteChanged) bool { return site.State == record.SiteFailed }) {
			w.T.Fatalf("a site has failed: %+v", info.Sites)
		}
		return e2e.PilotsAreUp(s, nodes)
	})
	fmt.Printf("%d of %d pilots are up after %.0f s\n", len(s.Info().Pilots), nodes, time.Since(began).Seconds())
	return s
}

// headNice is the nice value of the processes on head nodes.
const headNice = "-15"

// favourHub raises the priority of a hub that has just joined, and of the login that leads to it. A real
// hub has the processors of its head node, and yields only to the users there. Here all hosts share the
// processors, so it would yield to all nodes of all sites.
func favourHub(t testing.TB, sites map[string]*testbed.Site, e record.Event) {
	const script = `for p in $(pgrep -u "$0"); do echo $1 >/proc/$p/autogroup; done; renice $1 -u "$0"`
	if d, ok := e.Data.(record.PilotChanged); ok && sites[d.Site] != nil && d.Role == wire.RoleHub && d.State == record.PilotUp {
		head := sites[d.Site].Head
		if _, err := head.Exec(t.Context(), "sh", "-c", script, head.User, headNice); err != nil {
			t.Error(err)
		}
	}
}

func (w *paperWorld) handleEvent(e record.Event) {
	favourHub(w.T, w.places, e)
	if d, ok := e.Data.(record.Warned); ok {
		fmt.Printf("%s: %s\n", d.Site, d.Text)
	}
	if d, ok := e.Data.(record.Noted); ok && w.x.WakeAt > 0 { // says which sites continue without the launcher
		fmt.Printf("%s: %s\n", d.Site, d.Text)
	}
}

func (w *paperWorld) run(replay string) *paper.Figures {
	x := w.x
	ctx := w.T.Context()
	s := w.up(w.Options(w.sites))
	if x.KillAt > 0 {
		<-time.After(paperSettle)
	}
	job := workload.Job{App: replay, Args: w.replayArgs(), Workers: x.Workers, Out: w.NewOut()}
	log := newLifeLog(x.Workers)
	ended := make(chan runner.Result, 1)
	go func() { ended <- s.RunJob(ctx, job, runner.Options{Events: log.handleEvent}, runner.Stopper{}) }()
	select {
	case <-log.all:
		fmt.Printf("%d workers have joined\n", x.Workers)
	case r := <-ended:
		w.T.Fatalf("the job ended before all workers joined: %v", r.Err)
	case <-time.After(paperTimeout):
		w.T.Fatal("timed out waiting for all workers to join")
	}
	// Take the picture of the overlay in the middle of the run. At its start and end, this machine is too
	// busy for accurate round-trip times.
	<-time.After(cmp.Or(x.KillAt, x.Work()/400))
	overlay, err := s.Overlay(ctx)
	fatalIf(w.T, err)
	var killed time.Time
	if x.KillAt > 0 {
		killed = w.killNearest()
	}
	r := <-ended
	e2e.WantOK(w.T, r)
	f := w.measure(log, killed, r.Out)
	f.Overlay = w.picture(overlay)
	return f
}

// runAsleep runs the second experiment with a launcher that is suspended during the failure. That launcher
// is a separate process, because this one routes the testbed's packets.
func (w *paperWorld) runAsleep(replay string) *paper.Figures {
	x := w.x
	log := newLifeLog(w.x.Workers)
	launcher := w.StartChild(e2e.Child{
		App:          replay,
		Args:         w.replayArgs(),
		Workers:      x.Workers,
		Sites:        w.sites,
		Poll:         paperPoll,
		Pilots:       w.nodes(),
		Settle:       paperSettle,
		StartTimeout: paperTimeout,
		Events: func(e record.Event) {
			w.handleEvent(e)
			log.handleEvent(e)
		},
	})
	fmt.Printf("%d workers have joined\n", x.Workers)

	<-time.After(x.SleepAt)
	fatalIf(w.T, signalLauncher(launcher, "STOP"))
	<-time.After(x.KillAt - x.SleepAt)
	killed := w.killNearest()
	<-time.After(x.WakeAt - x.KillAt)
	fatalIf(w.T, signalLauncher(launcher, "CONT"))

	if err := launcher.Wait(paperTimeout); err != nil {
		w.T.Fatalf("the launcher: %v\n%s", err, &launcher.Stderr)
	}
	return w.measure(log, killed, launcher.Out)
}

// signalLauncher uses the kill command, because package syscall lacks these signals on Windows.
func signalLauncher(l *e2e.Launcher, signal string) error {
	return exec.Command("sh", "-c", `kill -s "$0" "$1"`, signal, fmt.Sprint(l.Cmd.Process.Pid)).Run()
}

func (w *paperWorld) replayArgs() []string {
	args := []string{fmt.Sprint(w.x.Stretch)}
	for _, site := range w.x.Sites {
		args = append(args, fmt.Sprint(site.Name, "=", site.Cores))
	}
	return args
}

// killNearest powers off the nodes of the nearest cluster, and returns when it began.
func (w *paperWorld) killNearest() time.Time {
	var g errgroup.Group
	for _, h := range w.places[paper.Nearest].Inner {
		g.Go(h.Kill)
	}
	killed := time.Now()
	fatalIf(w.T, g.Wait())
	return killed
}

// measure returns the figures of a run whose results are in the directory out.
func (w *paperWorld) measure(log *lifeLog, killed time.Time, out string) *paper.Figures {
	x := w.x
	f := x.Measure(1, log.lives(killed), w.results(out))
	fmt.Printf("tasks overslept by %.1f %% of their time on this machine, which counts as lost\n", 100*log.overslept.Seconds()/x.Work().Seconds())
	if f.Killed == 0 {
		fmt.Printf("the workers repeated %.1f %% of the search\n", 100*(log.worked.Seconds()/x.Work().Seconds()-1))
	}
	return f
}

// results returns the results that the leader has collected.
func (w *paperWorld) results(out string) (results []steal.Result) {
	files, _ := filepath.Glob(filepath.Join(out, "worker-*", "results.json"))
	if len(files) != 1 {
		w.T.Fatalf("got the result files %q, want one, from the leader", files)
	}
	text, err := os.ReadFile(files[0])
	fatalIf(w.T, err)
	fatalIf(w.T, json.Unmarshal(text, &results))
	return results
}

// lifeLog collects the output and the losses from which the workers' lifetimes are computed, by rank and
// attempt.
type lifeLog struct {
	want    int
	all     chan struct{} // closed when want workers have joined
	printed map[[2]int]string
	lost    map[[2]int]time.Time

	overslept, worked time.Duration // totals of all workers that have reported their end; set by lives
}

func newLifeLog(workers int) *lifeLog {
	return &lifeLog{want: workers, all: make(chan struct{}), printed: make(map[[2]int]string), lost: make(map[[2]int]time.Time)}
}

func (l *lifeLog) handleEvent(e record.Event) {
	switch d := e.Data.(type) {
	case record.WorkerChanged:
		// A launcher that wakes may hear of a replacement first, and then stops the attempt that was lost.
		if d.State == record.WorkerLost || d.State == record.WorkerStopped {
			l.lost[[2]int{d.Rank, d.Attempt}] = e.Time
			fmt.Printf("worker %d at %s is %s: %s\n", d.Rank, d.Site, d.State, d.Reason)
		}
	case record.OutputWritten:
		if d.Stream != record.Stdout {
			fmt.Printf("worker %d: %s", d.Rank, d.Data)
			return
		}
		before := len(l.printed)
		if l.printed[[2]int{d.Rank, d.Attempt}] += string(d.Data); before < l.want && len(l.printed) == l.want {
			close(l.all)
		}
	}
}

// lives returns the workers' lifetimes. A worker that did not report its end lasted until the kill, or
// otherwise until it was lost.
func (l *lifeLog) lives(killed time.Time) map[steal.ID]*paper.Life {
	lives := make(map[steal.ID]*paper.Life)
	for key, text := range l.printed {
		var id steal.ID
		var life paper.Life
		var overslept, worked time.Duration
		switch n, _ := fmt.Sscanf(text, "joined %d %d %s\nended %d %d %d", &life.Joined, &id, &life.Site, &life.Ended, &overslept, &worked); {
		case n < 3: // the worker started after the work was done
			continue
		case n == 6:
			l.overslept = l.overslept + overslept
			l.worked = l.worked + worked
		case life.Site == paper.Nearest && !killed.IsZero() && l.lost[key].After(killed):
			life.Ended = mono.At(time.Duration(killed.UnixNano()))
			life.Killed = true
		default:
			life.Ended = mono.At(time.Duration(l.lost[key].UnixNano()))
		}
		lives[id] = &life
	}
	return lives
}

// picture converts the launcher's view of the overlay for drawing.
func (w *paperWorld) picture(o record.Overlay) *sim.Overlay {
	p := new(sim.Overlay)
	index := make(map[string]int)
	for i, n := range o.Nodes {
		node := sim.OverlayNode{Name: n.Site, Role: n.Role, Site: 1 + slices.IndexFunc(w.x.Sites, func(s paper.Site) bool { return s.Name == n.Site })}
		if node.Role == wire.RoleLauncher {
			node.Name = "launcher"
		}
		if c := n.Coordinate; c != nil {
			node.X = c.PositionMS[0]
			node.Y = c.PositionMS[1]
		}
		index[n.ID] = i
		p.Nodes = append(p.Nodes, node)
	}
	for _, l := range o.Links {
		p.Links = append(p.Links, sim.OverlayLink{A: index[l.A], B: index[l.B], RTT: time.Duration(l.RTTMS * 1e6), Routed: l.Path == "routed"})
	}
	return p
}
