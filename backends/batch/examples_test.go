//go:build unix

package batch_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

// TestExampleAnswers runs the commands of each example against programs that print a scheduler's answers.
// The answers are from manuals and from other programs that read them.
func TestExampleAnswers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, submit, status, cancel string
		submitted, listed            string
		none                         string // shell code for the status command without jobs
		gone                         string // the errors of cancelling an ended and an unknown job
		running, failed              gat.JobID
	}{
		{
			name: "lsf", submit: "bsub", status: "bjobs", cancel: "bkill",
			submitted: "Job <811> is submitted to default queue <normal>.\n",
			listed:    "811|0|RUN|-|many|-\n810|2|EXIT|7|other[2]|-\n",
			none:      "echo No job found >&2; exit 255",
			gone:      "Job <810[2]>: Job has already finished\nJob <9>: No matching job found\n",
			running:   "811", failed: "810[2]",
		},
		{
			name: "torque", submit: "qsub", status: "qstat", cancel: "qdel",
			submitted: "17.head\n",
			listed: "Job Id: 16.head\n    Job_Name = other\n    Job_Owner = user@head\n    job_state = C\n    exit_status = 7\n\n" +
				"Job Id: 17.head\n    Job_Name = many\n    Job_Owner = user@head\n    job_state = R\n\n",
			gone:    "qdel: Request invalid for state of job MSG=invalid state for job - COMPLETE 16.head\nqdel: nonexistent job id: 9\n",
			running: "17.head", failed: "16.head",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := batchtest.Scripted(t, exampleDialect(t, c.name), local.Backend{})
			f.Command(t, "id", "echo user")
			f.Command(t, c.submit, "cat >/dev/null; printf %s '"+c.submitted+"'")
			f.Command(t, c.status, "printf %s '"+c.listed+"'")
			f.Command(t, c.cancel, "printf %s '"+c.gone+"' >&2; exit 1")
			l := f.Open(t)
			defer l.Close()
			find := func() ([]gat.JobStatus, error) { return l.(gat.Finder).Find(t.Context(), "many", time.Now()) }

			all, err := l.Status(t.Context(), c.failed)
			if err != nil || all[0].State != gat.Failed || all[0].Exit != 7 {
				t.Errorf("Status = %v, %v; want failed with status 7", all, err)
			}
			ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Name: "many"})
			if err != nil || !slices.Equal(ids, []gat.JobID{c.running}) {
				t.Errorf("Submit = %q, %v; want %s", ids, err, c.running)
			}
			if found, err := find(); err != nil || len(found) != 1 || found[0].ID != c.running || found[0].State != gat.Running {
				t.Errorf("Find = %v, %v; want the running job %s", found, err, c.running)
			}
			if err := l.Cancel(t.Context(), c.failed, "9"); err != nil {
				t.Errorf("Cancel of jobs that are gone: %v", err)
			}
			f.Command(t, c.status, c.none)
			if found, err := find(); err != nil || len(found) > 0 {
				t.Errorf("Find without jobs = %v, %v", found, err)
			}
			f.Command(t, c.status, "exit 1")
			if _, err := find(); gat.ClassOf(err) != gat.Transient {
				t.Errorf("Find with a failing status command: got %v, want a transient error", err)
			}
		})
	}
}

// LSF's Configuration Reference describes the variables with which a user chooses defaults. LSB_DEFAULTPROJECT names the
// project that is charged. bsub must get those, but not the variables of a job in which Zorilla was started.
func TestLSFKeepsDefaults(t *testing.T) {
	t.Parallel()
	defaults := []string{"LSB_DEFAULTPROJECT=p", "LSB_DEFAULTQUEUE=q", "LSB_DEFAULT_JOBGROUP=/j", "LSB_DEFAULT_USERGROUP=u"}
	f := batchtest.Scripted(t, exampleDialect(t, "lsf"), local.Backend{})
	f.Env = append([]string{"LSB_JOBID=5", "LSB_QUEUE=other"}, defaults...)
	f.Command(t, "bsub", `cat >/dev/null; env | grep ^LSB_ >"$GAT_QUEUE/given"; echo 'Job <811> is submitted'`)
	l := f.Open(t)
	defer l.Close()

	_, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
	if err != nil {
		t.Fatal(err)
	}
	given, err := os.ReadFile(filepath.Join(f.Dir, "given"))
	if err != nil {
		t.Fatal(err)
	}
	if got := slices.Sorted(strings.FieldsSeq(string(given))); !slices.Equal(got, defaults) {
		t.Errorf("bsub got %q, want %q", got, defaults)
	}
}

