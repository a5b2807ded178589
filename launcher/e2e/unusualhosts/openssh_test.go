package unusualhosts_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A run on a batch scheduler sends all commands and files through one connection of the system's ssh.
func TestQueueOverOpenSSH(t *testing.T) {
	testbed.Require(t)
	needOpenSSH(t)
	t.Parallel()
	// The test needs its own cluster, because it counts the logins.
	c := testbed.Clusters(t, testbed.Spec{Name: "aster", System: testbed.Slurm, Nodes: 2}).Clusters[0]
	b := e2e.NewBenchIn(t, c.Net)
	before, err := c.Head.LoginCount(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r, _ := b.Run(workload.Job{App: b.Script("hostname; echo done >result-$ZORILLA_RANK\n"), Workers: 2, WorkerOptions: wire.WorkerOptions{Outputs: []string{"result-*"}}},
		fmt.Sprintf("[site.aster]\nurl = %q\nslots = 1\npilots = 2\n", strings.Replace(e2e.QueueURL(c), "+ssh:", "+openssh:", 1)), nil)
	e2e.WantOK(t, r)
	for rank := range 2 {
		if host := strings.TrimSpace(b.Stdout(r, rank)); host == c.Head.Name || !strings.HasPrefix(host, c.Spec.Name) {
			t.Errorf("worker %d ran on %q, want a compute node", rank, host)
		}
	}
	if after, err := c.Head.LoginCount(t.Context()); err != nil || after-before != 1 {
		t.Errorf("the run made %d logins, want 1 (%v)", after-before, err)
	}
	c.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, r.Run)
}

// The system's ssh also logs in to hosts that only a head node can reach.
func TestInnerHostsOverOpenSSH(t *testing.T) {
	f := testbed.SSH(t)
	needOpenSSH(t)
	b := e2e.NewBench(t, f)
	r, _ := b.Run(workload.Job{App: b.Script("hostname\n"), Workers: 2},
		fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [%q, %q]\nslots = 1\n", "open"+b.URL(f.Bastion), f.Inner1.Addr, f.Inner2.Addr), nil)
	e2e.WantOK(t, r)
	hosts := b.Stdout(r, 0) + b.Stdout(r, 1)
	for _, h := range []*testbed.Host{f.Inner1, f.Inner2} {
		if !strings.Contains(hosts, h.Name+"\n") {
			t.Errorf("no worker ran on %s: %q", h.Name, hosts)
		}
	}
	f.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, r.Run)
}

func needOpenSSH(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip("ssh is not on the PATH")
	}
}
