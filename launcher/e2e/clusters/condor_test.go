package clusters_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// condorPool returns an HTCondor pool of two nodes whose hosts share no files.
func condorPool(t *testing.T) (*testbed.Cluster, *e2e.Bench) {
	t.Helper()
	long.Require(t)
	t.Parallel()
	c := testbed.SharedCluster(t, testbed.Spec{Name: "cedar", System: testbed.Condor, Nodes: 2})
	return c, e2e.NewBenchIn(t, c.Net)
}

// awaitWarning waits for a warning that contains all the given parts.
func awaitWarning(x *e2e.Live, parts ...string) {
	x.Await("a warning about "+strings.Join(parts, " and "), 2*time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(format.WithHints(w.Text, w.Hints), part) })
	})
}

func TestHTCondorRealRun(t *testing.T) {
	c, b := condorPool(t)
	b.WantRealRun(e2e.RealRun{
		Sites:    e2e.SiteOf(c, "exclusive = true"),
		TwoHosts: true,
		Site:     c.Spec.Name,
		Jobs:     func(testing.TB) []string { return queued(b, c) },
	})
}

// TestHTCondorIsDetected gives only the name of the access point. Each pilot takes a whole node.
func TestHTCondorIsDetected(t *testing.T) {
	c, b := condorPool(t)
	report := check.Sites(t.Context(), b.Sites(e2e.SiteOf(c, "")), check.Options{Access: b.Access()})[0]
	if len(report.Problems) > 0 || report.Queue == nil || report.Queue.Queues[0].Slots != 16 {
		t.Errorf("the check returned %+v, want no problems and a pool of 16 cores", report)
	}
	site := b.CommandLineSite(c.Head, "pilots=2", "slots=1", "exclusive=true")
	r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.LocalSite, func(o *runner.Config) {
		e2e.PollOften(o)
		o.Sites = []*sites.Site{site}
	})
	e2e.WantOK(t, r)
	wantOnComputeNodes(b, c, r, 2)
	if host := b.Stdout(r, 0); host == b.Stdout(r, 1) {
		t.Errorf("both workers ran on %q, want two nodes", host)
	}
	if s := e2e.Receipt(t, r).Sites; len(s) != 1 || len(s[0].Unchecked) > 0 {
		t.Errorf("the receipt has the sites %+v, want one that was checked", s)
	}
	c.NoLeftovers(t)
}

// TestHTCondorCommands adds the access point by its name, with a constraint that has spaces and quotes.
func TestHTCondorCommands(t *testing.T) {
	c, b := condorPool(t)
	const constraint = `OpSys == "LINUX" && TotalCpus > 1`
	b.WantCommands(e2e.Commands{
		Address:  c.Head.User + "@" + c.Head.Addr,
		Settings: []string{"constraint=" + constraint},
		URL:      e2e.QueueURL(c),
		Title:    "HTCondor",
		Plan:     constraint,
	})
	c.NoLeftovers(t)
}

func TestHTCondorRejections(t *testing.T) {
	c, b := condorPool(t)
	site := e2e.BadURL(e2e.QueueURL(c))
	b.WantFailure(e2e.BadSite{Site: site + `queue = "nope"`, Class: gat.Invalid, Mentions: []string{"nope", "constraint="}})
	b.WantFailure(e2e.BadSite{Site: site + `account = "closed"`, Class: gat.Invalid, Mentions: []string{"the project has ended"}})
	c.NoLeftovers(t)
}

// TestHTCondorTokens lets the user's tools authenticate only with a token, which is missing, valid and expired
// in turn.
func TestHTCondorTokens(t *testing.T) {
	c, b := condorPool(t)
	asUser := func(script string, args ...string) string {
		return e2e.OnHostAs(t, c.Head, c.Head.User, script, args...)
	}
	issue := func(seconds string) {
		token := b.Exec(c.Head, "condor_token_create", "-identity", c.Head.User+"@test", "-lifetime", seconds)
		asUser(`umask 077; echo "$1" >~/.condor/tokens.d/pool`, strings.TrimSpace(token))
	}
	denied := e2e.BadSite{Site: e2e.BadURL(e2e.QueueURL(c)), Class: gat.Denied, Mentions: []string{"IDTOKENS", "condor_q"}}
	asUser("mkdir -p ~/.condor/tokens.d; echo SEC_CLIENT_AUTHENTICATION_METHODS=IDTOKENS >~/.condor/user_config")
	b.WantFailure(denied)

	issue("3600")
	r, _ := b.Run(workload.Job{App: b.Script("true"), Workers: 1}, e2e.SiteOf(c, ""), e2e.PollOften)
	e2e.WantOK(t, r)

	issue("1")
	e2e.Eventually(t, "the token has expired", time.Minute, func() bool { return asUser("condor_q >/dev/null 2>&1 || echo failed") != "" })
	b.WantFailure(denied)
	asUser("rm -r ~/.condor")
	c.NoLeftovers(t)
}

// TestHTCondorQuota starts a run while the user has the maximum number of jobs. The run continues when there is
// room for one of its two pilots.
func TestHTCondorQuota(t *testing.T) {
	c, b := condorPool(t)
	const fill = `condor_submit -terse -file /dev/null executable=/bin/true hold=true -queue "$(condor_config_val MAX_JOBS_PER_OWNER)" || true`
	var others string // their cluster
	// Jobs of earlier tests count towards the limit for a few seconds after they have ended.
	e2e.Eventually(t, "the user has the maximum number of jobs", time.Minute, func() bool {
		others, _, _ = strings.Cut(e2e.OnHostAs(t, c.Head, c.Head.User, fill), ".")
		return others != ""
	})
	x := b.Start(workload.Job{App: b.Script("true"), Workers: 1}, e2e.SiteOf(c, ""), e2e.PollOften)
	x.Await("the reason", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && strings.Contains(s.Reason, "MAX_JOBS_PER_OWNER")
	})
	b.Exec(c.Head, "condor_rm", others+".0")
	e2e.WantOK(t, x.End(3*time.Minute))
	b.Exec(c.Head, "condor_rm", others)
	c.NoLeftovers(t)
}

