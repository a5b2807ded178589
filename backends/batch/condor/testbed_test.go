package condor_test

import (
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/condor"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/queuetest"
	"github.com/zorilla-grid/zorilla/gat"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

// pool returns a real pool. Its hosts share a directory only so that the suites can read their jobs' output.
func pool(t *testing.T) queuetest.Harness {
	t.Helper()
	return queuetest.Harness{
		Cluster: testbed.SharedCluster(t, testbed.Spec{Name: "cedar", System: testbed.Condor, Nodes: 2, Shared: "/shared"}),
		Backend: batch.New(condor.Dialect(), ssh.Backend{Agent: "none"}),
		Scheme:  "condor+ssh",
		Submit:  "condor_submit",
		Status:  "condor_q",
		Cancel:  "condor_rm",
		// The listing includes every file of the schedd and of pending submissions that the user can read.
		Listing:  "condor_q -allusers -long; find /var/spool/condor /tmp -type f -readable -exec cat {} + 2>/dev/null; true",
		Foreign:  "400000.0",
		NoMulti:  true,
		NoInside: true,
	}
}

func TestRealConformance(t *testing.T) { queuetest.Conformance(t, pool(t)) }

func TestRealGrow(t *testing.T) { queuetest.Grow(t, pool(t)) }

func TestRealQueue(t *testing.T) {
	h := pool(t)
	ask := func(r gat.Resources, want string) queuetest.Refusal {
		return queuetest.Refusal{Request: r, Substring: want}
	}
	h.Refused = map[string]queuetest.Refusal{
		"queue":      ask(gat.Resources{Queue: "nope"}, "constraint="),
		"cores":      ask(gat.Resources{Cores: 64}, "cores="),
		"memory":     ask(gat.Resources{Memory: 1 << 40}, "memory="),
		"nodes":      ask(gat.Resources{Shape: gat.Multi, Nodes: 2}, "shape="),
		"account":    ask(gat.Resources{Account: "a $(b)"}, "account="),
		"constraint": ask(gat.Resources{Constraint: "a b"}, "constraint="),
		"flag":       ask(gat.Resources{Native: []string{"--no-such-flag"}}, "native="),
	}
	h.SlowDeath = true
	queuetest.Test(t, h)
}
