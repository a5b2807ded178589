package sweep

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// sweepOverFiles returns a sweep in dir whose two tasks have the files "a" and "b", and share the file "shared".
func sweepOverFiles(dir, out string) *workload.Job {
	job := &workload.Job{
		Dir:    dir,
		Out:    out,
		App:    "cat",
		Args:   []string{"{}"},
		Inputs: []workload.Input{{Src: filepath.Join(dir, "shared"), Dst: "shared"}},
		Sweep:  &tasks.Sweep{Params: []tasks.Param{{Values: []string{"a", "b"}}}},

		Secrets: project.NewSecrets(dir, nil, nil), // dir may be below a hidden directory of the user's home
	}
	job.Request.Spec.Command = []string{"cat", "{}"}
	job.Request.Spec.Env = []string{"SEED=1"}
	return job
}

// finishSweep records the inputs of a job as its run does, and then marks all tasks as done.
func finishSweep(t *testing.T, job *workload.Job) {
	out, err := record.LockOut(job.Out, 0)
	must(t, err)
	defer out.Close()
	out.Disk = disktest.New(t, job.Out)
	opened, err := reviewed(t, job).Open(someRun, out)
	must(t, err)

	o := opened.(*outcome)
	state := t.TempDir()
	events := record.NewEmitter(someRun, nil, nil)
	defer events.Close()
	r := &Run{receiver: new(receiver), job: job, outcome: o, table: o.table, pass: o.pass, env: kind.Env{Record: &record.Dir{Path: state}, Out: out, Events: events}}
	_, err = r.Freeze(t.Context(), &inputs.Reader{
		Job:      job,
		App:      runtimes.App{Kind: runtimes.Command},
		Dir:      state,
		RunsDir:  filepath.Join(state, "runs"),
		OutDir:   job.Out,
		Generate: o.plan.Generate,
		Adapter:  inputs.NewAdapter(job, ""),
		Emit:     ignore,
	})
	must(t, err)
	must(t, r.snapshot.data.Close())

	rows := make(map[int]tasks.Row)
	for index := range job.Sweep.Count() {
		rows[index] = tasks.Row{State: tasks.Done, Site: "lab", Run: someRun}
		disktest.Write(t, job.Out, map[string]string{o.table.dirName(uint32(index)) + "/stdout": ""})
	}
	must(t, o.table.dir.Set(rows))
	o.Close(ignore)
}

// beginRerun writes the decisions of a rerun to the table. The rerun need not have a task to run.
func beginRerun(t *testing.T, job *workload.Job) {
	p, err := NewPlan(job, nil)
	must(t, err)
	err = p.Review(t.Context(), filepath.Join(t.TempDir(), "state"), runtimes.App{Kind: runtimes.Command}, nil)

	var opened kind.Results
	if err == nil {
		opened, err = p.Open("rerun", lockOut(t, job, disktest.New(t, job.Out)))
	}
	if _, isIdle := errors.AsType[*kind.IdleError](err); !isIdle {
		must(t, err)
		opened.Close(ignore)
	}
}

func TestOutdatedResultsNeedChoice(t *testing.T) {
	dir := t.TempDir()
	out := t.TempDir()
	disktest.Write(t, dir, map[string]string{"a": "a", "b": "b", "shared": "shared"})
	finishSweep(t, sweepOverFiles(dir, out))
	disktest.Write(t, dir, map[string]string{"shared": "edited"})

	job := sweepOverFiles(dir, out)
	job.EarlierRun = someRun
	p, err := NewPlan(job, nil)
	must(t, err)
	err = p.Review(t.Context(), filepath.Join(t.TempDir(), "state"), runtimes.App{Kind: runtimes.Command}, nil)
	_, needsChoice := errors.AsType[*kind.OutdatedError](err)
	if !needsChoice {
		t.Errorf("got the error %v, want an OutdatedError", err)
	}
}

// A rerun repeats a task whose own input has changed. A change that concerns all tasks only marks their results.
func TestOutdatedResults(t *testing.T) {
	const current, marked, repeated = "current", "marked", "repeated"
	write := func(name, content string) func(*testing.T, *workload.Job) {
		return func(t *testing.T, job *workload.Job) { disktest.Write(t, job.Dir, map[string]string{name: content}) }
	}

	for name, tt := range map[string]struct {
		change func(*testing.T, *workload.Job)
		repeat workload.Repeat
		want   []string
	}{
		"own file is rewritten":    {change: write("a", "a"), want: []string{current, current}},
		"shared file is rewritten": {change: write("shared", "shared"), repeat: workload.RepeatOutdated, want: []string{current, current}},
		"own file":                 {change: write("b", "edited"), want: []string{current, repeated}},
		"shared file":              {change: write("shared", "edited"), want: []string{marked, marked}},
		"shared file, on request":  {change: write("shared", "edited"), repeat: workload.RepeatOutdated, want: []string{repeated, repeated}},
		"own file is removed": {
			change: func(t *testing.T, job *workload.Job) { must(t, os.Remove(job.Path("a"))) },
			want:   []string{marked, current},
		},
		"command": {
			change: func(_ *testing.T, job *workload.Job) { job.Request.Spec.Command[0] = "tac" },
			want:   []string{marked, marked},
		},
		"variable": {
			change: func(_ *testing.T, job *workload.Job) { job.Request.Spec.Env[0] = "SEED=2" },
			want:   []string{marked, marked},
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			out := t.TempDir()
			disktest.Write(t, dir, map[string]string{"a": "a", "b": "b", "shared": "shared"})
			finishSweep(t, sweepOverFiles(dir, out))

			job := sweepOverFiles(dir, out)
			job.EarlierRun = someRun
			job.Repeat = tt.repeat
			job.KeepOutdated = tt.repeat == ""
			tt.change(t, job)
			beginRerun(t, job)

			table, err := results.ReadTable(out, job.Sweep)
			must(t, err)
			defer table.Close()
			got := []string{current, current}
			for index := range got {
				if row := table.Row(index); row.State != tasks.Done {
					got[index] = repeated
				} else if row.Outdated != "" {
					got[index] = marked
				}
			}
			if !slices.Equal(got, tt.want) {
				t.Errorf("the results are %q, want %q", got, tt.want)
			}
		})
	}
}
