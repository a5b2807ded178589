package condor_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/condor"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func recorded(t testing.TB, name string) string {
	return batchtest.Recorded(t, "testdata/23.9.txtar", name)
}

func TestStates(t *testing.T) {
	for _, c := range []struct {
		name, recording string
		id              gat.JobID
		state           gat.State
		exit            int
	}{
		{"evicted", "condor_q", "3.0", gat.Failed, -1},
		{"running", "condor_q", "4.0", gat.Running, -1},
		{"idle", "condor_q", "5.0", gat.Queued, -1},
		{"held before its start", "condor_q", "6.0", gat.Held, -1},
		{"failed", "condor_history", "1.0", gat.Failed, 7},
		{"killed", "condor_history", "2.0", gat.Failed, 137},
		{"evicted and removed", "condor_history", "3.0", gat.Failed, -1},
		{"cancelled", "condor_history", "6.0", gat.Cancelled, -1},
		{"held and removed", "condor_history after a hold", "7.0", gat.Failed, -1},
		{"done", "condor_history after a hold", "8.0", gat.Done, 0},
	} {
		listing, err := condor.Dialect().States("a banner\n" + recorded(t, c.recording) + "another\n")
		if err != nil {
			t.Fatal(err)
		}
		got, _ := listing.Find(c.id)
		if got.State != c.state || got.Exit != c.exit || listing.Names[c.id] != "many" {
			t.Errorf("%s: got %+v, want %v with exit status %d", c.name, got, c.state, c.exit)
		}
		if got.Reason != "" {
			golden.Check(t, c.name, got.Reason)
		}
	}
}

func TestInvalidListings(t *testing.T) {
	for _, out := range []string{
		recorded(t, "condor_q")[:300],
		"<html>503</html>",
		"[\n{\"ClusterId\": -1, \"JobStatus\": 1}\n]",
	} {
		if listing, err := condor.Dialect().States(out); err == nil {
			t.Errorf("States(%q) = %+v, want an error", out, listing)
		}
	}
}

func TestIDs(t *testing.T) {
	const out = "balance: 3.0 - 4.5\n12.0 - 12.1\n"
	got := condor.Dialect().IDs(out, &batch.Job{Count: 2})
	if want := []gat.JobID{"12.0", "12.1"}; !slices.Equal(got, want) {
		t.Errorf("IDs(%q) = %q, want %q", out, got, want)
	}
}

func TestRequests(t *testing.T) {
	r := gat.Resources{Cores: 2, Disk: 1 << 30, Constraint: "a || b", Native: []string{"request_cpus=3"}}
	argv, err := condor.Dialect().Submit(&batch.Job{Name: "n", Count: 5, Spec: gat.JobSpec{Resources: r}})
	if err != nil {
		t.Fatal(err)
	}
	line := strings.Join(argv, " ")
	for _, want := range []string{"request_memory=2048M", "request_disk=3072M", "NumJobStarts == 0 && (a || b)", "request_cpus=3 -queue 5"} {
		if !strings.Contains(line, want) {
			t.Errorf("the arguments %q lack %q", argv[3:], want)
		}
	}
}

func TestRejections(t *testing.T) {
	f := batchtest.Scripted(t, condor.Dialect(), local.Backend{})
	f.Command(t, "condor_submit", `cat "$GAT_QUEUE/rejection" >&2; exit 1`)
	f.Command(t, "condor_version", "exit 1")
	l := f.Open(t)
	defer l.Close()
	for name, class := range map[string]gat.Class{
		"over the limit of the user":          gat.Transient,
		"over the limit of a submission":      gat.Invalid,
		"against a requirement":               gat.Invalid,
		"against a requirement with a reason": gat.Invalid,
		"with an expired token":               gat.Denied,
	} {
		f.Write(t, "rejection", recorded(t, "condor_submit "+name))
		_, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
		if gat.ClassOf(err) != class || errors.Is(err, gat.ErrUnsure) {
			t.Errorf("%s: got %v, want a definite error of class %v", name, err, class)
		}
		golden.Check(t, name, err)
	}
}

func TestFacts(t *testing.T) {
	probe := recorded(t, "probe")
	facts, err := condor.Dialect().Facts(probe)
	if err != nil {
		t.Fatal(err)
	}
	want := gat.QueueInfo{Version: "23.9.6", Nodes: []string{"ep.test"}, Queues: []gat.QueueState{
		{Name: "pool", Default: true, Usable: true, State: "up", Nodes: 1, Slots: 8, FreeSlots: 7, NodeCores: 8, NodeMemory: 16000 << 20},
	}}
	want.Queues[0].Sizes = []gat.NodeSize{{Cores: 8, Memory: 16000 << 20}}
	if diff := cmp.Diff(want, facts.Info); diff != "" || facts.Largest["pool"].Cores != 8 {
		t.Errorf("largest nodes %v; description (-want +got):\n%s", facts.Largest, diff)
	}
	facts, err = condor.Dialect().Facts(probe + "== flock\nother.example.org\n")
	if err != nil || facts.Largest != nil {
		t.Errorf("with flocking: got %+v, error %v; want no limit on the size of jobs", facts, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(recorded(f, "condor_q"))
	f.Add(recorded(f, "probe"))
	f.Add("1.0 - 1.999999999\n")
	f.Fuzz(func(t *testing.T, text string) { batchtest.Parse(t, condor.Dialect(), text) })
}

func TestGrowStatus(t *testing.T) {
	t.Parallel()
	for _, listing := range []string{"condor_q", "condor_history"} {
		batchtest.GrowStatus(t, condor.Dialect(), "condor_q", recorded(t, listing))
	}
}
