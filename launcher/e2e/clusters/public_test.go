package clusters_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestPublicHub runs a job on a cluster whose compute nodes can reach only the scheduler on the head node.
// The pilot downloads its executable from the public hub of another site, and joins there.
func TestPublicHub(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	c := testbed.Clusters(t, testbed.Spec{Name: "lily", System: testbed.Slurm, Nodes: 1}).Clusters[0]
	b := e2e.NewBenchIn(t, c.Net)
	node := c.Nodes[0]
	other := c.Grid().Plain
	e2e.OnHost(t, c.Head, `echo 1 >/proc/sys/net/ipv4/ip_forward &&
nft add table ip door && nft 'add chain ip door in { type filter hook input priority 0; }' &&
nft 'add chain ip door out { type nat hook postrouting priority 100; }' &&
nft add rule ip door in ip daddr "$1" tcp dport 10000-65535 ct state new counter drop && nft add rule ip door out ip saddr "$2" masquerade`, c.Head.InnerAddr, node.Addr)
	e2e.OnHost(t, node, `ip route add default via "$1"`, c.Head.InnerAddr)

	sites := fmt.Sprintf("[site.lily]\nurl = %q\nslots = 1\nshared = \"none\"\n[site.lab]\nurl = %q\nslots = 1\npublic = \"%s:7420\"\n",
		e2e.QueueURL(c), b.URL(other), other.Addr)
	run := func(change func(*runner.Config)) {
		t.Helper()
		r, _ := b.Run(workload.Job{App: b.Script("echo $ZORILLA_HOSTNAME"), Workers: 2}, sites, change)
		e2e.WantOK(t, r)
		if got := b.Stdout(r, 0) + b.Stdout(r, 1); !strings.Contains(got, node.Name) || !strings.Contains(got, other.Name) {
			t.Errorf("workers ran on %q, want %s and %s", got, node.Name, other.Name)
		}
	}
	run(e2e.PollOften)
	if rules := e2e.OnHost(t, c.Head, "nft list chain ip door in"); strings.Contains(rules, "packets 0 ") {
		t.Errorf("no pilot tried to connect to the cluster's own hub:\n%s", rules)
	}

	// The same works without a shell on the head node.
	run(func(o *runner.Config) {
		e2e.PollOften(o)
		jobs := e2e.NoShell{Backend: gat.Serving(o.Backends, "slurm+ssh")}
		o.Backends = []gat.Backend{jobs, gat.Serving(o.Backends, "ssh")}
		o.Sites[0].Kind = jobs.Kind()
	})
	other.NoLeftovers(t)
	c.NoLeftovers(t)
}
