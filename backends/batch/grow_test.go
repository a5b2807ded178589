package batch_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/backends/batch/prun"
	"github.com/zorilla-grid/zorilla/backends/batch/sge"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// firstArray holds what each fake scheduler prints for its first job, if that is an array of two.
var firstArray = map[string]string{"slurm": "1", "sge": "1.1-2:1", "pbs": "1[].pbs0"}

// TestGrow submits, lists and cancels jobs with the scripts that Grow returns, as a hub does.
func TestGrow(t *testing.T) {
	t.Parallel()
	for name, fake := range map[string]func(testing.TB, *batch.Dialect, gat.Backend) *batchtest.Fake{"slurm": batchtest.Slurm, "sge": batchtest.SGE, "pbs": batchtest.PBS} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			skip.UnlessLinux(t, "the fake scheduler needs setsid and /proc")
			dialect := map[string]func() *batch.Dialect{"slurm": slurm.Dialect, "sge": sge.Dialect, "pbs": pbs.Dialect}[name]()
			f := fake(t, dialect, local.Backend{})
			l := f.Open(t)
			t.Cleanup(func() { l.Close() })
			mark := filepath.Join(t.TempDir(), "mark")
			spec := gat.JobSpec{Name: "zorilla-x", Argv: []string{"/bin/sh", "-c", `echo $GAT_JOB >>"$1"; exec sleep 1000`, "sh", mark}, Count: 7}
			script := filepath.Join(t.TempDir(), "it's a script")
			g, err := l.(gat.Grower).Grow(t.Context(), spec, script)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(script, g.Script, 0o600); err != nil {
				t.Fatal(err)
			}
			// A hub's environment differs from that of the login.
			env := append(os.Environ(), "GAT_QUEUE="+f.Dir, "PATH="+filepath.Join(filepath.Dir(f.Dir), "bin")+":"+os.Getenv("PATH"))
			run := func(text string, args ...string) (string, error) {
				cmd := exec.Command("/bin/sh", append([]string{"-s", "--"}, args...)...)
				cmd.Dir = "/"
				cmd.Env = env
				cmd.Stdin = strings.NewReader(text)
				out, err := cmd.Output()
				return string(out), err
			}
			must := func(text string, args ...string) string {
				t.Helper()
				out, err := run(text, args...)
				if err != nil {
					t.Fatalf("%q: %v", args, err)
				}
				return out
			}
			f.Write(t, "banner", "Welcome to the cluster, 12 nodes are down.\n")
			ids := strings.Fields(must(g.Submit, "2"))
			if len(ids) != 2 || !dialect.ID(gat.JobID(ids[0])) || ids[0] == ids[1] {
				t.Fatalf("submitting two jobs returned the IDs %q", ids)
			}
			if ids[0] != string(dialect.IDs(firstArray[name], &batch.Job{Count: 2})[0]) {
				t.Errorf("got the IDs %q, want those of one array", ids)
			}
			until(t, "both jobs run and print their IDs", func() bool {
				b, _ := os.ReadFile(mark)
				got := strings.Fields(string(b))
				slices.Sort(got)
				return slices.Equal(got, ids)
			})
			f.Write(t, "hold", "")
			waits := strings.TrimSpace(must(g.Submit, "1"))
			array, err := l.Submit(t.Context(), gat.JobSpec{Name: "other", Argv: []string{"/bin/true"}, Count: 3})
			if err != nil {
				t.Fatal(err)
			}
			states := func() map[string]string {
				all := make(map[string]string)
				for line := range strings.Lines(must(g.Status, append(ids, waits)...)) {
					f := strings.Fields(line)
					if len(f) != 2 {
						t.Fatalf("malformed status line %q", line)
					}
					all[f[0]] = f[1]
				}
				return all
			}
			got := states()
			want := map[string]string{ids[0]: "running", ids[1]: "running", waits: "queued"}
			for _, id := range array {
				want[string(id)] = "queued"
			}
			for id, state := range want {
				if got[id] != state {
					t.Errorf("job %s is %q, want %q, of %v", id, got[id], state, got)
				}
			}
			must(g.Cancel, ids[0], waits, string(array[1]))
			until(t, "only the cancelled jobs have ended", func() bool {
				got := states()
				over := func(id string) bool { return got[id] == "" || got[id] == "done" || got[id] == "cancelled" }
				return over(ids[0]) && over(waits) && over(string(array[1])) && got[ids[1]] == "running" && got[string(array[0])] == "queued"
			})
			must(g.Cancel, ids[0], ids[1], string(array[0]), string(array[2])) // ids[0] has already ended
			for _, tool := range []string{"squeue", "qstat", "scancel", "qdel", "sbatch", "qsub", "qselect"} {
				f.Write(t, "fault-"+tool, "1\nthe controller does not answer\n")
			}
			for what, text := range map[string]string{"submit": g.Submit, "status": g.Status, "cancel": g.Cancel} {
				if out, err := run(text, "1"); err == nil {
					t.Errorf("%s succeeded with the output %q although the scheduler is down", what, out)
				}
			}
		})
	}
}

