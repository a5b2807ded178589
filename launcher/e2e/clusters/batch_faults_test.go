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
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// wantOnComputeNodes checks that all workers ran on compute nodes of the cluster.
func wantOnComputeNodes(b *e2e.Bench, c *testbed.Cluster, r runner.Result, workers int) {
	b.T.Helper()
	for rank := range workers {
		if host := strings.TrimSpace(b.Stdout(r, rank)); !strings.HasPrefix(host, c.Spec.Name) || host == c.Spec.Name {
			b.T.Errorf("rank %d ran on %q, want a node of %s", rank, host, c.Spec.Name)
		}
	}
}

// TestSharedDirectory starts pilots from a directory that the compute nodes share with the head node.
func TestSharedDirectory(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.SiteOf(c, `shared = "/shared"`), nil)
	e2e.WantOK(t, r)
	wantOnComputeNodes(b, c, r, 2)
	c.NoLeftovers(t)
}

// TestFirewalledCluster runs a job on compute nodes that cannot reach their head node, so the pilots connect
// through the scheduler.
func TestFirewalledCluster(t *testing.T) {
	c, b := e2e.Cluster(t, testbed.Spec{Name: "iris", System: testbed.Slurm, Nodes: 2, Firewalled: true})
	r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.SiteOf(c, `hub = "none"`), e2e.PollOften)
	e2e.WantOK(t, r)
	wantOnComputeNodes(b, c, r, 2)
	c.NoLeftovers(t)
}

// TestNodeOfClusterDies kills a compute node while a worker runs on it. After the node timeout, another pilot
// restarts the worker. The lost pilot's job is cancelled, so that the scheduler does not run it again.
func TestNodeOfClusterDies(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, e2e.SiteOf(c, `node_timeout = "10s"`), nil)
	x.Running(2)
	first, _ := x.Worker(0, 1, record.WorkerRunning, 10*time.Second)
	victim := b.Host(first.Host)
	if err := c.Kill(victim); err != nil {
		t.Fatal(err)
	}
	killed := time.Now()
	_, lost := x.Worker(0, 1, record.WorkerLost, time.Minute)
	again, at := x.Worker(0, 2, record.WorkerRunning, time.Minute)
	t.Logf("loss detected after %v, worker restarted on %s after another %v", lost.Sub(killed), again.Host, at.Sub(lost))
	e2e.Eventually(t, "the scheduler considers the node dead", time.Minute, func() bool {
		jobs, err := c.Jobs(t.Context())
		return err == nil && !slices.ContainsFunc(jobs, func(j string) bool { return strings.HasSuffix(j, " on "+victim.Name) })
	})
	for _, h := range c.Nodes {
		if h != victim {
			b.OpenGates(h)
		}
	}
	r := x.End(time.Minute)
	if err := c.Start(t.Context(), victim); err != nil {
		t.Fatal(err)
	}
	b.CloseGates()
	b.WantFinished(r, 2)
	c.NoLeftovers(t)
}

// TestNoControllerAtSubmit stops the scheduler's controller, so that submissions fail temporarily. The job
// runs at another site.
func TestNoControllerAtSubmit(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	if err := c.StopController(t.Context()); err != nil {
		t.Fatal(err)
	}
	r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 1},
		e2e.SiteOf(c, "")+fmt.Sprintf("[site.plain]\nurl = %q\n", b.URL(c.Grid().Plain)), nil)
	if err := c.StartController(t.Context()); err != nil {
		t.Fatal(err)
	}
	e2e.WantOK(t, r)
	if host := strings.TrimSpace(b.Stdout(r, 0)); host != "plain" {
		t.Errorf("the worker ran on %q, want plain", host)
	}
	c.NoLeftovers(t)
}

// TestHeadOfClusterReboots reboots the head node, which runs the hub, while pilots are working. The pilots
// either find the new hub or exit. The job finishes in both cases.
func TestHeadOfClusterReboots(t *testing.T) {
	t.Parallel()
	for name, more := range map[string]string{"carried": "", "shared": `shared = "/shared"`} {
		t.Run(name, func(t *testing.T) {
			c, b := e2e.Cluster(t, e2e.Tulip())
			x := b.Start(workload.Job{App: b.Script(e2e.Waiting), Workers: 2}, e2e.SiteOf(c, more), e2e.PollOften)
			x.Running(2)
			if err := c.Reboot(t.Context(), c.Head); err != nil {
				t.Fatal(err)
			}
			b.OpenGates()
			r := x.End(2 * time.Minute)
			b.CloseGates()
			b.WantFinished(r, 2)
			c.NoLeftovers(t)
		})
	}
}

// TestFullHomeDirectories runs a job for a user whose home directory is full, on the head node and on the compute
// nodes.
func TestFullHomeDirectories(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	for _, h := range c.Hosts() {
		c.QuotaFull(t, h)
	}
	r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 2}, e2e.SiteOf(c, ""), nil)
	e2e.WantOK(t, r)
	wantOnComputeNodes(b, c, r, 2)
	c.NoLeftovers(t)
}
