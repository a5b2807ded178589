package pbs_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

func fake(t *testing.T) *batchtest.Fake {
	return batchtest.PBS(t, pbs.Dialect(), local.Backend{})
}

func TestConformance(t *testing.T) {
	t.Parallel()
	fake(t).Conformance(t)
}

// pbsdsh.c exits with 0 whatever happens to its command. It only prints the command's status, or that it could not start it.
func TestFailureOnOtherNode(t *testing.T) {
	t.Parallel()
	for said, want := range map[string]int{
		"": 5, // the fake runs the command
		"pbsdsh: task 0x0000000A exit status 265":                                      137,
		"pbsdsh: task 0x0000000A exit status 9\npbsdsh: task 0x0000000B exit status 2": 9,
		"error 15010 on spawn": 117,
	} {
		f := fake(t)
		if said != "" {
			f.Command(t, "pbsdsh", "echo '"+said+"'")
		}
		l := f.Open(t)
		defer l.Close()

		ids, err := l.Submit(t.Context(), gat.JobSpec{
			Argv:      []string{"/bin/sh", "-c", `exit $((5 * GAT_NODE))`},
			Resources: gat.Resources{Shape: gat.Multi, Nodes: 2, Walltime: time.Minute},
		})
		if err != nil {
			t.Fatal(err)
		}
		st := batchtest.Await(t, l, ids[0], func(st gat.JobStatus) bool { return st.State.Final() })
		if st.Exit != want {
			t.Errorf("pbsdsh printed %q: the job is %v, want exit status %d", said, st, want)
		}
	}
}

// A multi-node job runs its command once on each node. It uses pbsdsh, which has no standard input, if the
// job has no private data. Otherwise it uses ssh, and does not run at all if ssh is denied.
func TestMulti(t *testing.T) {
	t.Parallel()
	large := make([]byte, 1<<20)
	rand.Read(large)
	for name, files := range map[string][]gat.JobFile{"small": nil, "with a file": {{Name: "file", Mode: 0o600}}, "large": {{Name: "large", Mode: 0o600, Data: large}}, "no keys": {{Name: "file", Mode: 0o600}}} {
		f := fake(t)
		if name == "no keys" {
			f.Write(t, "fault-ssh", "255\nPermission denied (publickey).\n")
		}
		l := f.Open(t)
		defer l.Close()
		out := filepath.Join(f.Dir, "out")
		ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sh", "-c", `echo "$GAT_JOB $GAT_NODE $GAT_CORES ${GAT_MEMORY-none}"; ! [ -e large ] || exit 4`}, Stderr: out, Files: files,
			Resources: gat.Resources{Shape: gat.Multi, Nodes: 2, Walltime: time.Minute}})
		if err != nil {
			t.Fatal(err)
		}
		st := batchtest.Await(t, l, ids[0], func(st gat.JobStatus) bool { return st.State.Final() })
		if want := map[string]int{"large": 4, "no keys": 117}[name]; st.Exit != want || (want == 117 && !strings.Contains(st.Reason, "shared=")) {
			t.Errorf("%s: the job is %v, want exit status %d", name, st, want)
		}
		if by := strings.Join(f.Commands(t), "\n"); strings.Contains(by, "pbsdsh") != (files == nil) {
			t.Errorf("%s: pbsdsh must be used exactly for jobs without files; the commands were %.300q", name, by)
		}
		if name == "no keys" {
			if _, err := os.Stat(out); err == nil {
				t.Error("the job ran although one of its nodes is unreachable")
			}
			continue
		}
		text, err := os.ReadFile(out)
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Split(strings.TrimSpace(string(text)), "\n")
		slices.Sort(got)
		if want := []string{"1.pbs0 0 2 none", "1.pbs0 1 2 none"}; !slices.Equal(got, want) {
			t.Errorf("%s: the nodes printed %q, want %q", name, got, want)
		}
	}
}