// TestHTCondorWithoutHub follows the OSPool's rules: nothing runs or listens on the access point, and the
// pilots join at the public hub of another site.
func TestHTCondorWithoutHub(t *testing.T) {
	c, b := condorPool(t)
	lab := c.Grid().Plain
	e2e.OnHost(t, lab, `ip route replace default via "$1"`, c.Head.Addr)
	if err := c.Head.InNetwork(func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.Nodes {
		e2e.OnHost(t, node, `ip route replace default via "$1"`, c.Head.InnerAddr)
	}
	text := fmt.Sprintf("[site.lab]\nurl = %q\npublic = \"%s:7420\"\n", b.URL(lab), lab.Addr) + e2e.SiteOf(c, `hub = "public"`)
	job := workload.Job{App: b.Script(e2e.Waiting), Workers: 2, Sites: []string{c.Spec.Name}}
	x := b.Start(job, text, e2e.PollOften)
	x.Running(2)
	e2e.Eventually(t, "the access point has no process, file or port of the run", time.Minute, func() bool {
		left, err := c.Head.Leftovers(t.Context())
		return err == nil && !slices.ContainsFunc(left, func(line string) bool { return !strings.Contains(line, "condor_shadow") })
	})
	b.OpenGates()
	r := x.End(2 * time.Minute)
	b.CloseGates()
	b.WantFinished(r, 2)
	c.NoLeftovers(t)
	lab.NoLeftovers(t)
}

// TestHTCondorEviction checks that an evicted pilot is replaced once, and that its job does not run again.
func TestHTCondorEviction(t *testing.T) {
	c, b := condorPool(t)
	x := b.Start(workload.Job{App: b.Script("echo started; exec sleep 1000"), Workers: 2}, e2e.SiteOf(c, ""), e2e.PollOften)
	x.Running(2)
	victim := queued(b, c)[0]
	b.Exec(c.Head, "condor_vacate_job", victim)
	awaitWarning(x, victim, "evicted")
	x.Await("the restart of the lost worker", 2*time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.WorkerChanged)
		return ok && w.State == record.WorkerRunning && w.Attempt == 2
	})
	e2e.Eventually(t, "the evicted job has left the queue", time.Minute, func() bool { return !slices.Contains(queued(b, c), victim) })
	if starts := e2e.OnHost(t, c.Head, `condor_history "$1" -af NumShadowStarts`, victim); strings.TrimSpace(starts) != "1" {
		t.Errorf("the evicted job started %q times, want once", starts)
	}
	if jobs := queued(b, c); len(jobs) != 2 {
		t.Errorf("the queue has the jobs %q, want two", jobs)
	}
	close(x.Now) // cancel the run
	if r := x.End(2 * time.Minute); len(r.Report.Leftovers) > 0 {
		t.Errorf("leftovers: %+v", r.Report.Leftovers)
	}
	c.NoLeftovers(t)
}

// TestHTCondorHolds checks that the user sees why HTCondor holds a job, both after and before its start.
func TestHTCondorHolds(t *testing.T) {
	c, b := condorPool(t)
	app := b.Script("[ $ZORILLA_ATTEMPT -gt 1 ] || head -c 100000000 /dev/zero >large\nexec sleep 1000\n")
	x := b.Start(workload.Job{App: app, Workers: 1}, e2e.SiteOf(c, `native = ["request_disk=80M"]`), e2e.PollOften)
	awaitWarning(x, "disk usage exceeded")
	close(x.Now)
	x.End(2 * time.Minute)
	c.NoLeftovers(t)

	x = b.Start(workload.Job{App: app, Workers: 1}, e2e.SiteOf(c, `constraint = "false"`), e2e.PollOften)
	e2e.Eventually(t, "the jobs are idle", time.Minute, func() bool {
		return e2e.OnHost(t, c.Head, "condor_q -allusers -af JobStatus | grep -c 1; true")[0] == '2'
	})
	b.Exec(c.Head, "condor_hold", "-reason", "allocation used up", "alice")
	x.Await("the reason of the hold", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Held == 2 && strings.Contains(s.Reason, "allocation used up")
	})
	close(x.Now)
	x.End(2 * time.Minute)
	c.NoLeftovers(t)
}

// TestHTCondorLostAnswer drops the answer to a submission, and then restarts the schedd during the run.
func TestHTCondorLostAnswer(t *testing.T) {
	c, b := condorPool(t)
	c.Wrap(t, c.Head, "condor_submit", `"$real" "$@" >/dev/null; echo "connection timed out" >&2; exit 1`)
	x := b.Start(workload.Job{App: b.Script("echo started; exec sleep 1000"), Workers: 2}, e2e.SiteOf(c, ""), e2e.PollOften)
	x.Running(2)
	before := queued(b, c)
	if err := c.StopController(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.StartController(t.Context()); err != nil {
		t.Fatal(err)
	}
	if now := queued(b, c); len(now) != 2 || !slices.Equal(now, before) || x.Restarts() > 0 {
		t.Errorf("jobs %q before and %q after the restart, and %d restarted workers; want the same two jobs", before, now, x.Restarts())
	}
	close(x.Now)
	x.End(2 * time.Minute)
	c.NoLeftovers(t)
}
