package benchmarks_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/sim"
	"github.com/zorilla-grid/zorilla/staging/swarm/swarmsim"
)

var (
	hostsSizes    = flag.String("hosts", "25,50,100,200", "comma-separated numbers of hosts for BenchmarkHosts, from 4 to 256")
	hostsPrograms = flag.String("hosts.programs", "", "directory with the zorilla and zorilla-pilot that BenchmarkHosts measures; by default it builds them")
)

// The network and the work of BenchmarkHosts.
const (
	hostsRTT     = 20 * time.Millisecond // from the launcher to each site
	hostsWAN     = 250e6                 // bits per second in each direction, of each site's link and the launcher's
	hostsIdle    = 10 * time.Second
	hostsTasks   = 10                     // tasks of the sweep, for each host
	hostsTook    = 500 * time.Millisecond // duration of each task and worker
	hostsFile    = 8e6                    // bytes
	hostsTimeout = 10 * time.Minute       // for each step
)

// BenchmarkHosts runs one session on real hosts behind four head nodes, for each number of hosts. It prints
// the cost of each step for the launcher and the hubs, beside the simulator's prediction.
func BenchmarkHosts(b *testing.B) {
	testbed.Require(b)
	dir := *hostsPrograms
	p := &programs{dir: dir, zorilla: filepath.Join(dir, "zorilla"), pilot: filepath.Join(dir, "zorilla-pilot")}
	if dir == "" {
		p = buildPrograms(b)
	}
	var rows []hostsRow
	for size := range strings.SplitSeq(*hostsSizes, ",") {
		hosts, err := strconv.Atoi(size)
		must(b, err)
		b.Run(size, func(b *testing.B) {
			s := newHostsSession(b, p, hosts)
			defer func() { rows = append(rows, s.rows...) }() // also print the steps before a failure
			predicted := s.predict()
			s.measure("join", predicted["join"], s.join)
			s.measure("idle", predicted["idle"], func() { <-time.After(hostsIdle) })
			s.measure("sweep", predicted["sweep"], s.sweep)
			s.measure("job", predicted["job"], s.job)
			s.measure("file", predicted["file"], s.file)
			s.measure("exit", predicted["exit"], s.exit)
			s.wantNothingLeft()
			b.ReportMetric(0, "ns/op")
		})
	}
	printHosts(rows)
}

// hostsRow is the cost of one step with one number of hosts.
type hostsRow struct {
	step           string
	order, hosts   int
	took           time.Duration
	machine        time.Duration // CPU time of this machine, which runs all hosts
	launcher, hubs reading
	simulated      sim.Step
}

// printHosts prints the rows, with all sizes of a step together.
func printHosts(rows []hostsRow) {
	slices.SortStableFunc(rows, func(a, b hostsRow) int { return a.order - b.order })
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "\t\tmeasured\tall hosts\tlauncher\t\t\t4 hubs\t\t\tsimulated\tlauncher\t4 hubs\t\n")
	fmt.Fprint(w, "step\thosts\ts\tCPU s\tCPU s\tpeak MB\tnet MB\tCPU s\tpeak MB\tnet MB\ts\tnet MB\tnet MB\t\n")
	for _, r := range rows {
		fmt.Fprintf(w, "%s\t%d\t%.1f\t%.1f\t", r.step, r.hosts, r.took.Seconds(), r.machine.Seconds())
		for _, u := range []reading{r.launcher, r.hubs} {
			fmt.Fprintf(w, "%.2f\t%.0f\t%.2f\t", u.cpu.Seconds(), megabytes(u.peak), megabytes(u.traffic))
		}
		fmt.Fprintf(w, "%.1f\t%.2f\t%.2f\t\n", r.simulated.Took.Seconds(), megabytes(r.simulated.LauncherBytes), megabytes(r.simulated.HubBytes))
	}
	w.Flush()
}

func megabytes(bytes int64) float64 { return float64(bytes) / 1e6 }

// hostsSession is a session of zorilla up, with one pilot on each inner host of a WAN.
type hostsSession struct {
	*e2e.Bench
	b        *testing.B
	programs *programs
	wan      *testbed.WAN
	hosts    int
	input    string // path of the file for all hosts

	record   string // the session's state directory
	launcher *meter
	hubs     []*meter
	commands time.Duration // CPU time of the zorilla commands that have ended
	rows     []hostsRow
}

