// This suite keeps one session busy with mixed jobs and random faults, and checks that its processes do not grow.
package endurance_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

var (
	duration = flag.Duration("duration", time.Hour, "how long TestEndurance submits jobs")
	seed     = flag.Uint64("seed", 1, "selects the jobs and faults of TestEndurance")
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

// jobPrelude precedes each job. The function correct checks that a number of results have the digest of the input.
const jobPrelude = `work='md5sum <input >sum; sleep 2'
correct() { test "$(cat "$out"/*/sum | grep -cxF "$(md5sum <input)")" = $1; }
`

// jobs are shell scripts that run a job with the output directory $out, and check its results.
var jobs = map[string]string{
	"worker":      `zorilla run --out $out "$work"; correct 1`,
	"parallel":    `zorilla run --out $out -n 3 "$work"; correct 3`,
	"sweep":       `zorilla run --out $out --array 1-12 "$work"; correct 12`,
	"short tasks": `zorilla run --out $out --array 1-100 sh -c 'md5sum <input >sum'; correct 100`,
	"own inputs":  `zorilla run --out $out --each 'data/1?' "cat {} && $work"; correct 10`,
	"checkpoints": `zorilla run --out $out --array 1-4 --live log --checkpoint sum "date >log; $work"; correct 4`,
	"large":       `zorilla run --out $out "seq 100000; head -c 5000000 /dev/urandom >large; $work" >/dev/null; correct 1`,
	"failing":     `zorilla run --out $out --array 1-3 "$work; exit 7" || status=$?; test "$status" = 7`,
	"cancelled": `zorilla run --out $out --name $name 'echo started; sleep 1000' &
		until grep -qs started $out/*/stdout; do kill -0 $!; sleep 0.5; done
		zorilla cancel $name || zorilla cancel $name || true # the first may time out while the session is suspended
		wait $! || status=$?; test "$status" = 130`,
}

// TestEndurance runs rounds of three concurrent jobs and one fault on two SSH hosts and a Slurm cluster. Every job
// must have the correct results. After each round it measures the processes that no fault kills.
func TestEndurance(t *testing.T) {
	long.Require(t)
	s := startSession(t)
	watched := []*process{
		s.launcher(),
		s.agent(s.das.Head, "hub"),
		s.agent(s.das.Nodes[0], "pilot"),
		s.agent(s.lab, "hub"),
		s.agent(s.lab, "pilot"),
	}
	faults := s.faults()
	random := rand.New(rand.NewPCG(*seed, 0))

	rounds := 0
	for end := time.Now().Add(*duration); time.Now().Before(end); rounds++ {
		// A session caches its inputs up to a size limit, so the project returns to earlier versions.
		s.must(fmt.Sprintf("seq %d 50000 >input", rounds%4))

		records := s.must("ls ~/state/zorilla/runs | wc -l")
		var running sync.WaitGroup
		kinds := []string{pick(random, jobs), pick(random, jobs), pick(random, jobs)}
		for i, kind := range kinds {
			running.Go(func() { s.runJob(fmt.Sprintf("job-%d-%d", rounds, i), kind) })
		}

		// A suspended session cannot accept a job, so the fault waits for the records of this round's jobs.
		s.must(fmt.Sprintf("until test $(ls ~/state/zorilla/runs | wc -l) -ge $((%s + %d)); do sleep 0.2; done", records, len(kinds)))

		fault := pick(random, faults)
		t.Logf("%s round %d: %q with %s", time.Now().Format(time.TimeOnly), rounds, kinds, fault)
		<-time.After(time.Duration(random.Int64N(int64(3 * time.Second))))
		faults[fault](time.Duration(random.Int64N(int64(20 * time.Second))))
		running.Wait()
		if t.Failed() {
			return
		}

		for _, p := range watched {
			p.measure(t)
		}
	}

	t.Logf("%d jobs and %d faults; their records have %s KiB", 3*rounds, rounds, s.must("du -sk ~/state/zorilla/runs | cut -f1"))
	for _, p := range watched {
		p.wantFlat(t)
	}
	s.must("zorilla run --out ~/out/last -n 8 true") // all lost pilots have been replaced
	s.must("zorilla down")
	s.das.Grid().NoLeftovers(t)
}

// pick returns a random key of m.
func pick[V any](random *rand.Rand, m map[string]V) string {
	return slices.Sorted(maps.Keys(m))[random.IntN(len(m))]
}

// A session is a running "zorilla up", with its user and its hosts.
type session struct {
	*e2e.Bench
	lab, flaky *testbed.Host
	das        *testbed.Cluster
	programs   string // the directory with zorilla and zorilla-pilot
	probeDir   string // exists on this machine and on each host
	pid        string
}

func startSession(t *testing.T) *session {
	grid := testbed.Clusters(t,
		testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 2, Shared: "/shared"},
		testbed.Spec{Name: "flaky", System: testbed.Slurm, Nodes: 1}) // used as a plain host
	s := &session{
		Bench:    e2e.NewBenchIn(t, grid.Net),
		lab:      grid.Plain,
		flaky:    grid.Clusters[1].Head,
		das:      grid.Clusters[0],
		probeDir: t.TempDir(),
	}
	s.programs = buildWithProbe(t, s.probeDir)

	sites := fmt.Sprintf(`
		[site.lab]
		url = %q
		use = "all"
		slots = 2
		[site.flaky]
		url = %q
		use = "all"
		slots = 2
		[site.das]
		url = %q
		pilots = 2
		cores = 2
		shape = "single"
		`, s.URL(s.lab), s.URL(s.flaky), e2e.QueueURL(s.das))
	s.SaveSites(sites)

	s.must(`mkdir ~/tmp ~/out data; for i in $(seq 200); do seq $i >data/$i; done`)
	s.must(fmt.Sprintf("zorilla up -n 8 --idle 1d --walltime %v; zorilla run --out ~/out/first -n 8 true", *duration+time.Hour))
	s.pid = s.must(`sed -n 's/.*"pid":\([0-9]*\).*"name":"default".*/\1/p' ~/state/zorilla/runs/*/ledger.jsonl`)
	t.Cleanup(func() {
		if t.Failed() {
			s.saveLogs()
		}
	})
	return s
}

