package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/runner"
)

// Tulip returns the specification of a Slurm cluster that suits most tests.
func Tulip() testbed.Spec {
	return testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 3, Shared: "/shared"}
}

// Poppy returns the specification of a Grid Engine cluster.
func Poppy() testbed.Spec {
	return testbed.Spec{Name: "poppy", System: testbed.SGE, Nodes: 3, Shared: "/shared", SharedHome: true}
}

// Cluster gives the test exclusive use of a cluster, and returns it with a Bench. The test runs in
// parallel with tests on other clusters.
func Cluster(t *testing.T, spec testbed.Spec) (*testbed.Cluster, *Bench) {
	t.Helper()
	t.Parallel()
	c := testbed.SharedCluster(t, spec)
	return c, NewBenchIn(t, c.Net)
}

// PollOften sets the scheduler poll interval to one second, which is shorter than users may configure.
func PollOften(o *runner.Config) { o.Poll = time.Second }

// CloseGates undoes [Bench.OpenGates] on all hosts, including those that other tests use.
func (b *Bench) CloseGates() {
	for _, h := range b.Net.Hosts() {
		b.Exec(h, "rm", "-f", Gate)
	}
}

// SiteOf returns a sites file for a cluster with two pilots, followed by the lines in more.
func SiteOf(c *testbed.Cluster, more string) string {
	return fmt.Sprintf("[site.%s]\nurl = %q\nslots = 1\npilots = 2\n%s\n", c.Spec.Name, QueueURL(c), more)
}

// QueueURL returns the URL of a cluster's queueing system.
func QueueURL(c *testbed.Cluster) string {
	return fmt.Sprintf("%s+ssh://%s@%s", c.Spec.System, c.Head.User, c.Head.Addr)
}

// Cluster returns the sites file table for a WAN site and all its inner hosts, followed by the lines in
// more.
func (b *Bench) Cluster(s *testbed.Site, more string) string {
	return fmt.Sprintf("[site.%s]\nurl = %q\nhosts = [\"%s[1-%d]\"]\nslots = 1\n%s", s.Name, b.URL(s.Head), s.Name, len(s.Inner), more)
}

// Masquerade lets the compute nodes of a cluster connect to other networks, through NAT on the head node.
func Masquerade(t testing.TB, c *testbed.Cluster) {
	t.Helper()
	OnHost(t, c.Head, `echo 1 >/proc/sys/net/ipv4/ip_forward && nft add table ip nat &&
nft 'add chain ip nat out { type nat hook postrouting priority 100; }'`)
	for _, node := range c.Nodes {
		OnHost(t, c.Head, `nft add rule ip nat out ip saddr "$1" masquerade`, node.Addr)
		OnHost(t, node, `ip route add default via "$1"`, c.Head.InnerAddr)
	}
}