// A recordedSite runs an example dialect against programs that repeat the answers of a real server.
type recordedSite struct {
	gat.Login
	answer func(program, recording string, status int)
}

func openRecorded(t *testing.T, name string) recordedSite {
	t.Parallel()
	f := batchtest.Scripted(t, exampleDialect(t, name), local.Backend{})
	f.Command(t, "id", "echo me")
	answer := func(program, recording string, status int) {
		text := ""
		stream := 1
		if recording != "" {
			text = batchtest.Recorded(t, "testdata/examples.txtar", recording)
		}
		if status != 0 {
			stream = 2
		}
		f.Command(t, program, fmt.Sprintf("cat >&%d <<'END'\n%sEND\nexit %d", stream, text, status))
	}

	for _, program := range []string{"qsub", "bsub"} {
		answer(program, "", 1)
	}
	l := f.Open(t)
	t.Cleanup(func() { l.Close() })
	return recordedSite{l, answer}
}

func TestRecordedTorque(t *testing.T) {
	s := openRecorded(t, "torque")
	s.answer("qstat", "qstat", 0)
	if all, err := s.Status(t.Context(), "27.head"); err != nil || !all[0].State.Final() {
		t.Errorf("Status = %v, %v; want an ended job", all, err)
	}

	for recording, status := range map[string]int{"qdel ended": 170, "": 153} {
		s.answer("qdel", recording, status)
		if err := s.Cancel(t.Context(), "999.head"); err != nil {
			t.Errorf("Cancel with exit status %d: %v", status, err)
		}
	}

	s.answer("qsub", "qsub unknown queue", 172)
	_, err := s.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Name: "x"})
	if err == nil || gat.ClassOf(err) == gat.Transient {
		t.Errorf("Submit to an unknown queue: got %v, want an error that is not transient", err)
	}
}

func TestRecordedVolclava(t *testing.T) {
	s := openRecorded(t, "volclava")
	s.answer("bjobs", "bjobs", 0)
	s.answer("bsub", "bsub", 0)
	ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Name: "x", Count: 2})
	if err != nil || !slices.Equal(ids, []gat.JobID{"1[1]", "1[2]"}) {
		t.Errorf("Submit = %q, %v; want two tasks of job 1", ids, err)
	}

	find := func() ([]gat.JobStatus, error) { return s.Login.(gat.Finder).Find(t.Context(), "x", time.Now()) }
	if found, err := find(); err != nil || len(found) != 2 || found[1].State != gat.Running {
		t.Errorf("Find = %v, %v; want two running jobs", found, err)
	}
	s.answer("bjobs", "bjobs none", 254)
	if found, err := find(); err != nil || len(found) > 0 {
		t.Errorf("Find without jobs = %v, %v", found, err)
	}

	s.answer("bkill", "bkill unknown", 255)
	if err := s.Cancel(t.Context(), "99999"); err != nil {
		t.Errorf("Cancel of an unknown job: %v", err)
	}
}

func exampleDialect(t *testing.T, name string) *batch.Dialect {
	t.Helper()
	var sites struct {
		Dialect map[string]gat.CustomDialect
	}
	text, err := os.ReadFile(filepath.Join("../../examples/dialects", name+".toml"))
	if err == nil {
		err = toml.Unmarshal(text, &sites)
	}
	if err != nil {
		t.Fatal(err)
	}
	cfg := sites.Dialect[name]
	cfg.Name = name
	return custom(t, cfg)
}
