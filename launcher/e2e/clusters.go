package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/runner"
)

// Tulip is a cluster with Slurm that most tests can use.
func Tulip() testbed.Spec {
	return testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 3, Shared: "/shared"}
}

// Poppy is one with Grid Engine.
func Poppy() testbed.Spec {
	return testbed.Spec{Name: "poppy", System: testbed.SGE, Nodes: 3, Shared: "/shared"}
}

// Cluster is one that a test has to itself, beside tests on others, and a user of it.
func Cluster(t *testing.T, spec testbed.Spec) (*testbed.Cluster, *Bench) {
	t.Helper()
	t.Parallel()
	c := testbed.SharedCluster(t, spec)
	return c, NewBenchIn(t, c.Net)
}

// Often asks for the jobs more often than users are allowed to.
func Often(o *runner.Config) { o.Poll = time.Second }

// CloseGates undoes OpenGates, also on hosts that others use.
func (b *Bench) CloseGates() {
	for _, h := range b.Net.Hosts() {
		b.Exec(h, "rm", "-f", Gate)
	}
}

// SiteOf is a sites file with a cluster and two pilots there.
func SiteOf(c *testbed.Cluster, more string) string {
	return fmt.Sprintf("[site.%s]\nurl = %q\nslots = 1\npilots = 2\n%s\n", c.Spec.Name, QueueURL(c), more)
}

// QueueURL is how to log in to a cluster's queue.
func QueueURL(c *testbed.Cluster) string {
	return fmt.Sprintf("%s+ssh://%s@%s", c.Spec.System, c.Head.User, c.Head.Addr)
}

// Cluster is a sites file's table of a site of a WAN with so many inner hosts.
func (b *Bench) Cluster(s *testbed.Site, more string) string {
	return fmt.Sprintf("[site.%s]\nurl = %q\nhosts = [\"%s[1-%d]\"]\nslots = 1\n%s", s.Name, b.URL(s.Head), s.Name, len(s.Inner), more)
}
