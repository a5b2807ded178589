package view_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

var halfBusy = tasks.Usage{CPU: 1, Memory: 100}

// finishedSweep returns a run whose two tasks have succeeded.
func finishedSweep(t *testing.T, state *record.State) *viewtest.Run {
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(2))
	r.At(2, ended("lab", record.TaskEnded{Task: 1, Seconds: 2, Usage: halfBusy, Result: "1"}, record.TaskEnded{Task: 2, Seconds: 4, Result: "2"}))
	r.WriteFile("task-1/stdout", "1")
	r.End(4, record.OutcomeOK)
	return r
}

// rerunOf returns a rerun in out that keeps task 1 of a [finishedSweep], repeats task 2, and adds task 3, which fails.
func rerunOf(t *testing.T, state *record.State, first *viewtest.Run, out string) *viewtest.Run {
	header := record.Header{Time: first.Started.Add(time.Minute), Out: out, First: &record.FirstRun{Run: first.Name}}
	header.SweepCommand = []string{"present"}
	kept := map[string]record.TaskTotal{first.Name: {Tasks: 1, Seconds: 2}}
	started := record.RunStarted{Sweep: &record.SweepStarted{Tasks: 3, Done: 1, EarlierRun: first.Name, Kept: kept}}

	r := viewtest.NewRunFrom(t, state, header, started, array(3))
	writeState(t, out, array(3), map[int]tasks.Row{
		1: {State: tasks.Done, Seconds: 2, Usage: halfBusy, Result: "1", Site: "lab", Run: first.Name, Outdated: "sim"},
	})
	r.At(8, ended("das", record.TaskEnded{Task: 2, Seconds: 8, Usage: halfBusy, Result: "0"}, record.TaskEnded{Task: 3, Seconds: 1, Exit: 1}))
	r.End(9, record.OutcomeApp)
	return r
}

func TestEveryRunShowsThePresentSweep(t *testing.T) {
	state := newState(t)
	first := finishedSweep(t, state)
	wasOpen := open(t, state, first.Name)
	rerun := rerunOf(t, state, first, first.Out)
	update(t, wasOpen)

	for _, run := range []*view.Run{wasOpen, open(t, state, first.Name), open(t, state, rerun.Name)} {
		o := run.Overview(10)
		check(t, "run, command, runs, done, total", fmt.Sprintln(o.Run, o.Command, o.Runs, o.Done, o.Total), fmt.Sprintln(rerun.Name, "present", 2, 2, 3))
		check(t, "core time", o.CoreTime, record.CoreTime{Allocated: 15, Results: 10, Replaced: 4, Failed: 1})

		results, _ := run.Results("", 10)
		check(t, "lowest", numbers(results.Lowest), []int{2, 1})
		check(t, "outdated", results.Outdated, 1)

		e := run.Efficiency(10)
		check(t, "measured tasks and sites", []int{e.Total.Count, len(e.Largest), len(e.Sites)}, []int{2, 2, 2})
		check(t, "efficiency", e.Efficiency, o.Efficiency)
	}
}

func TestRerunInCopyIsAnotherSweep(t *testing.T) {
	state := newState(t)
	first := finishedSweep(t, state)
	copied := t.TempDir()
	if err := os.CopyFS(copied, os.DirFS(first.Out)); err != nil {
		t.Fatal(err)
	}
	rerun := rerunOf(t, state, first, copied)

	check(t, "run of the original", open(t, state, first.Name).Overview(1).Run, first.Name)
	check(t, "core time of the copy", open(t, state, rerun.Name).Overview(1).CoreTime.Results, 10)
}

func TestReusedDirectoryIsNotShown(t *testing.T) {
	state := newState(t)
	first := finishedSweep(t, state)
	run := open(t, state, first.Name)
	if err := os.RemoveAll(first.Out); err != nil {
		t.Fatal(err)
	}
	other := viewtest.NewRunFrom(t, state, record.Header{Time: time.Now(), Out: first.Out}, record.RunStarted{}, array(2))
	other.WriteFile("task-1/stdout", "of the other")
	other.WriteFile("task-1/result", "of the other")
	other.WriteFile(record.RecordPath(other.Name, record.ProvenanceName), fmt.Sprintf(`{"v":1,"run":%q}`, other.Name))
	update(t, run)

	if o := run.Overview(1); !o.OutGone || o.Out != "" || o.CanRerun || o.Run != first.Name {
		t.Errorf("overview: %+v", o)
	}
	if d, err := run.Detail(t.Context(), 1, 100); err != nil || d.Problem == "" || d.Stdout.Size > 0 || len(d.Files) > 0 {
		t.Errorf("task 1: %+v, %v", d, err)
	}
	for _, name := range []string{"stdout", "result"} {
		if _, err := run.OpenFile(1, name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("open %s: %v, want ErrNotExist", name, err)
		}
	}
	check(t, "provenance", len(run.Provenance(10).Runs), 0)
}

func TestTasksSkippedByIdleRerun(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(2))
	r.At(1, ended("lab", record.TaskEnded{Task: 1}, record.TaskEnded{Task: 2, Exit: 1}))
	r.End(2, record.OutcomeApp)
	run := open(t, state, r.Name)
	writeState(t, r.Out, array(2), map[int]tasks.Row{1: {State: tasks.Done}, 2: {State: tasks.Skipped}})
	update(t, run)

	o := run.Overview(1)
	check(t, "total, done, failed", []int{o.Total, o.Done, o.Failed}, []int{1, 1, 0})
}

func TestEarlierRunThatNeedsAnotherVersion(t *testing.T) {
	state := newState(t)
	header := record.Header{Time: time.Now(), Out: t.TempDir(), Version: "v9.0.0", Build: "99"}
	first := viewtest.NewRunFrom(t, state, header, record.RunStarted{}, array(2))
	if err := os.WriteFile(filepath.Join(first.Path, record.SavedPrefix+"keys"), []byte(`{"v": 99}`), 0o600); err != nil {
		t.Fatal(err)
	}
	first.Kill()

	o := open(t, state, rerunOf(t, state, first, first.Out).Name).Overview(10)
	check(t, "unsettled", o.Unsettled, []view.Unsettled{{Run: first.Name, CanAttach: true, NeedsVersion: "v9.0.0"}})
}