func newHostsSession(b *testing.B, p *programs, hosts int) *hostsSession {
	names := []string{"alder", "birch", "cedar", "elm"}
	line := testbed.Line{Rate: hostsWAN}
	var places []testbed.Place
	for i, name := range names {
		inner := (hosts + len(names) - 1 - i) / len(names)
		places = append(places, testbed.Place{Name: name, Inner: inner, StaticARP: true, Up: line, Down: line})
	}
	w := testbed.WideArea(b, places...)
	if err := w.RealTime(); err != nil {
		b.Logf("the router competes with the hosts for processors: %v", err)
	}
	w.Local.SetLines(line, line)
	for _, at := range w.Sites {
		w.SetRTT(w.Local, at, hostsRTT)
	}
	coalesceTimers(b, w)
	s := &hostsSession{Bench: e2e.NewBenchIn(b, w.Net), b: b, programs: p, wan: w, hosts: hosts}
	s.input = s.File("data", hostsFile)
	return s
}

// coalesceTimers lets the kernel delay the timers on the inner hosts by 10 ms. While a Go program has work, its
// runtime wakes a monitor thread every 20 µs. For hundreds of pilots that wait for the same cores, those
// context switches would take much of the machine.
func coalesceTimers(b *testing.B, w *testbed.WAN) {
	const script = `for pid in $(pgrep -x sshd); do echo 10000000 >/proc/$pid/timerslack_ns; done`
	for _, at := range w.Sites {
		for _, host := range at.Inner {
			_, err := host.Exec(b.Context(), "sh", "-ec", script)
			must(b, err)
		}
	}
}

// predict simulates the same steps on the same topology. The prediction for the file is that for the job,
// plus the transfer of the file.
func (s *hostsSession) predict() map[string]sim.Step {
	cfg := sim.StepsConfig{Idle: hostsIdle, Tasks: hostsTasks * s.hosts, Took: hostsTook, Seed: 1}
	for _, at := range s.wan.Sites {
		cfg.Sites = append(cfg.Sites, sim.Site{Name: at.Name, Pilots: len(at.Inner), Slots: 1, RTT: hostsRTT})
	}
	steps, err := sim.RunSteps(cfg)
	must(s.b, err)
	swarm, err := swarmsim.Run(swarmsim.Config{Nodes: s.hosts, Sites: len(cfg.Sites), Size: hostsFile, WAN: hostsWAN / 1e9, AllIsolated: true, Seed: 1})
	must(s.b, err)
	file := steps.Job
	file.Took += time.Duration(swarm.Time * float64(time.Second))
	file.LauncherBytes += int64(swarm.OriginCopies * hostsFile)
	file.HubBytes += int64(2 * swarm.OriginCopies * hostsFile)
	return map[string]sim.Step{"join": steps.Join, "idle": steps.Idle, "sweep": steps.Sweep, "job": steps.Job, "file": file, "exit": steps.Exit}
}

// measure runs a step, and adds its row.
func (s *hostsSession) measure(step string, simulated sim.Step, run func()) {
	launcherBefore, hubsBefore := s.read()
	began := time.Now()
	machineBefore := machineCPU(s.b)
	run()
	took := time.Since(began)
	machine := machineCPU(s.b) - machineBefore
	launcher, hubs := s.read()
	s.rows = append(s.rows, hostsRow{
		step:      step,
		order:     len(s.rows),
		hosts:     s.hosts,
		took:      took,
		machine:   machine,
		launcher:  launcher.since(launcherBefore),
		hubs:      hubs.since(hubsBefore),
		simulated: simulated,
	})
	s.b.ReportMetric(took.Seconds(), "s-"+step)
}

// read returns the totals so far. The launcher's CPU time includes the commands. The peak memory of the hubs
// is that of the largest.
func (s *hostsSession) read() (launcher, hubs reading) {
	if s.launcher == nil {
		return launcher, hubs
	}
	launcher = s.launcher.read()
	launcher.cpu += s.commands
	for _, m := range s.hubs {
		u := m.read()
		hubs.cpu += u.cpu
		hubs.traffic += u.traffic
		hubs.peak = max(hubs.peak, u.peak)
	}
	return launcher, hubs
}

