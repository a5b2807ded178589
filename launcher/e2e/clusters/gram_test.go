package clusters_test

import (
	"fmt"
	"os"

	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/ca"
)

// gramGrid is a cluster of one node with a GRAM gatekeeper. The node can reach a public hub at the site
// "lab".
type gramGrid struct {
	*e2e.Bench
	cluster *testbed.Cluster
}

func newGramGrid(t testing.TB, system testbed.System, others ...testbed.Spec) gramGrid {
	c := gatekeeper.Grid(t, append([]testbed.Spec{{Name: "aster", System: system, Nodes: 1}}, others...)...).Clusters[0]
	b := e2e.NewBenchIn(t, c.Net)
	ca := gatekeeper.NewCA(t, "testbed")
	gatekeeper.Start(t, c.Head, ca)
	ca.Install(t, b.Home, ca.Issue(t, gatekeeper.User))
	e2e.Masquerade(t, c)
	return gramGrid{b, c}
}

// sites returns a sites file whose last table is the site "grid".
func (g gramGrid) sites(manager string) string {
	lab := g.cluster.Grid().Plain
	return fmt.Sprintf("[site.lab]\nurl = %q\nslots = 1\nuse = \"all\"\npublic = \"%s:7420\"\n[site.grid]\nurl = \"gram://aster/jobmanager-%s\"\nslots = 1\n",
		g.URL(lab), lab.Addr, manager)
}

// runOn runs one worker on each of the hosts, and checks that the run leaves nothing behind.
func (g gramGrid) runOn(sites string, hosts ...string) runner.Result {
	g.T.Helper()
	job := workload.Job{App: g.Script(`echo $ZORILLA_HOSTNAME; ! grep -qs GAT_SCRIPT= /proc/$$/environ /proc/$PPID/environ`), Workers: len(hosts)}
	r, _ := g.Run(job, sites, e2e.PollOften)
	e2e.WantOK(g.T, r)
	var got []string
	for rank := range hosts {
		got = append(got, strings.TrimSpace(g.Stdout(r, rank)))
	}
	slices.Sort(got)
	if slices.Sort(hosts); !slices.Equal(got, hosts) {
		g.T.Errorf("workers ran on %q, want %q", got, hosts)
	}
	g.cluster.Nodes[0].NoLeftovers(g.T)
	g.cluster.Grid().Plain.NoLeftovers(g.T)
	e2e.Eventually(g.T, "the gatekeeper has removed the jobs", 3*time.Minute, func() bool { return len(gatekeeper.Jobs(g.T, g.cluster.Head)) == 0 })
	return r
}

// One job runs over GRAM, SSH, Grid Engine and this machine together, as in the Zorilla paper.
func TestGRAMWithOtherSites(t *testing.T) {
	t.Parallel()
	g := newGramGrid(t, testbed.Slurm, testbed.Spec{Name: "poppy", System: testbed.SGE, Nodes: 1, SharedHome: true})
	if c := check.Sites(t.Context(), g.Sites(g.sites("slurm"))[1:], check.Options{Access: g.Access()})[0]; len(c.Problems) != 1 ||
		!strings.Contains(c.Problems.String(), "SITE.public=") || !strings.Contains(c.AuthMethod, gatekeeper.User) {
		t.Errorf("the check of the site alone returned %+v, want a missing public hub as the only problem", c)
	}
	here, _ := os.Hostname()
	sites := g.sites("slurm") + fmt.Sprintf("pilots = 2\n[site.das]\nurl = %q\nslots = 1\npilots = 1\n[site.here]\nurl = \"local:\"\nslots = 1\n",
		e2e.QueueURL(g.cluster.Grid().Clusters[1]))
	r := g.runOn(sites, "aster1", "aster1", "plain", "poppy1", here)

	for _, s := range e2e.Receipt(t, r).Sites {
		if got, want := len(s.Unchecked) > 0, s.Site == "grid"; got != want {
			t.Errorf("site %s: the receipt lists %q as unchecked, want such resources only at the site grid", s.Site, s.Unchecked)
		}
	}
}

