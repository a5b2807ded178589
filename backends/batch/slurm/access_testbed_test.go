package slurm_test

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
)

// TestRealAccess compares the description of each partition with what Slurm does with a job. Whether Slurm rejects or holds a
// forbidden job depends on its version.
func TestRealAccess(t *testing.T) {
	long.Require(t)
	t.Parallel()
	c := testbed.Clusters(t, testbed.Spec{Name: "lily", System: testbed.Slurm, Nodes: 1, Accounting: true}).Clusters[0]
	c.Head.Run(t, `sacctmgr -i add account science,arts
		sacctmgr -i modify account lab set parent=science
		sacctmgr -i add qos gpu`)
	c.Configure(t, `PartitionName=parent Nodes=ALL AllowAccounts=science
PartitionName=account Nodes=ALL AllowAccounts=arts
PartitionName=denied Nodes=ALL DenyAccounts=lab
PartitionName=qos Nodes=ALL AllowQos=gpu
PartitionName=group Nodes=ALL AllowGroups=bob`)

	target := c.Target(t, "slurm+ssh", c.Head)
	target.PollEvery = 200 * time.Millisecond
	l, err := batch.New(slurm.Dialect(), ssh.Backend{Agent: "none"}).Open(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	info, err := l.(gat.Describer).Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	usable := make(map[string]bool)
	for _, q := range info.Queues {
		usable[q.Name] = q.Usable
	}

	// advice returns the hint for two jobs, or "" if they run.
	advice := func(r gat.Resources) string {
		ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}, Count: 2, Resources: r})
		if err != nil {
			return err.Error()
		}
		defer l.Cancel(t.Context(), ids...)

		for deadline := time.Now().Add(time.Minute); ; <-time.After(target.PollEvery) {
			list, err := l.Status(t.Context(), ids[0])
			switch {
			case err != nil:
				t.Fatal(err)
			case list[0].State == gat.Running:
				return ""
			case list[0].State == gat.Held:
				t.Logf("%s: %s", r.Queue, list[0].Reason)
				return list[0].Hint + list[0].Key + "."
			case time.Now().After(deadline):
				t.Fatalf("%+v: the job is %v, want it running or held", r, list[0])
			}
		}
	}

	for queue, want := range map[string]string{"account": "account=", "denied": "account=", "qos": "--qos=", "group": "queue="} {
		if got := advice(gat.Resources{Queue: queue}); usable[queue] || !strings.Contains(got, want) {
			t.Errorf("%s: usable = %v, and the hint is %q; want it unusable, and %q", queue, usable[queue], got, want)
		}
	}

	admitsChild := info.Version >= "23.02"
	if got := advice(gat.Resources{Queue: "parent"}); !usable["parent"] || (got == "") != admitsChild {
		t.Errorf("parent, in Slurm %s: usable = %v, and the hint is %q", info.Version, usable["parent"], got)
	}
	if got := advice(gat.Resources{GPUs: 1, Native: []string{"--gres=gpu:1"}}); got != "" {
		t.Errorf("a job with two requests for a GPU does not run: %s", got)
	}
}
