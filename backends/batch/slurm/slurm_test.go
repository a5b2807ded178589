package slurm_test

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

func fake(t *testing.T) *batchtest.Fake {
	return batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
}

func TestConformance(t *testing.T) {
	t.Parallel()
	fake(t).Conformance(t)
}

func TestDescribe(t *testing.T) {
	t.Parallel()
	l := fake(t).Open(t)
	defer l.Close()
	got, err := l.(gat.Describer).Describe(t.Context())
	want := gat.QueueInfo{Scheduler: "Slurm", Version: "22.05.8", Accounts: []string{}, Nodes: []string{"127.0.0.1", "127.0.0.2"}, Queues: []gat.QueueState{
		{Name: "debug", Default: true, MaxWalltime: time.Hour, Nodes: 4, FreeSlots: 6, Slots: 8, NodeCores: 4, NodeMemory: 2000 << 20, State: "up", Usable: true, General: true},
		{Name: "short", MaxWalltime: time.Minute, Nodes: 2, FreeSlots: 4, Slots: 4, NodeCores: 2, NodeMemory: 1000 << 20, State: "up", Usable: true},
	}}
	small := gat.NodeSize{Cores: 2, Memory: 1000 << 20}
	large := gat.NodeSize{Cores: 4, Memory: 2000 << 20}
	want.Queues[0].Sizes = []gat.NodeSize{small, large}
	want.Queues[1].Sizes = []gat.NodeSize{small}
	want.Queues[0].Free = []gat.NodeSize{{Cores: 4}, {Cores: 2}}
	want.Queues[1].Free = []gat.NodeSize{{Cores: 2}, {Cores: 2}}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Error(err, diff)
	}
}

// A command inside a job receives its arguments unchanged, and its input and output are forwarded.
func TestInside(t *testing.T) {
	t.Parallel()
	l := fake(t).Open(t)
	defer l.Close()
	ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}, Count: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Cancel(context.WithoutCancel(t.Context()), ids...)
	batchtest.Await(t, l, ids[1], func(st gat.JobStatus) bool { return st.State == gat.Running })
	inside := func(id gat.JobID) (string, int) {
		t.Helper()
		p, err := l.(gat.Insider).Inside(t.Context(), id, 0, gat.Command{Argv: []string{"/bin/sh", "-c", `printf '%s|' "$1" "$V" "$PWD"; cat`, "sh", "it's $(data)"}, Env: []string{"V=a b"}, Dir: "/usr"})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		io.WriteString(p.Stdin(), "in\x00put")
		p.Stdin().Close()
		out, err := io.ReadAll(p.Stdout())
		if err != nil {
			t.Fatal(err)
		}
		code, err := p.Wait()
		if err != nil {
			t.Fatal(err)
		}
		return string(out), code
	}
	if out, code := inside(ids[1]); out != "it's $(data)|a b|/usr|in\x00put" || code != 0 {
		t.Errorf("inside: %q, status %d", out, code)
	}
	if out, code := inside("77_1"); out != "" || code == 0 {
		t.Errorf("inside a nonexistent job: %q, status %d; want a failure", out, code)
	}
	if _, err := l.(gat.Insider).Inside(t.Context(), "no-job", 0, gat.Command{Argv: []string{"/bin/true"}}); gat.ClassOf(err) != gat.NotFound {
		t.Errorf("inside a job with an invalid ID: got %v, want class not found", err)
	}
}

// Slurm rejects --mem if the memory of no node is configured.
func TestNodesWithoutMemory(t *testing.T) {
	t.Parallel()
	noMemory := &batch.Facts{Largest: map[string]batch.Node{"debug": {Cores: 2}}}
	for facts, want := range map[*batch.Facts]bool{nil: true, noMemory: false} {
		spec := gat.JobSpec{Resources: gat.Resources{Memory: 1 << 20}}
		argv, err := slurm.Dialect().Submit(&batch.Job{Spec: spec, Facts: facts})
		if err != nil || slices.Contains(argv, "--mem=1M") != want {
			t.Errorf("with the facts %+v: got %q, %v; want --mem: %t", facts, argv, err, want)
		}
	}
}

func TestRefusalHintDividesTheMemory(t *testing.T) {
	got := slurm.Dialect().RefusalHint(gat.Resources{Cores: 3, Memory: 1000 << 20})
	if want := "--mem-per-cpu=334M"; !strings.Contains(got, want) {
		t.Errorf("got %q, want a hint with %s", got, want)
	}
}
