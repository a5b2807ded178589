package clusters_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestOneJobOnAllKindsOfSite runs one job on this machine, a host, a Grid Engine cluster and a Slurm cluster
// that is full at first. The workers need each other, so none finishes before the last pilot has left its
// queue.
func TestOneJobOnAllKindsOfSite(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	g := testbed.Clusters(t,
		testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 2},
		testbed.Spec{Name: "poppy", System: testbed.SGE, Nodes: 2, SharedHome: true})
	tulip := g.Clusters[0]
	poppy := g.Clusters[1]
	free := tulip.Fill(t, 5*time.Minute)
	b := e2e.NewBenchIn(t, g.Net)
	x := b.Start(workload.Job{
		App:           b.Script("echo $ZORILLA_HOSTNAME; echo $ZORILLA_SITE >site-$ZORILLA_RANK\n"),
		Workers:       6,
		WorkerOptions: wire.WorkerOptions{Outputs: []string{"site-*"}},
	}, fmt.Sprintf(`
[defaults]
slots = 1
[site.here]
url = "local:"
[site.plain]
url = %q
[site.poppy]
url = %q
pilots = 2
[site.tulip]
url = %q
pilots = 2
`, b.URL(g.Plain), e2e.QueueURL(poppy), e2e.QueueURL(tulip)), nil)
	x.Await("the pilots of the Grid Engine cluster", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Site == "poppy" && s.Up == 2
	})
	x.Await("the submission of pilots to the full cluster", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Site == "tulip" && s.Submitted == 2
	})
	waiting, err := tulip.Jobs(t.Context())
	if err != nil || !strings.Contains(strings.Join(waiting, "\n"), "of alice: PENDING") {
		t.Errorf("the full cluster's queue has %q, error %v; want a pending job of alice", waiting, err)
	}
	free()
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	var hosts []string
	for rank := range 6 {
		hosts = append(hosts, strings.TrimSpace(b.Stdout(r, rank)))
	}
	for _, c := range g.Clusters {
		if !slices.ContainsFunc(hosts, func(h string) bool { return strings.HasPrefix(h, c.Spec.Name) && h != c.Spec.Name }) {
			t.Errorf("no worker ran on a node of %s: %q", c.Spec.Name, hosts)
		}
	}
	if !slices.Contains(hosts, g.Plain.Name) {
		t.Errorf("no worker ran on %s: %q", g.Plain.Name, hosts)
	}
	for _, c := range g.Clusters {
		c.NoLeftovers(t)
	}
	g.Plain.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, r.Run)
}

// TestMultiNodeBatchJob runs all pilots of a site in one batch job, with one pilot on each node.
func TestMultiNodeBatchJob(t *testing.T) {
	t.Parallel()
	for _, spec := range []testbed.Spec{e2e.Tulip(), e2e.Poppy()} {
		t.Run(string(spec.System), func(t *testing.T) {
			c, b := e2e.Cluster(t, spec)
			r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 3},
				fmt.Sprintf("[site.%s]\nurl = %q\nslots = 1\npilots = 3\nshape = \"multi\"\n", spec.Name, e2e.QueueURL(c)), nil)
			e2e.WantOK(t, r)
			hosts := make(map[string]bool)
			for rank := range 3 {
				hosts[strings.TrimSpace(b.Stdout(r, rank))] = true
			}
			for _, h := range c.Nodes {
				if !hosts[h.Name] {
					t.Errorf("no worker ran on %s: %v", h.Name, hosts)
				}
			}
			c.NoLeftovers(t)
		})
	}
}
