package clusters_test

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// oarPoll is the poll interval for OAR, whose commands need about a second each.
const oarPoll = 3 * time.Second

func pollOAR(o *runner.Config) { o.Poll = oarPoll }

// TestOAR makes whole runs on one real OAR cluster, whose hosts share their home directories.
func TestOAR(t *testing.T) {
	long.Require(t)
	t.Parallel()
	c := testbed.SharedCluster(t, testbed.Spec{Name: "oak", System: testbed.OAR, Nodes: 2, Shared: "/home"})
	for _, test := range []struct {
		name string
		run  func(*testing.T, *testbed.Cluster, *e2e.Bench)
	}{
		{"real run", testOARRealRun},
		{"detected", testOARDetected},
		{"cores and secret", testOARSecret},
		{"lost answer and restart", testOARFaults},
		{"bad sites", testOARBadSites},
		{"commands", testOARCommands},
		{"admission rules", testOARAdmission},
		{"busy", testOARBusy},
		{"wall time", testOARWalltime},
		{"public hub", testOARPublicHub}, // last, because it changes the cluster's routes
	} {
		t.Run(test.name, func(t *testing.T) {
			test.run(t, c, e2e.NewBenchIn(t, c.Net))
			c.NoLeftovers(t)
		})
	}
}

func testOARRealRun(_ *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	// A pilot with nine cores needs a node of its own.
	b.WantRealRun(e2e.RealRun{
		Sites:    e2e.SiteOf(c, "cores = 9"),
		Site:     c.Spec.Name,
		TwoHosts: true,
		Jobs:     func(testing.TB) []string { return queued(b, c) },
	})
}

func testOARDetected(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.LocalSite, func(o *runner.Config) {
		pollOAR(o)
		o.Sites = []*sites.Site{b.CommandLineSite(c.Head)}
	})
	e2e.WantOK(t, r)
	wantOnComputeNodes(b, c, r, 2)
	if s := e2e.Receipt(t, r).Sites[0]; len(s.Unchecked) > 0 {
		t.Errorf("the receipt lists %q as unchecked", s.Unchecked)
	}
}

// A pilot has a slot for each of its cores. Another user can read the job's script, but not the pilot's secret.
func testOARSecret(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	site := fmt.Sprintf("[site.oak]\nurl = %q\npilots = 2\ncores = 2\n", e2e.QueueURL(c))
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 4}, site, pollOAR)
	x.Running(4)
	boot := strings.TrimSpace(e2e.OnHost(t, c.Head, "ls /home/alice/zorilla-*/s-*/boot-*"))
	secret := strings.TrimSpace(e2e.OnHost(t, c.Head, `jq -er .secret "$1"`, boot))
	listing := e2e.OnHostAs(t, c.Head, "bob", `test ! -r "$1" && oarstat -f`, boot)

	// The script names the file relative to its directory. Finding that name shows that the script was decoded.
	if !gattest.Reveals(listing, path.Base(boot)) {
		t.Errorf("another user's listing does not name the file %s:\n%s", boot, listing)
	}
	if gattest.Reveals(listing, secret) {
		t.Errorf("another user's listing has the secret from %s:\n%s", boot, listing)
	}

	close(x.Graceful)
	if r := x.End(3 * time.Minute); r.Outcome != record.OutcomeInterrupted || len(r.Report.Leftovers) > 0 {
		t.Errorf("outcome %q, leftovers %+v; want interrupted without leftovers", r.Outcome, r.Report.Leftovers)
	}
}

// The answer to the submission is lost, and the server restarts during the run.
func testOARFaults(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	undo := c.Wrap(t, c.Head, "oarsub", `case $1 in -V) exec "$real" -V ;; esac; "$real" "$@" >/dev/null; echo "connection reset" >&2; exit 1`)
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, e2e.SiteOf(c, ""), pollOAR)
	x.Running(2)
	if err := c.StopController(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.StartController(t.Context()); err != nil {
		t.Fatal(err)
	}
	if jobs := queued(b, c); len(jobs) != 2 {
		t.Errorf("the queue has the jobs %q, want 2", jobs)
	}
	b.OpenGates()
	r := x.End(3 * time.Minute)
	b.CloseGates()
	undo()
	b.WantFinished(r, 2)
}