// saveLogs saves the launcher's records and the logs of all agents as artifacts; see go test -artifacts.
func (s *session) saveLogs() {
	dir := s.T.ArtifactDir()
	s.T.Log(s.shell("zorilla ps | tail; cp -r ~/state/zorilla " + dir))
	for _, h := range s.Net.Hosts() {
		logs, _ := h.Exec(context.Background(), "find", "/tmp", "-name", "log-*", "-exec", "cat", "{}", "+")
		if err := os.WriteFile(filepath.Join(dir, h.Name+".log"), logs, 0o644); err != nil {
			s.T.Error(err)
		}
	}
}

// shell runs a script in the user's project, and returns its output.
func (s *session) shell(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()

	cmd := s.Net.Command(ctx, "sh", "-ec", script)
	cmd.Dir = s.Dir
	cmd.WaitDelay = time.Second
	cmd.Env = []string{
		"PATH=" + s.programs + ":/usr/bin:/bin",
		"HOME=" + s.Home,
		"TMPDIR=" + s.Home + "/tmp",
		"XDG_STATE_HOME=" + s.Home + "/state",
		"ZORILLA_PILOT=" + s.programs + "/zorilla-pilot",
	}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// must is like shell, but ends the test if the script fails.
func (s *session) must(script string) string {
	s.T.Helper()
	out, err := s.shell(script)
	if err != nil {
		s.T.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// runJob runs one of the jobs, and removes its results. It is safe for concurrent use.
func (s *session) runJob(name, kind string) {
	script := fmt.Sprintf("name=%s; out=~/out/$name; %s%s\nrm -r $out", name, jobPrelude, jobs[kind])
	if out, err := s.shell(script); err != nil {
		s.T.Errorf("%s (%s): %v\n%s", name, kind, err, out)
	}
}

// faults returns functions that inject a fault. A fault that lasts ends after the given time.
func (s *session) faults() map[string]func(time.Duration) {
	kill := func(h *testbed.Host, role string) func(time.Duration) {
		return func(time.Duration) {
			e2e.OnHost(s.T, h, `kill -KILL $(`+findAgents+`) || true`, role) // an earlier fault may have ended it
		}
	}
	logOut := func(h *testbed.Host) func(time.Duration) {
		return func(time.Duration) { e2e.OnHost(s.T, h, `pkill -KILL -f "^sshd: $1" || true`, h.User) }
	}
	cut := func(h *testbed.Host) func(time.Duration) {
		return func(d time.Duration) {
			if err := h.Cut(); err != nil {
				s.T.Error(err)
			}
			<-time.After(d)
			if err := h.Restore(); err != nil {
				s.T.Error(err)
			}
		}
	}

	// The delay before a hub is replaced grows with each death, unless the hub has lived for ten minutes.
	var hubKilled time.Time
	killHub := func(d time.Duration) {
		if time.Since(hubKilled) > 11*time.Minute {
			hubKilled = time.Now()
			kill(s.flaky, "hub")(d)
		} else {
			logOut(s.flaky)(d)
		}
	}

	node := s.das.Nodes[1]
	return map[string]func(time.Duration){
		"a killed pilot on a host":     kill(s.flaky, "pilot"),
		"a killed hub or a lost login": killHub,
		"a killed pilot on a node":     kill(node, "pilot"),
		"a lost login to a host":       logOut(s.lab),
		"a lost login to the cluster":  logOut(s.das.Head),
		"a disconnected host":          cut(s.flaky),
		"a disconnected node":          cut(node),
		"a terminated batch job": func(time.Duration) {
			s.Exec(s.das.Head, "scancel", "--full", "--signal", "TERM", "--nodelist", node.Name)
		},
		"a sleeping launcher": func(d time.Duration) {
			s.must(fmt.Sprintf("kill -STOP %s; sleep %.1f; kill -CONT %[1]s", s.pid, d.Seconds()))
		},
	}
}

// findAgents is a script that prints the process IDs of a host's agents with the role $1.
const findAgents = `for log in $(find /tmp -name 'log-*' | xargs -r grep -ls " role=$1 site=.* pid="); do
	[ ! -d /proc/${log##*-} ] || echo ${log##*-}
done`

// launcher returns the session's own process. Its disk space excludes the records of runs, which expire after 30 days.
func (s *session) launcher() *process {
	return &process{
		name:  "launcher",
		pid:   s.pid,
		files: "--exclude=runs --exclude=out ~",
		probe: s.probeDir,
		shell: s.must,
	}
}

// agent returns the hub or the pilot of a host.
func (s *session) agent(h *testbed.Host, role string) *process {
	return &process{
		name:  role + " on " + h.Name,
		pid:   strings.TrimSpace(e2e.OnHost(s.T, h, findAgents, role)),
		files: "/tmp /var/tmp /dev/shm",
		probe: s.probeDir,
		shell: func(script string) string { return e2e.OnHost(s.T, h, script) },
	}
}