func TestGRAMJobManagers(t *testing.T) {
	long.Require(t)
	t.Parallel()
	g := newGramGrid(t, testbed.SGE)
	g.runOn(g.sites("sge")+"cores = 2\nqueue = \"all.q\"\n", "plain", "aster1")
	g.runOn(g.sites("fork"), "plain", "aster")
}

// The token in a stolen copy of a job script admits no pilot once the job's own pilot has joined, or once
// the job is cancelled.
func TestGRAMStolenToken(t *testing.T) {
	long.Require(t)
	t.Parallel()
	g := newGramGrid(t, testbed.Slurm)
	head := g.cluster.Head
	free := g.cluster.Fill(t, time.Hour)
	x := g.Start(workload.Job{App: g.Script("echo started; exec sleep 1000"), Workers: 2}, g.sites("slurm")+"pilots = 2\ncores = 2\n",
		func(o *runner.Config) {
			o.Poll = time.Second
			o.Verbose = true
		})
	x.Site("grid", record.SiteQueued, time.Minute)
	e2e.OnHost(t, head, `for f in /home/alice/.globus/job/*/*/scheduler_slurm_job_script; do n=$((n+1)); cat "$f" >/tmp/stolen$n; done`)
	free()
	x.Running(2)
	e2e.Eventually(t, "the surplus job is cancelled", time.Minute, func() bool {
		jobs, err := g.cluster.Jobs(t.Context())
		return err == nil && len(jobs) == 1
	})
	e2e.OnHostAs(t, head, "bob", `for f in /tmp/stolen*; do sh "$f" >/dev/null 2>&1 & done`)
	e2e.Eventually(t, "both copies are refused", 20*time.Second, func() bool {
		usedUp := ca.ErrUsedUpToken.Error()
		revoked := ca.ErrUnknownToken.Error()
		logs := e2e.OnHost(t, head, `grep -rIhsF -e "$1" -e "$2" /tmp /var/tmp /dev/shm; true`, usedUp, revoked)
		return strings.Contains(logs, usedUp) && strings.Contains(logs, revoked)
	})
	close(x.Now)
	if r := x.End(2 * time.Minute); len(r.Report.Leftovers) > 0 {
		t.Errorf("leftovers: %+v", r.Report.Leftovers)
	}
}

// BenchmarkGRAMStart measures the time from Slurm's start of a job until the worker's output reaches the
// launcher. It reports the median of five runs.
func BenchmarkGRAMStart(b *testing.B) {
	g := newGramGrid(b, testbed.Slurm)
	node := g.cluster.Nodes[0]
	e2e.OnHost(b, node, `printf '#!/bin/sh\ndate +%%s%%N >/tmp/began-$SLURM_JOB_USER\n' >/etc/slurm/began; chmod 755 /etc/slurm/began`)
	g.cluster.Configure(b, "TaskProlog=/etc/slurm/began")
	for b.Loop() {
		var times []float64
		for range 5 {
			free := g.cluster.Fill(b, time.Hour)
			x := g.Start(workload.Job{App: g.Script("echo $ZORILLA_HOSTNAME"), Workers: 2}, g.sites("slurm"), nil)
			x.Site("lab", record.SiteUp, time.Minute)
			x.Site("grid", record.SiteQueued, time.Minute)
			free()
			output := x.Await("output from the grid", time.Minute, func(e record.Event) bool {
				o, ok := e.Data.(record.OutputWritten)
				return ok && strings.Contains(string(o.Data), node.Name)
			})
			e2e.WantOK(b, x.End(2*time.Minute))
			began, err := strconv.ParseInt(strings.TrimSpace(e2e.OnHost(b, node, "cat /tmp/began-alice")), 10, 64)
			if err != nil {
				b.Fatal(err)
			}
			times = append(times, output.Time.Sub(time.Unix(0, began)).Seconds())
		}
		slices.Sort(times)
		b.ReportMetric(times[len(times)/2], "s/start-to-output")
	}
}
