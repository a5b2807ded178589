package slurm_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
)

// TestRealJobLimits compares the description of a cluster with accounting to what Slurm then does.
func TestRealJobLimits(t *testing.T) {
	t.Parallel()
	c := testbed.SharedCluster(t, testbed.Spec{Name: "aster", System: testbed.Slurm, Nodes: 2, Accounting: true, LimitMemory: true})
	admin := func(script string) {
		t.Helper()
		out, err := c.Head.Exec(t.Context(), "sh", "-ec", script)
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	admin(`sacctmgr -i add account other
		sacctmgr -i add user alice account=other MaxJobs=9
		sacctmgr -i modify user alice set DefaultAccount=lab
		sacctmgr -i modify account root set GrpSubmitJobs=4
		sacctmgr -i modify account lab set MaxJobs=1
		sacctmgr -i add qos wide MaxJobsPerUser=3 MaxSubmitJobsPerUser=3
		scontrol update PartitionName=short QoS=wide`)

	target := c.Target(t, "slurm+ssh", c.Head)
	target.PollEvery = 200 * time.Millisecond
	l, err := batch.New(slurm.Dialect(), ssh.Backend{Agent: "none"}).Open(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	spec := gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}, Count: 5, Resources: gat.Resources{Cores: 1, Memory: 1000 << 20}}
	_, err = l.Submit(t.Context(), spec)
	if !errors.Is(err, gat.ErrJobLimit) {
		t.Fatalf("five jobs: got %v, want ErrJobLimit", err)
	}

	spec.Count = 2
	ids, err := l.Submit(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); ; <-time.After(target.PollEvery) {
		list, err := l.Status(t.Context(), ids...)
		if err != nil {
			t.Fatal(err)
		}
		if list[0].State == gat.Running && list[1].AtJobLimit {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("got %+v, want one running job and one at the limit", list)
		}
	}

	info, err := l.(gat.Describer).Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	usual := info.Queues[0]
	if usual.MaxRunning != 1 || usual.MaxSubmitted != 4 {
		t.Errorf("got %+v, want 1 running and 4 submitted jobs", usual)
	}
	if usual.DefaultWalltime != 30*time.Minute {
		t.Errorf("the default wall time is %v, want 30m", usual.DefaultWalltime)
	}
	free := []gat.NodeSize{{Cores: 2, Memory: 6000 << 20}, {Cores: 1, Memory: 5000 << 20}}
	if !slices.Equal(usual.Free, free) {
		t.Errorf("the free nodes are %v, want %v", usual.Free, free)
	}
	short := info.Queues[1]
	if short.MaxRunning != 3 || short.MaxSubmitted != 3 {
		t.Errorf("got %+v, want 3 running and 3 submitted jobs", short)
	}

	err = l.Cancel(t.Context(), ids...)
	if err != nil {
		t.Error(err)
	}
	l.Close()
	c.NoLeftovers(t)
}