func testOARBadSites(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	if got := check.Sites(t.Context(), b.Sites(e2e.SiteOf(c, "")), check.Options{Access: b.Access()})[0]; !got.Usable || got.Queue.Version == "" || got.Queue.Shared != "/home/alice" {
		t.Errorf("the check returned %+v with the queue %+v, want a usable site that starts pilots from the home directory", got, got.Queue)
	}
	for key, value := range map[string]string{"queue": `"nope"`, "cores": "64", "shared": `"none"`} {
		site := e2e.BadURL(e2e.QueueURL(c)) + key + " = " + value + "\n"
		b.WantFailure(e2e.BadSite{Site: site, Class: gat.Invalid, Mentions: []string{key + "="}, Within: 2 * time.Minute, Change: pollOAR})
	}
}

// The commands that a new user types recognize OAR.
func testOARCommands(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	bin := e2e.BuildPrograms(t)
	file := filepath.Join(b.Dir, "sites.toml")
	for _, step := range []struct{ args, want []string }{
		{[]string{"sites", "add", "--sites", file, "oak", c.Head.User + "@" + c.Head.Addr}, []string{e2e.QueueURL(c)}},
		{[]string{"sites", "check", "--sites", file}, []string{"OAR 2."}},
		{[]string{"plan", "-v", "--sites", file, "--set", "oak.cores=2", "-n", "2", "hostname"}, []string{"oarsub", "nodes=1/core=2"}},
		{[]string{"run", "--sites", file, "hostname"}, nil},
		{[]string{"receipt", record.LastOut}, []string{e2e.QueueURL(c), "oarsub"}},
	} {
		cmd := c.Net.Command(t.Context(), append([]string{filepath.Join(bin, "zorilla")}, step.args...)...)
		cmd.Dir = b.Dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + b.Home, "ZORILLA_PILOT=" + filepath.Join(bin, "zorilla-pilot")}
		out, err := cmd.CombinedOutput()
		if err != nil || slices.ContainsFunc(step.want, func(part string) bool { return !strings.Contains(string(out), part) }) {
			t.Fatalf("zorilla %q: got the error %v, want success and output that contains %q:\n%s", step.args, err, step.want, out)
		}
	}
}

// admissionRule makes OAR reject every job with a message, until the test ends or remove is called.
func admissionRule(t *testing.T, c *testbed.Cluster, message string) (remove func()) {
	sql := func(statement string) {
		if _, err := c.Head.Exec(context.Background(), "runuser", "-u", "postgres", "--", "psql", "oar", "-c", statement); err != nil {
			t.Fatal(err)
		}
	}
	sql(`INSERT INTO admission_rules (priority, enabled, rule) VALUES (999, 'YES', 'die("[ADMISSION RULE] ` + message + `\n");')`)
	remove = func() { sql("DELETE FROM admission_rules WHERE priority = 999") }
	t.Cleanup(remove)
	return remove
}

// A run fails if a rule forbids its jobs. It waits, and shows the reason, if the user has too many jobs.
func testOARAdmission(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	const forbidden, quota = "Jobs of this length run only at night.", "You cannot have more than 5 jobs waiting."
	remove := admissionRule(t, c, forbidden)
	b.WantFailure(e2e.BadSite{Site: e2e.BadURL(e2e.QueueURL(c)), Class: gat.Invalid, Mentions: []string{forbidden}, Within: 2 * time.Minute, Change: pollOAR})
	remove()

	remove = admissionRule(t, c, quota)
	x := b.Start(workload.Job{App: b.Script("true"), Workers: 1}, e2e.SiteOf(c, ""), pollOAR)
	x.Await("the message of the rule", 2*time.Minute, func(e record.Event) bool { return strings.Contains(fmt.Sprint(e.Data), quota) })
	remove()
	e2e.WantOK(t, x.End(3*time.Minute))
}

