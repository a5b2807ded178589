package sge_test

import (
	"context"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/sge"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

func fake(t *testing.T) *batchtest.Fake {
	return batchtest.SGE(t, sge.Dialect(), local.Backend{})
}

func TestConformance(t *testing.T) {
	t.Parallel()
	fake(t).Conformance(t)
}

// A command inside a job receives its arguments unchanged, and its input, output and exit status are
// forwarded.
func TestInside(t *testing.T) {
	t.Parallel()
	l := fake(t).Open(t)
	defer l.Close()
	ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}, Count: 2, Resources: gat.Resources{Inside: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Cancel(context.WithoutCancel(t.Context()), ids...)
	batchtest.Await(t, l, ids[1], func(st gat.JobStatus) bool { return st.State == gat.Running })
	large := make([]byte, 1<<20) // does not fit into pipes
	rand.Read(large)
	odd := "it's $(data)\n\n"
	inside := func(id gat.JobID, node int) (string, int) {
		t.Helper()
		p, err := l.(gat.Insider).Inside(t.Context(), id, node, gat.Command{Argv: []string{"/bin/sh", "-c", `printf '%s|' "$1" "$V" "$PWD" "$JOB_ID.$SGE_TASK_ID"; cat; exit 3`, "sh", odd}, Env: []string{"V=a b"}, Dir: "/usr"})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		go func() {
			p.Stdin().Write(large)
			p.Stdin().Close()
		}()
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
	if out, code := inside(ids[1], 0); out != odd+"|a b|/usr|"+string(ids[1])+"|"+string(large) || code != 3 {
		t.Errorf("inside: %d bytes that begin with %.60q, status %d", len(out), out, code)
	}
	if out, code := inside(ids[1], 1); out != "" || code == 0 {
		t.Errorf("inside on a second node: %q, status %d", out, code)
	}
	if out, code := inside("77.1", 0); out != "" || code == 0 {
		t.Errorf("inside a nonexistent job: %q, status %d; want a failure", out, code)
	}
	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "gat-inside-*")); len(left) > 0 {
		t.Errorf("temporary directories were not removed: %q", left)
	}
}

// A multi-node job runs its command once on each node, with its files.
func TestMulti(t *testing.T) {
	t.Parallel()
	f := fake(t)
	l := f.Open(t)
	defer l.Close()
	out := filepath.Join(f.Dir, "out")
	large := make([]byte, 3<<20)
	rand.Read(large)
	ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sh", "./f"}, Stderr: out, Files: []gat.JobFile{{Name: "f", Mode: 0o600, Data: []byte("echo $GAT_JOB $GAT_NODE $GAT_CORES $GAT_LEFT; exit 4\n")}, {Name: "large", Mode: 0o700, Data: large}},
		Resources: gat.Resources{Shape: gat.Multi, Nodes: 3}})
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Await(t, l, ids[0], func(st gat.JobStatus) bool { return st.State == gat.Failed && st.Exit == 4 })
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Split(strings.TrimSpace(string(text)), "\n")
	slices.Sort(got)
	if want := []string{"1 0 1 60", "1 1 1 60", "1 2 1 60"}; !slices.Equal(got, want) {
		t.Errorf("the nodes printed %q, want %q", got, want)
	}
}

// Grid Engine does not verify a job that requests free memory, and would never start these.
func TestLargerThanAnyNode(t *testing.T) {
	t.Parallel()
	l := fake(t).Open(t)
	defer l.Close()
	for key, r := range map[string]gat.Resources{"cores": {Cores: 999, Memory: 1 << 30}, "memory": {Memory: 24 << 30}} {
		_, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Resources: r})
		if gat.ClassOf(err) != gat.Invalid || gat.KeyOf(err) != key {
			t.Errorf("%+v: got %v, want an invalid value of %s", r, err, key)
		}
	}

	info, err := l.(gat.Describer).Describe(t.Context())
	if err != nil || info.Queues[0].NodeMemory>>30 != 21 {
		t.Errorf("got %+v, %v; want nodes with 21 of their 23.5 GiB", info, err)
	}
}
