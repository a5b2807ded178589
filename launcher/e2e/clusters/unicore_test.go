package clusters_test

import (
	"fmt"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/unicorex"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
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

func TestUNICORE(t *testing.T) {
	g := newUnicoreGrid(t)
	g.WantRealRun(e2e.RealRun{Sites: g.lab() + g.site(), Site: "grid", Jobs: g.server.Jobs})
}