// A cancelled run ends clean although each listing takes more than 6 s. One pilot runs, and one waits.
func testOARBusy(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	c.Wrap(t, c.Head, "oarstat", `[ "$(id -un)" != alice ] || sleep 6; exec "$real" "$@"`)
	site := e2e.SiteOf(c, fmt.Sprintf("cores = 9\nconstraint = \"network_address='%s'\"", c.Nodes[0].Name))
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2, Min: 1}, site, pollOAR)
	x.Running(1)
	if jobs := queued(b, c); len(jobs) != 2 {
		t.Errorf("the queue has the jobs %q, want 2", jobs)
	}
	close(x.Graceful)
	r := x.End(3 * time.Minute)
	if s := e2e.Receipt(t, r).Sites[0]; s.Check != receipt.Clean || len(s.Unchecked) > 0 {
		t.Errorf("the receipt has the site %+v, want it clean", s)
	}
}

// A pilot without a launcher removes its files before OAR kills it at the end of its wall time. The job starts
// 30 s late, as after a long prologue, so the pilot's own timer would be too late.
func testOARWalltime(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	c.Wrap(t, c.Head, "oarsub", `case $1 in -V) exec "$real" -V ;; esac
for a; do
	shift
	case $a in "exec /bin/sh"*) a="sleep 30; $a" ;; esac
	set -- "$@" "$a"
done
exec "$real" "$@"`)
	site := e2e.SiteOf(c, "walltime = \"90s\"\nstop_before = \"30s\"")
	x := b.StartChild(e2e.Child{App: b.Script("echo started; exec sleep 1000"), Workers: 1, Sites: site, Poll: oarPoll, StartTimeout: 2 * time.Minute})
	if err := x.Cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = x.Wait(time.Minute) // the error reports the signal
	e2e.Eventually(t, "the job has ended", 3*time.Minute, func() bool { return len(queued(b, c)) == 0 })

	// The hub still manages the job, so gc removes the run only if it is named and the user agrees.
	o := cleanup.Options{Access: b.Access(), State: filepath.Join(b.Dir, "state")}
	if report, err := cleanup.Run(t.Context(), o); err != nil || len(report.Alone) != 1 || len(report.Runs) > 0 {
		t.Errorf("gc returned %+v, error %v; want the run skipped and reported", report, err)
	}

	// The cleanup reaches only the frontend, so TestOAR then finds any files that the pilot has left on its node.
	o.Runs = []string{x.Session}
	o.Discard = func(context.Context, string, []string) bool { return true }
	if report, err := cleanup.Run(t.Context(), o); err != nil || len(report.Runs) != 1 || len(report.Runs[0].Left) > 0 {
		t.Errorf("gc %s returned %+v, error %v; want no leftovers", x.Session, report, err)
	}
}

// With hub = "public" the pilots join at the hub of another site, and no hub runs on the frontend.
func testOARPublicHub(t *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	lab := c.Grid().Plain
	e2e.OnHost(t, lab, `ip route replace default via "$1"`, c.Head.Addr)
	if err := c.Head.InNetwork(func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.Nodes {
		e2e.OnHost(t, node, `ip route replace default via "$1"`, c.Head.InnerAddr)
	}
	b.WantRealRun(e2e.RealRun{
		Sites:    fmt.Sprintf("[site.lab]\nurl = %q\npublic = \"%s:7420\"\n", b.URL(lab), lab.Addr) + e2e.SiteOf(c, "cores = 9\nhub = \"public\""),
		Site:     c.Spec.Name,
		TwoHosts: true,
		Jobs: func(t testing.TB) []string {
			if list := e2e.OnHost(t, c.Head, "ps -e -o args"); strings.Contains(list, "pilot agent") {
				t.Errorf("a hub runs on the frontend:\n%s", list)
			}
			return queued(b, c)
		},
	})
}
