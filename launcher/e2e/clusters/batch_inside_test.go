package clusters_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// TestPilotsConnectThroughScheduler runs jobs at sites that allow no hub. All pilots connect through the scheduler,
// including those of a multi-node job. The first job listing after the submission detects the start of a
// pilot.
func TestPilotsConnectThroughScheduler(t *testing.T) {
	t.Parallel()
	iris := testbed.Spec{Name: "iris", System: testbed.Slurm, Nodes: 2, Firewalled: true}
	for _, test := range []struct {
		spec  testbed.Spec
		shape gat.Shape
	}{
		{iris, gat.Array}, {iris, gat.Multi},
		{e2e.Poppy(), gat.Array}, {e2e.Poppy(), gat.Multi},
	} {
		t.Run(fmt.Sprintf("%s %s", test.spec.System, test.shape), func(t *testing.T) {
			c, b := e2e.Cluster(t, test.spec)
			began := time.Now()
			x := b.Start(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.SiteOf(c, fmt.Sprintf("hub = \"none\"\nshape = %q", test.shape)), nil)
			x.Await("the submission of both pilots", time.Minute, func(e record.Event) bool {
				s, ok := e.Data.(record.SiteChanged)
				return ok && s.Submitted == 2
			})
			submitted := time.Now()
			x.Await("both pilots to join", time.Minute, func(e record.Event) bool {
				s, ok := e.Data.(record.SiteChanged)
				return ok && s.Up == 2
			})
			t.Logf("submitted after %v, both pilots are up %v later", submitted.Sub(began), time.Since(submitted))
			r := x.End(time.Minute)
			t.Logf("the run took %v", time.Since(began))
			e2e.WantOK(t, r)
			wantOnComputeNodes(b, c, r, 2)
			c.NoLeftovers(t)
		})
	}
}

// A pilot that has not joined after a minute may be behind a firewall, or may still be running its setup
// lines. The run must report the right cause.
func TestSilentPilotBehindFirewall(t *testing.T) {
	silentPilot(t, testbed.Spec{Name: "aster", System: testbed.Slurm, Nodes: 2, Firewalled: true}, "true", 1)
}

func TestSilentPilotWithSlowSetup(t *testing.T) {
	long.Require(t)
	silentPilot(t, testbed.Spec{Name: "lotus", System: testbed.Slurm, Nodes: 2}, "sleep 75", 0)
}

// silentPilot runs a job whose pilots do not join for a minute. It checks how often the run blames the
// network, and that it tells the user how long it waits.
func silentPilot(t *testing.T, spec testbed.Spec, setup string, wantNetwork int) {
	c, b := e2e.Cluster(t, spec)
	x := b.Start(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.SiteOf(c, fmt.Sprintf("setup = [%q]", setup)), e2e.PollOften)
	e2e.WantOK(t, x.End(3*time.Minute))
	if got := x.Count(e2e.Warning(record.WarnHubUnreachable)); got != wantNetwork {
		t.Errorf("got %d warnings that the hub is unreachable, want %d", got, wantNetwork)
	}
	got := x.Count(func(e record.Event) bool {
		n, ok := e.Data.(record.Noted)
		return ok && strings.Contains(format.WithHints(n.Text, n.Hints), "setup") && slices.Contains(e2e.Numbers(format.WithHints(n.Text, n.Hints)), int((liveness.DefaultTimeout+loginenv.SetupTimeout).Minutes()))
	})
	if got != 1 {
		t.Errorf("got %d notes about the timeout of the setup lines, want 1", got)
	}
	c.NoLeftovers(t)
}

// A job in its prolog is listed as running. It must be neither cancelled nor taken for one behind a firewall.
func TestSilentPilotInProlog(t *testing.T) {
	long.Require(t)
	c, b := e2e.Cluster(t, testbed.Spec{Name: "tansy", System: testbed.Slurm, Nodes: 1})
	const prolog = "/etc/slurm/slow.sh"
	if err := c.Nodes[0].WriteFile(prolog, []byte("#!/bin/sh\nexec /bin/sleep 90\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	c.Configure(t, "Prolog="+prolog+"\nBatchStartTimeout=180") // otherwise Slurm itself requeues the job

	site := fmt.Sprintf("[site.tansy]\nurl = %q\npilots = 1\n", e2e.QueueURL(c))
	x := b.Start(workload.Job{App: b.Script("hostname\n"), Workers: 1}, site, e2e.PollOften)
	r := x.End(4 * time.Minute)
	e2e.WantOK(t, r)
	if got := e2e.Receipt(t, r).Sites[0].Jobs; got != 1 {
		t.Errorf("got %d batch jobs, want 1", got)
	}
	c.NoLeftovers(t)
}
