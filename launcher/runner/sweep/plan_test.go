package sweep

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newSweep returns a job with the tasks 10, 20 and 30.
func newSweep(t *testing.T) *workload.Job {
	return &workload.Job{App: "true", Out: t.TempDir(), Sweep: &tasks.Sweep{Numbers: []int{10, 20, 30}}}
}

// reviewed returns the plan of a job, after its review.
func reviewed(t *testing.T, job *workload.Job) *Plan {
	t.Helper()
	p, err := NewPlan(job, nil)
	must(t, err)
	must(t, p.Review(t.Context(), filepath.Join(t.TempDir(), "state"), runtimes.App{Kind: runtimes.Command}, nil))
	return p
}

// open plans a job and opens its results.
func open(t *testing.T, job *workload.Job) *outcome {
	t.Helper()
	return openIn(t, job, &record.Out{Path: job.Out, Disk: disktest.New(t, job.Out)})
}

func openIn(t *testing.T, job *workload.Job, out *record.Out) *outcome {
	t.Helper()
	results, err := reviewed(t, job).Open("run", out)
	must(t, err)
	return results.(*outcome)
}

func ignore(record.EventData) {}

// The directory of a failed task that a selector leaves out keeps its files. With "--out ." they may be from anywhere, so
// they must not pass for results of this run.
func TestSelectorReplacesOnlyItsDirectories(t *testing.T) {
	job := newSweep(t)
	first := open(t, job)
	must(t, first.table.dir.Set(map[int]tasks.Row{0: {State: tasks.Failed, Exit: 1}, 1: {State: tasks.Failed, Exit: 1}}))
	first.Close(ignore)

	job.EarlierRun = "first"
	job.Repeat = workload.RepeatSelected
	job.Selector = []string{"20"}
	o := open(t, job)
	defer o.Close(ignore)

	var r inplace.Run
	o.AddPlaces(&r)
	for dir, want := range map[string]bool{"task-10": false, "task-20": true, "task-30": false, "task-40": false} {
		if got := r.IsToRun(dir); got != want {
			t.Errorf("%s is replaced: %t, want %t", dir, got, want)
		}
	}
}

// A rerun has workers only for the unfinished tasks.
func TestRerunSelectsTasks(t *testing.T) {
	job := newSweep(t)
	first := open(t, job)
	must(t, first.table.dir.Set(map[int]tasks.Row{0: {State: tasks.Done, Site: "lab"}, 1: {State: tasks.Done, Site: "guest-1"}}))
	first.Close(ignore)
	for _, number := range []int{10, 20} {
		must(t, os.Mkdir(filepath.Join(job.Out, tasks.Name(number)), 0o700))
	}
	if first.Conclude().Missing == nil {
		t.Error("the conclusion does not report the missing task")
	}

	job.EarlierRun = "first"
	o := open(t, job)
	o.Close(ignore)
	if !slices.Equal(o.table.run, []wire.Range{{First: 2, Count: 1}}) || job.Workers != 1 {
		t.Errorf("%d workers run %v, want one for the last task", job.Workers, o.table.run)
	}
}

// If the list of an extended sweep was lost, the results of its new tasks must not count for other values.
func TestAddedTaskWithResult(t *testing.T) {
	job := newSweep(t)
	first := open(t, job)
	must(t, first.table.dir.Set(map[int]tasks.Row{2: {State: tasks.Failed}}))
	first.Close(ignore)

	job.EarlierRun = "first"
	job.Added = 1
	p, err := NewPlan(job, nil)
	must(t, err)
	if p.Review(t.Context(), filepath.Join(t.TempDir(), "state"), runtimes.App{Kind: runtimes.Command}, nil) == nil {
		t.Error("the review accepts the row of a task that the rerun has added")
	}
	if _, err := p.Open("run", &record.Out{Path: job.Out}); err == nil {
		t.Error("Open accepts that row, which another rerun may write after the review")
	}
}
