package clusters_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestThroughTheScheduler runs jobs where no hub may be: the links to all pilots, those
// of one job of many nodes too, go through the scheduler. The start of a pilot is seen
// by the first listing after the submission.
func TestThroughTheScheduler(t *testing.T) {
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
			x.Await("both pilots are submitted", time.Minute, func(e record.Event) bool {
				s, ok := e.Data.(record.SiteChanged)
				return ok && s.Submitted == 2
			})
			submitted := time.Now()
			x.Await("both pilots are up", time.Minute, func(e record.Event) bool {
				s, ok := e.Data.(record.SiteChanged)
				return ok && s.Up == 2
			})
			t.Logf("submitted after %v, both pilots are up %v later", submitted.Sub(began), time.Since(submitted))
			r := x.End(time.Minute)
			t.Logf("the run took %v", time.Since(began))
			e2e.WantOK(t, r)
			onNodes(b, c, r, 2)
			c.NoLeftovers(t)
		})
	}
}

// A pilot that has not called after a minute may be behind a firewall, or in its lines of setup.
func TestSilentPilotBehindFirewall(t *testing.T) {
	silentPilot(t, testbed.Spec{Name: "aster", System: testbed.Slurm, Nodes: 2, Firewalled: true}, "true", calledInside, slowSetup)
}

func TestSilentPilotWithSlowSetup(t *testing.T) {
	silentPilot(t, testbed.Spec{Name: "lotus", System: testbed.Slurm, Nodes: 2}, "sleep 75", slowSetup, calledInside)
}

// The two explanations for a pilot that does not join.
const (
	calledInside = "called through the scheduler"
	slowSetup    = "its lines of setup run first"
)

// silentPilot runs a job, and expects one explanation once and the other never.
func silentPilot(t *testing.T, spec testbed.Spec, setup, want, unwanted string) {
	c, b := e2e.Cluster(t, spec)
	x := b.Start(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.SiteOf(c, fmt.Sprintf("setup = [%q]", setup)), e2e.Often)
	e2e.WantOK(t, x.End(3*time.Minute))
	count := func(text string) int {
		return x.Count(func(e record.Event) bool { return strings.Contains(fmt.Sprint(e.Data), text) })
	}
	if count(want) != 1 || count(unwanted) != 0 {
		t.Errorf("want %q once, and never %q", want, unwanted)
	}
	c.NoLeftovers(t)
}
