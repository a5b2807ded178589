package pbs_test

import (
	"os"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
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
		Cluster: testbed.SharedCluster(t, testbed.Spec{Name: "pine", System: testbed.PBS, Nodes: 3, Shared: "/shared"}),
		Backend: batch.New(pbs.Dialect(), ssh.Backend{Agent: "none"}),
		Scheme:  "pbs+ssh",
		Submit:  "qsub", Status: "qstat", Cancel: "qdel",
		Listing: "/opt/pbs/bin/qstat -f -w -t",
		Foreign: "400000.pine", NoInside: true,
		FilesOnFirstNode: true, // the nodes cannot log in to each other
	}
}

func TestRealConformance(t *testing.T) { queuetest.Conformance(t, real(t)) }

func TestRealGrow(t *testing.T) { queuetest.Grow(t, real(t)) }

func TestRealQueue(t *testing.T) {
	h := real(t)
	ask := func(r gat.Resources, want string) queuetest.Refusal {
		return queuetest.Refusal{Request: r, Substring: want}
	}
	h.Refused = map[string]queuetest.Refusal{
		"queue":      ask(gat.Resources{Queue: "nope"}, "queue="),
		"closed":     ask(gat.Resources{Queue: "closed"}, "queue="),
		"group":      ask(gat.Resources{Queue: "members"}, "queue="),
		"wall time":  ask(gat.Resources{Queue: "short", Walltime: 10 * time.Minute}, "walltime="),
		"nodes":      ask(gat.Resources{Shape: gat.Multi, Nodes: 9}, "pilots="),
		"constraint": ask(gat.Resources{Constraint: "nope=1"}, "constraint="),
		"flag":       ask(gat.Resources{Native: []string{"--no-such-flag"}}, "native="),
		"resource":   ask(gat.Resources{Native: []string{"-l nope=1"}}, "native="),
		"cores":      ask(gat.Resources{Cores: 64}, "cores="),
		"memory":     ask(gat.Resources{Memory: 1 << 40}, "memory="),
		"GPUs":       ask(gat.Resources{GPUs: 3}, "gpus="),
	}
	h.Waiting = map[string]queuetest.Refusal{
		"state": ask(gat.Resources{Queue: "down"}, "ueue not started"),
		"held":  ask(gat.Resources{Native: []string{"-h"}}, "Hold_Types"),
	}
	h.SlowDeath = true
	queuetest.Test(t, h)
}
