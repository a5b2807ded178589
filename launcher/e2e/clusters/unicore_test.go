package clusters_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/unicorex"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// unicoreGrid is a cluster of two nodes behind a UNICORE server. The nodes can reach a public hub at the site
// "lab".
type unicoreGrid struct {
	*e2e.Bench
	cluster *testbed.Cluster
	server  *unicorex.Server
}

func newUnicoreGrid(t *testing.T) unicoreGrid {
	unicorex.Require(t)
	c := testbed.Clusters(t, testbed.Spec{Name: "iris", System: testbed.Slurm, Nodes: 2, Shared: "/shared"}).Clusters[0]
	e2e.OnHost(t, c.Head, `echo 1 >/proc/sys/net/ipv4/ip_forward && nft add table ip nat &&
nft 'add chain ip nat out { type nat hook postrouting priority 100; }' && nft add rule ip nat out ip saddr "$1"/24 ip daddr "$2" masquerade`,
		c.Head.InnerAddr, c.Grid().Plain.Addr)
	for _, node := range c.Nodes {
		e2e.OnHost(t, node, `ip route add default via "$1"`, c.Head.InnerAddr)
	}
	return unicoreGrid{e2e.NewBenchIn(t, c.Net), c, unicorex.StartOn(t, c)}
}

// site returns the table of the site "grid".
func (g unicoreGrid) site() string {
	return fmt.Sprintf("[site.grid]\nurl = %q\nslots = 1\npilots = 2\n", g.server.URL("ssh_key=ed25519"))
}

// lab returns the table of the site with the public hub.
func (g unicoreGrid) lab() string {
	lab := g.cluster.Grid().Plain
	return fmt.Sprintf("[site.lab]\nurl = %q\nslots = 1\npublic = \"%s:7420\"\n", g.URL(lab), lab.Addr)
}

// With a hub on the login node, the site needs no other site.
func TestUNICORE(t *testing.T) {
	t.Parallel()
	g := newUnicoreGrid(t)
	g.WantRealRun(e2e.RealRun{Sites: g.site() + "exclusive = true\n", Site: "grid", TwoHosts: true, Jobs: g.server.Jobs})
}

// A site that refuses jobs on its login node uses the public hub of another site.
func TestUNICOREWithPublicHub(t *testing.T) {
	t.Parallel()
	g := newUnicoreGrid(t)
	g.server.RefuseLoginJobs(t)
	if c := check.Sites(t.Context(), g.Sites(g.lab()+g.site()), check.Options{Access: g.Access()})[1]; !c.Usable || len(c.Warnings) == 0 {
		t.Errorf("the check returned %+v, want a usable site with a warning", c)
	}
	g.WantRealRun(e2e.RealRun{Sites: g.lab() + g.site(), Site: "grid", Jobs: g.server.Jobs})
}

