//go:build unix

package batch_test

import (
	"os"
	"path/filepath"
	"slices"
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
