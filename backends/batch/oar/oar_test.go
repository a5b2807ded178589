package oar_test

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
	"github.com/zorilla-grid/zorilla/backends/batch/oar"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

// eachVersion runs a test for each recorded version of OAR. The function recorded returns a named answer.
func eachVersion(t *testing.T, test func(t *testing.T, version string, recorded func(name string) string)) {
	t.Parallel()
	for _, version := range []string{"2.5.9"} {
		t.Run(version, func(t *testing.T) {
			test(t, version, func(name string) string { return batchtest.Recorded(t, "testdata/"+version+".txtar", name) })
		})
	}
}

func TestStates(t *testing.T) {
	eachVersion(t, func(t *testing.T, _ string, recorded func(string) string) {
		type end struct {
			state  gat.State
			exit   int
			reason bool
		}
		for name, jobs := range map[string]map[gat.JobID]end{
			"listing": {"6": {gat.Running, -1, false}, "7": {gat.Held, -1, true}, "8": {gat.Queued, -1, false}},
			"ended": {
				"1": {gat.Done, 0, false},
				"2": {gat.Failed, 7, false},
				"3": {gat.Failed, 128 + 9, false},
				"4": {gat.Failed, -1, true}, // reached its wall time
				"5": {gat.Cancelled, -1, false},
			},
			"unknown": {},
		} {
			text := recorded(name)
			if text != "" {
				text = "a banner\n" + text + "another banner\n"
			}
			l, err := oar.Dialect().States(text)
			if err != nil || len(l.Jobs) != len(jobs) {
				t.Fatalf("States(%s) = %+v, %v; want %d jobs", name, l, err, len(jobs))
			}
			for id, want := range jobs {
				st := l.Jobs[id]
				if got := (end{st.State, st.Exit, st.Reason != ""}); got != want || l.Names[id] != "many" {
					t.Errorf("job %s is %+v with the name %q, want %+v with the name many", id, got, l.Names[id], want)
				}
				if st.Start.IsZero() == (st.State == gat.Queued) {
					t.Errorf("job %s is %v with the expected start %v, want a time only for a queued job", id, st.State, st.Start)
				}
			}
		}
	})
}

func TestInvalidListing(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"<html>", `{"1": {"state": "Running"}`, `{"-x": {"state": "Running"}}`, `{"1": null}`} {
		if l, err := oar.Dialect().States(text); err == nil {
			t.Errorf("States(%q) = %+v, want an error", text, l)
		}
	}
}

// TestCommands runs the dialect's commands against programs that print recorded answers.
func TestCommands(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string, recorded func(string) string) {
		f := batchtest.Scripted(t, oar.Dialect(), local.Backend{})
		answer := func(name string) string { return "cat <<'END'\n" + recorded(name) + "END\n" }
		f.Command(t, "oarsub", "echo "+batch.Quote(batch.Sections(recorded("probe"))["version"][0]))
		f.Command(t, "oarnodes", "echo n1")
		f.Command(t, "oardel", answer("cancel")+"exit 1")
		l := f.Open(t)
		defer l.Close()
		if info, err := l.(gat.Describer).Describe(t.Context()); err != nil || info.Version != version || !slices.Equal(info.Nodes, []string{"n1"}) {
			t.Errorf("Describe = %+v, %v; want version %s and the node n1", info, err, version)
		}
		if err := l.Cancel(t.Context(), "8", "7", "6", "5", "999"); err != nil {
			t.Errorf("Cancel of running, ended and unknown jobs: %v", err)
		}
		for key, r := range map[string]gat.Resources{"queue": {Queue: "nope"}, "cores": {Cores: 64}, "gpus": {GPUs: 1}, "constraint": {Constraint: "nope = 1"}, "native": {}} {
			f.Command(t, "oarsub", answer(key)+"exit 8")
			ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Resources: r})
			if len(ids) > 0 || gat.ClassOf(err) != gat.Invalid || gat.KeyOf(err) != key {
				t.Errorf("Submit with %+v = %q, %v; want an error of class invalid about the key %s", r, ids, err, key)
			}
		}
		for message, want := range map[string]gat.Class{"Only at night.": gat.Invalid, "You have too many jobs.": gat.Transient} {
			f.Command(t, "oarsub", "echo '[ADMISSION RULE] "+message+"' >&2; exit 254")
			_, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
			if gat.ClassOf(err) != want || errors.Is(err, gat.ErrUnsure) || !strings.Contains(err.Error(), message) {
				t.Errorf("Submit = %v, want a definite error of class %v with the message %q", err, want, message)
			}
		}

		// This oarsub runs the job's command, which is its last argument, on two cores of one node.
		f.Write(t, "nodes", "n1\nn1\n")
		f.Command(t, "oarsub", `for command; do :; done
OAR_JOB_ID=5 OAR_NODE_FILE=$GAT_QUEUE/nodes OAR_JOB_WALLTIME_SECONDS=600 sh -c "$command"
`+answer("array"))
		out := filepath.Join(f.Dir, "out")
		ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sh", "-c", `echo $GAT_JOB $GAT_CORES $GAT_LEFT "$0"`, "a  b $(id)"}, Count: 2, Stderr: out})
		if err != nil || !slices.Equal(ids, []gat.JobID{"5", "6"}) {
			t.Errorf("Submit of an array = %q, %v; want 5 and 6", ids, err)
		}
		const want = "5 2 600 a  b $(id)\n"
		if got, err := os.ReadFile(out); string(got) != want {
			t.Errorf("the job printed %q (%v), want %q", got, err, want)
		}
	})
}

