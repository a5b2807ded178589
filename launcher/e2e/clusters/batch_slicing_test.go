package clusters_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestSlurmTimeSlicing lets a pilot take turns on its node with three other jobs. Its worker starts once. The run
// lasts longer than the pilot's wall time, because Slurm does not count the suspensions.
func TestSlurmTimeSlicing(t *testing.T) {
	long.Require(t)

	// The third suspension starts 120 s after the first. The pilot has then used at most a minute. Slurm warns it after
	// about 80 s, which is 30 s earlier than requested.
	const walltime, suspensions = 2 * time.Minute, 3
	c, b := e2e.Cluster(t, testbed.Spec{Name: "sedum", System: testbed.Slurm, Nodes: 1})
	c.Configure(t, "PreemptMode=GANG\nSchedulerTimeSlice=15\nPartitionName=sliced Nodes=ALL OverSubscribe=FORCE:4")

	site := fmt.Sprintf("[site.sedum]\nurl = %q\nqueue = 'sliced'\ncores = 2\nwalltime = '%v'\nstop_before = '10s'\n", e2e.QueueURL(c), walltime)
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 1}, site, e2e.PollOften)
	x.Running(1)
	began := time.Now()
	e2e.OnHostAs(t, c.Head, "bob", "for i in 1 2 3; do sbatch -p sliced -c 2 -D / -o /dev/null --wrap 'sleep 1000'; done")

	e2e.Eventually(t, "the run has reported each suspension", 4*time.Minute, func() bool {
		return x.Count(e2e.Warning(record.WarnSuspended)) >= suspensions
	})
	b.Exec(c.Head, "scancel", "--user", "bob")
	x.OutputAfter(1, time.Now(), time.Minute)
	if took := time.Since(began); took <= walltime {
		t.Errorf("the worker has existed for %v, want more than the wall time of %v", took, walltime)
	}

	b.OpenGates()
	r := x.End(2 * time.Minute)
	b.CloseGates()
	e2e.WantOK(t, r)
	b.WantCounted(r, 1)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	if n := e2e.Receipt(t, r).Sites[0].Jobs; n != 1 {
		t.Errorf("got %d batch jobs, want 1", n)
	}
	c.NoLeftovers(t)
}