// zorilla runs a command in an empty directory, and returns its standard output.
func (s *hostsSession) zorilla(args ...string) string {
	cmd := s.programs.command(s.Bench, append([]string{s.programs.zorilla}, args...)...)
	var stdout, stderr strings.Builder
	cmd.Dir = s.b.TempDir()
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	must(s.b, cmd.Start())
	timeout := time.AfterFunc(hostsTimeout, func() { cmd.Process.Kill() })
	defer timeout.Stop()
	if err := cmd.Wait(); err != nil {
		s.b.Fatalf("zorilla %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	if stderr.Len() > 0 && args[0] == "run" {
		s.b.Logf("zorilla %s: %s", args[0], &stderr)
	}
	s.commands += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return stdout.String()
}

// join starts the session, and waits until the pilots of all hosts have joined.
func (s *hostsSession) join() {
	var text strings.Builder
	heads := make(map[string]*testbed.Site)
	for _, at := range s.wan.Sites {
		text.WriteString(s.Cluster(at, "use = \"all\"\n"))
		heads[at.Name] = at
	}
	sites := filepath.Join(s.Dir, "sites.toml")
	must(s.b, os.WriteFile(sites, []byte(text.String()), 0o600))
	s.zorilla("up", "--quiet", "--sites", sites, "--idle", "1h")

	state, err := record.OpenState(filepath.Join(s.Dir, "xdg", "zorilla"))
	must(s.b, err)
	names, err := state.Names()
	must(s.b, err)
	s.record, err = state.RunPath(names[0])
	must(s.b, err)
	tail := record.RunInfo{Path: s.record}.Tail()
	joined := 0
	e2e.Eventually(s.b, "all pilots have joined", hostsTimeout, func() bool {
		_, err := tail.Read(func(e record.Event) {
			favourHub(s.b, heads, e)
			switch d := e.Data.(type) {
			case record.PilotChanged:
				if d.Role == wire.RolePilot && d.State == record.PilotUp {
					joined++
				}
			case record.Warned:
				s.b.Fatalf("%s: %s", d.Site, d.Text)
			}
		})
		must(s.b, err)
		return joined >= s.hosts
	})
	pid := s.ledger().Header().PID
	s.launcher = newMeter(s.b, pid)
	favourLauncher(s.b, pid)
	for _, at := range s.wan.Sites {
		s.hubs = append(s.hubs, newMeter(s.b, hubProcess(s.b, at.Head)))
	}
}

// favourLauncher raises the priority of a launcher and its ssh processes. A real launcher has its own
// processors, like a hub.
func favourLauncher(b *testing.B, pid int) {
	all, err := procstat.List("/proc")
	must(b, err)
	for _, p := range all {
		if p.PID == pid || p.Parent == pid {
			os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", p.PID), []byte(headNice), 0) // not every kernel has the file
		}
	}
}

func (s *hostsSession) ledger() *record.Ledger {
	l, err := record.ReadLedger(filepath.Join(s.record, "ledger.jsonl"))
	must(s.b, err)
	return l
}

// run runs a shell script in the session, and checks that it prints count different lines. The script sleeps
// first.
func (s *hostsSession) run(count int, script string, flags ...string) {
	script = fmt.Sprintf("sleep %g; %s", hostsTook.Seconds(), script)
	out := s.NewOut()
	s.zorilla(slices.Concat([]string{"run", "--quiet", "--out", out}, flags, []string{"sh", "-c", script})...)
	files, err := filepath.Glob(filepath.Join(out, "*", "stdout"))
	must(s.b, err)
	lines := make(map[string]bool)
	for _, name := range files {
		text, err := os.ReadFile(name)
		must(s.b, err)
		lines[string(text)] = true
	}
	delete(lines, "")
	if len(lines) != count {
		s.b.Errorf("%s: got %d different outputs, want %d", script, len(lines), count)
	}
}

func (s *hostsSession) sweep() {
	tasks := hostsTasks * s.hosts
	s.run(tasks, "echo {}", "--array", fmt.Sprint("1-", tasks))
}

func (s *hostsSession) job() { s.run(s.hosts, "echo $ZORILLA_HOSTNAME", "-n", strconv.Itoa(s.hosts)) }

// file runs the same job with an input file, of which each worker checks the checksum.
func (s *hostsSession) file() {
	sum, err := s.programs.command(s.Bench, "cksum", filepath.Base(s.input)).Output()
	must(s.b, err)
	script := fmt.Sprintf(`[ "$(cksum data)" = %q ] && echo $ZORILLA_HOSTNAME`, strings.TrimSpace(string(sum)))
	s.run(s.hosts, script, "-n", strconv.Itoa(s.hosts), "--input", s.input)
}

// exit ends the session, and waits until the launcher and the hubs have exited.
func (s *hostsSession) exit() {
	var ended []<-chan struct{}
	for _, m := range append([]*meter{s.launcher}, s.hubs...) {
		ended = append(ended, m.follow(s.b.Context()))
	}
	s.zorilla("down", "--yes")
	for _, c := range ended {
		select {
		case <-c:
		case <-time.After(hostsTimeout):
			s.b.Fatal("the launcher or a hub has not exited")
		}
	}
}

// wantNothingLeft checks the ledger and every host for leftovers, and that no pilot had to be replaced.
func (s *hostsSession) wantNothingLeft() {
	pilots := 0
	for _, r := range s.ledger().All() {
		if r.Leftover() {
			s.b.Errorf("the ledger still has %s", r.Name())
		}
		if r.Kind == record.KindPilot {
			pilots++
		}
	}
	if pilots != s.hosts {
		s.b.Errorf("%d pilots were started, want %d", pilots, s.hosts)
	}
	s.wan.NoLeftovers(s.b)
}