// The hub's script divides its jobs into arrays of the site's maximum size, unless their shape forbids arrays.
func TestGrowShapes(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the fake scheduler needs setsid and /proc")
	for shape, want := range map[gat.Shape][]string{
		gat.Array:  {"1_1", "1_2", "2_1", "2_2", "3"},
		gat.Single: {"1", "2", "3", "4", "5"},
	} {
		t.Run(shape.String(), func(t *testing.T) {
			t.Parallel()
			f := batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
			f.Write(t, "config", "MaxArraySize = 3\n")
			l := f.Open(t)
			defer l.Close()

			mark := filepath.Join(t.TempDir(), "mark")
			script := filepath.Join(t.TempDir(), "script")
			spec := gat.JobSpec{Argv: []string{"/bin/sh", "-c", `echo $GAT_JOB >>"$1"`, "sh", mark}, Resources: gat.Resources{Shape: shape}}
			g, err := l.(gat.Grower).Grow(t.Context(), spec, script)
			if err != nil {
				t.Fatal(err)
			}
			err = os.WriteFile(script, g.Script, 0o600)
			if err != nil {
				t.Fatal(err)
			}

			cmd := exec.Command("/bin/sh", "-s", "5")
			cmd.Stdin = strings.NewReader(g.Submit)
			cmd.Env = append(os.Environ(), "GAT_QUEUE="+f.Dir, "PATH="+filepath.Join(filepath.Dir(f.Dir), "bin")+":"+os.Getenv("PATH"),
				"SLURM_ARRAY_JOB_ID=77", "SLURM_ARRAY_TASK_ID=7") // the hub may itself run in an array
			out, err := cmd.Output()
			if err != nil || !slices.Equal(strings.Fields(string(out)), want) {
				t.Fatalf("got the IDs %q, %v; want %q", out, err, want)
			}
			until(t, "each job prints the ID that the script printed", func() bool {
				b, _ := os.ReadFile(mark)
				return slices.Equal(slices.Sorted(strings.FieldsSeq(string(b))), want)
			})
		})
	}
}

// Grow returns ErrCannot for multi-node jobs and for dialects without such scripts.
func TestGrowUnsupported(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	_, err := q.Login.(gat.Grower).Grow(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Resources: gat.Resources{Shape: gat.Multi, Nodes: 2}}, "/tmp/script")
	if !errors.Is(err, gat.ErrCannot) {
		t.Errorf("multi-node job: got %v, want ErrCannot", err)
	}
	l := batchtest.PRun(t, prun.Dialect(), local.Backend{}).Open(t)
	defer l.Close()
	if _, err := l.(gat.Grower).Grow(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}}, "/tmp/script"); !errors.Is(err, gat.ErrCannot) {
		t.Errorf("prun: got %v, want ErrCannot", err)
	}
}

// until waits up to 30 seconds for a condition.
func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !holds(); {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
		<-time.After(20 * time.Millisecond)
	}
}