// TestUNICORECommands uses the zorilla command as a new user would.
func TestUNICORECommands(t *testing.T) {
	t.Parallel()
	g := newUnicoreGrid(t)
	programs := e2e.BuildPrograms(t)
	zorilla := func(status int, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		cmd := g.Net.Command(ctx, append([]string{filepath.Join(programs, "zorilla")}, args...)...)
		cmd.Dir = g.Dir
		cmd.Env = []string{"HOME=" + g.Home, "PATH=/usr/bin:/bin", "ZORILLA_PILOT=" + filepath.Join(programs, "zorilla-pilot")}
		out, err := cmd.CombinedOutput()
		t.Logf("zorilla %q:\n%s", args, out)
		if cmd.ProcessState.ExitCode() != status {
			t.Fatalf("error %v, want exit status %d", err, status)
		}
		e2e.Eventually(t, "the server has no jobs", time.Minute, func() bool { return len(g.server.Jobs(t)) == 0 })
		return string(out)
	}
	want := func(out string, parts ...string) {
		t.Helper()
		for _, part := range parts {
			if !strings.Contains(out, part) {
				t.Errorf("the output lacks %q", part)
			}
		}
	}
	tokenFile := filepath.Join(g.server.Files, "token")
	writeToken := func(token string) {
		if err := os.WriteFile(tokenFile, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	writeToken(g.server.Token(t))

	const argument = "a  b $(id -u)"
	for name, options := range map[string][]string{
		"password":    {"password_file=password"},
		"token":       {"token_file=token"},
		"certificate": {"cert=alice.pem", "key=alice.key"},
		"key":         {"ssh_key=rsa"},
	} {
		want(zorilla(0, "sites", "add", name, g.server.URL(options...).String()), "UNICORE 11.0.0", "batch")
		want(zorilla(0, "run", "--site", name, "--out", name, "/bin/echo", argument), argument)
		text, err := os.ReadFile(filepath.Join(g.Dir, name, "receipt.txt"))
		if err != nil {
			t.Fatal(err)
		}
		want(string(text), "unicore://", "gat-shell-")
		wantShellRemoved(t, e2e.Receipt(t, runner.Result{Out: filepath.Join(g.Dir, name)}).Sites[0])
	}
	want(zorilla(0, "sites", "check", "--site", "key"), "UNICORE 11.0.0", "batch")
	want(zorilla(0, "plan", "-v", "--site", "key", "/bin/true"), "/rest/core/jobs")

	want(zorilla(record.ExitSites, "run", "--site", "key", "--set", "key.queue=none", "/bin/true"), "Queue = none", "batch")
	writeToken(g.server.ExpiredToken(t))
	want(zorilla(record.ExitSites, "run", "--site", "token", "/bin/true"), tokenFile)
	anonymous := g.server.URL()
	anonymous.User = nil
	want(zorilla(record.ExitSites, "run", "--site", anonymous.String(), "/bin/true"), "token_file=")
	g.Net.NoLeftovers(t)
}

// wantShellRemoved checks that a receipt lists one job on the login node, and that nothing is left.
func wantShellRemoved(t *testing.T, s receipt.Site) {
	t.Helper()
	shells := slices.DeleteFunc(s.Resources, func(r receipt.Resource) bool { return r.Kind != record.KindShell })
	if s.Check != receipt.Clean || len(shells) != 1 || len(shells[0].IDs) != 1 || shells[0].Removed.IsZero() {
		t.Errorf("the receipt has the verdict %q and the shells %+v, want a clean site and one removed job", s.Check, shells)
	}
}

// The job on the login node uses up the quota, so the run waits until it is interrupted.
func TestUNICOREQuota(t *testing.T) {
	t.Parallel()
	g := newUnicoreGrid(t)
	g.server.LimitJobs(t, 1)
	x := g.Start(workload.Job{App: g.Script("true\n"), Workers: 1}, g.site(), e2e.PollOften)
	x.Await("the site reports the quota", 3*time.Minute, func(e record.Event) bool {
		c, ok := e.Data.(record.SiteChanged)
		return ok && c.State == record.SiteQueued && strings.Contains(c.Reason, "Limit of <1>")
	})
	close(x.Graceful)
	wantShellRemoved(t, e2e.Receipt(t, x.End(time.Minute)).Sites[0])
	e2e.Eventually(t, "the server has no jobs", time.Minute, func() bool { return len(g.server.Jobs(t)) == 0 })
	g.Net.NoLeftovers(t)
}

func TestUNICOREServerRestarts(t *testing.T) {
	t.Parallel()
	g := newUnicoreGrid(t)
	if c := check.Sites(t.Context(), g.Sites(g.site()), check.Options{Access: g.Access()})[0]; !c.Usable {
		t.Errorf("the check returned %+v, want a usable site", c)
	}
	x := g.Start(workload.Job{App: g.Script(e2e.Waiting), Workers: 2}, g.site(), e2e.PollOften)
	for rank := range 2 {
		x.Worker(rank, 1, record.WorkerRunning, 3*time.Minute)
	}
	g.server.Restart(t)
	g.OpenGates(g.cluster.Nodes...)
	r := x.End(5 * time.Minute)
	g.CloseGates()
	e2e.WantOK(t, r)
	e2e.Eventually(t, "the server has no jobs", time.Minute, func() bool { return len(g.server.Jobs(t)) == 0 })
	// The head node is not checked, because the new server process would count as a leftover.
	for _, node := range g.cluster.Nodes {
		node.NoLeftovers(t)
	}
}
