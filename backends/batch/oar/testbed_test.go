package oar_test

import (
	"os"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/oar"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/backends/testbed/queuetest"
	"github.com/zorilla-grid/zorilla/gat"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

func real(t *testing.T) queuetest.Harness {
	t.Helper()
	long.Require(t)
	return queuetest.Harness{
		Cluster: testbed.SharedCluster(t, testbed.Spec{Name: "oak", System: testbed.OAR, Nodes: 2, Shared: "/shared"}),
		Backend: batch.New(oar.Dialect(), ssh.Backend{Agent: "none"}),
		Scheme:  "oar+ssh",
		Submit:  "oarsub", Status: "oarstat", Cancel: "oardel",
		Listing: "oarstat -f",
		Foreign: "400000",
		NoMulti: true, NoInside: true, NoFiles: true,
		SlowDeath: true,
		PollEvery: 2 * time.Second,
		Database:  true,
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
		"cores":      ask(gat.Resources{Cores: 64}, "cores="),
		"GPUs":       ask(gat.Resources{GPUs: 1}, "gpus="),
		"constraint": ask(gat.Resources{Constraint: "nope = 1"}, "constraint="),
		"flag":       ask(gat.Resources{Native: []string{"--no-such-flag"}}, "native="),
	}
	h.Waiting = map[string]queuetest.Refusal{"held": ask(gat.Resources{Native: []string{"--hold"}}, "hold")}
	queuetest.Test(t, h)
}
