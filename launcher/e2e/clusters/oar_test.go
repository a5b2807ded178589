package clusters_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// oarPoll is the poll interval for OAR, whose commands need about a second each.
const oarPoll = 3 * time.Second

func pollOAR(o *runner.Config) { o.Poll = oarPoll }

// TestOAR makes whole runs on one real OAR cluster, whose hosts share their home directories.
func TestOAR(t *testing.T) {
	if !e2e.Long() {
		t.Skip("slow; set ZORILLA_LONG=1 to run it")
	}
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
	} {
		t.Run(test.name, func(t *testing.T) {
			test.run(t, c, e2e.NewBenchIn(t, c.Net))
			c.NoLeftovers(t)
		})
	}
}

func testOARRealRun(_ *testing.T, c *testbed.Cluster, b *e2e.Bench) {
	// A pilot with nine cores needs a node of its own.
	b.WantRealRun(e2e.RealRun{Sites: e2e.SiteOf(c, "cores = 9"), Site: c.Spec.Name, Jobs: func(testing.TB) []string { return queued(b, c) }})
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
	if !gattest.Reveals(listing, boot) || gattest.Reveals(listing, secret) {
		t.Errorf("want the path %s in another user's listing, and not the secret in that file:\n%s", boot, listing)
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