// Cancel deletes the jobs that want no warning. It holds or signals the others until none can start or is running,
// and then deletes all jobs.
func TestCancelSignalsFirst(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("timeout"); err != nil {
		t.Skip(err)
	}
	f := batchtest.Scripted(t, oar.Dialect(), local.Backend{})
	f.Command(t, "oarsub", "")
	f.Command(t, "sleep", "")
	f.Command(t, "oarhold", `case $(grep -c . "$GAT_QUEUE/calls") in
1) echo "[5] Hold request was sent to the OAR server." ;;
2) echo "/!\ Cannot hold 5 : the job is not in the right state (try '-r' option)." >&2 ;;
esac`)
	f.Command(t, "oardel", `echo "$1" >>"$GAT_QUEUE/calls"
[ "$(grep -c . "$GAT_QUEUE/calls")" != 4 ] || echo "The job 5 was notified to checkpoint itself on n1."`)
	l := f.Open(t)
	defer l.Close()
	if err := l.Cancel(t.Context(), "5", "6"); err != nil {
		t.Fatal(err)
	}
	const want = "--sql\n-c\n-c\n-c\n-c\n5\n"
	if got, err := os.ReadFile(filepath.Join(f.Dir, "calls")); string(got) != want {
		t.Errorf("oardel got the first arguments %q (%v), want %q", got, err, want)
	}
}

func TestRequest(t *testing.T) {
	t.Parallel()
	for want, r := range map[string]gat.Resources{
		"-l nodes=1/core=1":                   {},
		"-l nodes=1/core=8,walltime=26:00:00": {Cores: 8, Walltime: 26 * time.Hour},
		"-l nodes=1/gpu=2":                    {Cores: 8, GPUs: 2},
		"--signal=15 --checkpoint=15":         {Warning: time.Minute},
		"-l nodes=1":                          {Cores: 8, Exclusive: true},
		"--queue=q --project=a --property=mem > 1 -t besteffort": {Queue: "q", Account: "a", Constraint: "mem > 1", Native: []string{"-t besteffort"}},
	} {
		argv, err := oar.Dialect().Submit(&batch.Job{Name: "n", Count: 1, Spec: gat.JobSpec{Resources: r}})
		if err != nil || !strings.HasSuffix(strings.Join(argv, " "), want) {
			t.Errorf("Submit(%+v) = %q, %v; want it to end with %q", r, argv, err, want)
		}
	}
}

func FuzzParsers(f *testing.F) {
	for _, name := range []string{"listing", "ended", "probe", "array"} {
		f.Add(batchtest.Recorded(f, "testdata/2.5.9.txtar", name))
	}
	f.Fuzz(func(t *testing.T, text string) { batchtest.Parse(t, oar.Dialect(), text) })
}
