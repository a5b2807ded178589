package clusters_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/unicorex"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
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
	g.WantRealRun(e2e.RealRun{Sites: g.site(), Site: "grid", Jobs: g.server.Jobs})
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
