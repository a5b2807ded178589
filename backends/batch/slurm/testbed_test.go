package slurm_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/queuetest"
	"github.com/zorilla-grid/zorilla/gat"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

func real(t *testing.T) queuetest.Harness {
	t.Helper()
	t.Parallel() // each test has a cluster to itself
	return queuetest.Harness{
		Cluster: testbed.SharedCluster(t, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 4, Shared: "/shared"}),
		Backend: batch.New(slurm.Dialect(), ssh.Backend{Agent: "none"}),
		Scheme:  "slurm+ssh",
		Submit:  "sbatch", Status: "squeue", Cancel: "scancel",
		Listing: "scontrol -dd show job; for id in $(squeue -h -o %A); do scontrol write batch_script $id - 2>&1; done; true",
		Foreign: "4000000000",
	}
}

func TestRealConformance(t *testing.T) { queuetest.Conformance(t, real(t)) }

func TestRealQueue(t *testing.T) {
	h := real(t)
	ask := func(r gat.Resources, want string) queuetest.Refusal {
		return queuetest.Refusal{Request: r, Substring: want}
	}
	h.Refused = map[string]queuetest.Refusal{
		"queue":      ask(gat.Resources{Queue: "nope"}, "queue="),
		"constraint": ask(gat.Resources{Constraint: "nope"}, "constraint="),
		"wall time":  ask(gat.Resources{Queue: "short", Walltime: 10 * time.Minute}, "walltime="),
		"nodes":      ask(gat.Resources{Shape: gat.Multi, Nodes: 9}, "pilots="),
		"cores":      ask(gat.Resources{Cores: 64}, "cores="),
		"memory":     ask(gat.Resources{Memory: 1 << 40}, "memory="),
		"GPUs":       ask(gat.Resources{GPUs: 3}, "gpus="),
		"flag":       ask(gat.Resources{Native: []string{"--no-such-flag"}}, "native="),
	}
	h.Waiting = map[string]queuetest.Refusal{"held": ask(gat.Resources{Native: []string{"--hold"}}, "JobHeldUser")}
	if h.Cluster.ChecksAccounts(t) {
		h.Waiting["account"] = ask(gat.Resources{Queue: "members", Account: "bio"}, "account")
	}
	h.Warned = &gat.Resources{}
	h.Warn = "scancel --batch --signal=USR1"
	h.Dead = []gat.State{gat.Queued, gat.Held, gat.Failed}
	h.MoreClusters = 2
	queuetest.Test(t, h)
}

// TestRealPartLimits exceeds a partition's limits, both where Slurm rejects such jobs and where it leaves
// them queued forever. If sinfo shows the limits, both give the same error. Otherwise Slurm's own
// rejection or hold reason is reported.
func TestRealPartLimits(t *testing.T) {
	h := real(t)
	for _, enforce := range []string{"ALL", "NO"} {
		for _, hidden := range []bool{false, true} {
			name := "EnforcePartLimits=" + enforce
			if hidden {
				name += ", limits hidden"
			}
			t.Run(name, func(t *testing.T) {
				h.Cluster.Configure(t, "EnforcePartLimits="+enforce)
				if hidden {
					h.Cluster.Wrap(t, h.Cluster.Head, "sinfo", "exit 1")
				}
				target := h.Cluster.Target(t, h.Scheme, h.Cluster.Head)
				target.PollEvery = 100 * time.Millisecond
				l, err := h.Backend.Open(t.Context(), target)
				if err != nil {
					t.Fatal(err)
				}
				defer l.Close()
				jobs := l.(gat.Jobs)
				for reason, r := range map[string]queuetest.Refusal{
					"PartitionTimeLimit: ": {Request: gat.Resources{Queue: "short", Walltime: 10 * time.Minute}, Substring: "walltime="},
					"PartitionConfig: ":    {Request: gat.Resources{Shape: gat.Multi, Nodes: 9}, Substring: "pilots="},
				} {
					ids, err := jobs.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}, Resources: r.Request})
					if !hidden || enforce == "ALL" {
						if gat.ClassOf(err) != gat.Invalid || !strings.Contains(fmt.Sprint(err), r.Substring) {
							t.Errorf("job %q, error %v; want none, invalid: %q", ids, err, r.Substring)
						}
						continue
					}
					if err != nil {
						t.Fatal(err)
					}
					var st gat.JobStatus
					held := func() bool { return st.State == gat.Held && strings.HasPrefix(st.Reason, reason) }
					for late := time.Now().Add(time.Minute); !held() && time.Now().Before(late); <-time.After(target.PollEvery) {
						list, err := jobs.Status(t.Context(), ids...)
						if err != nil {
							t.Fatal(err)
						}
						st = list[0]
					}
					if !held() {
						t.Errorf("the job is %v: %q, want it held: %q", st.State, st.Reason, reason)
					}
					if err := jobs.Cancel(t.Context(), ids...); err != nil {
						t.Error(err)
					}
				}
				h.Cluster.NoLeftovers(t)
			})
		}
	}
}

// TestRealCancelledAtTheStart cancels a job after its process has started but before its script has. Slurm
// then sends no SIGTERM to the script, and kills it later.
func TestRealCancelledAtTheStart(t *testing.T) {
	h := real(t)
	const prolog = "/etc/slurm/cancel.sh"
	for _, node := range h.Cluster.Nodes {
		if err := node.WriteFile(prolog, []byte("#!/bin/sh\ntrap 'kill $!; exit 0' TERM\nsleep 60 >&- &\nscancel $SLURM_JOB_ID\nwait\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	h.Cluster.Configure(t, "TaskProlog="+prolog)
	l, err := h.Backend.Open(t.Context(), h.Cluster.Target(t, h.Scheme, h.Cluster.Head))
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range []gat.JobSpec{
		{Argv: []string{"/bin/sleep", "9"}, Files: []gat.JobFile{{Name: "secret", Mode: 0o600, Data: []byte("x")}}},
		{Argv: []string{"/bin/sh", "-c", `trap 'rmdir "$0"' TERM; mkdir "$0"; sleep 9`, "/tmp/zorilla-made"}},
	} {
		if _, err := l.Submit(t.Context(), spec); err != nil {
			t.Error(err)
		}
	}
	l.Close()
	h.Cluster.NoLeftovers(t)
}
