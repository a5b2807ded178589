package sweep

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// sweepWithRows returns the rerun of a sweep whose tasks have the given states. Each ended task has a result file.
func sweepWithRows(t *testing.T, states ...tasks.State) *workload.Job {
	job := newSweep(t)
	rows := make(map[int]tasks.Row)
	for index, state := range states {
		rows[index] = tasks.Row{State: state}
		if state.Ended() {
			rows[index] = tasks.Row{State: state, Site: "lab", Run: "first"}
			disktest.Write(t, job.Out, map[string]string{tasks.Name(job.Sweep.Number(index)) + "/result": "result"})
		}
	}

	first := open(t, job)
	must(t, errors.Join(first.table.dir.ListFiles(rows, nil), first.table.dir.Set(rows)))
	first.Close(ignore)

	job.EarlierRun = "first"
	return job
}

func TestTasksOfRerun(t *testing.T) {
	const done, failed, waiting, skipped = tasks.Done, tasks.Failed, tasks.Waiting, tasks.Skipped
	for name, tt := range map[string]struct {
		before []tasks.State
		change func(*testing.T, *workload.Job)
		want   []tasks.State // at the start of the rerun, which runs the failed and the waiting tasks
	}{
		"unfinished tasks": {
			before: []tasks.State{done, failed, waiting},
			want:   []tasks.State{done, failed, waiting},
		},
		"all tasks": {
			before: []tasks.State{done, done, failed},
			change: func(_ *testing.T, job *workload.Job) { job.Repeat = workload.RepeatAll },
			want:   []tasks.State{waiting, waiting, failed},
		},
		"results with unknown inputs": {
			before: []tasks.State{done, done, failed},
			change: func(_ *testing.T, job *workload.Job) { job.Repeat = workload.RepeatOutdated },
			want:   []tasks.State{waiting, waiting, failed},
		},
		"a take-over repeats nothing": {
			before: []tasks.State{done, done, waiting},
			change: func(_ *testing.T, job *workload.Job) {
				job.Repeat = workload.RepeatAll
				job.Resume = true
			},
			want: []tasks.State{done, done, waiting},
		},
		"deleted result": {
			before: []tasks.State{done, done, done},
			change: func(t *testing.T, job *workload.Job) { must(t, os.Remove(filepath.Join(job.Out, "task-20", "result"))) },
			want:   []tasks.State{done, waiting, done},
		},
		"tasks that are no longer named": {
			before: []tasks.State{done, failed, waiting},
			change: func(_ *testing.T, job *workload.Job) { job.Unnamed = []int{0, 1} },
			want:   []tasks.State{done, skipped, waiting},
		},
		"task that is named again": {
			before: []tasks.State{done, skipped, skipped},
			change: func(_ *testing.T, job *workload.Job) { job.Unnamed = []int{2} },
			want:   []tasks.State{done, waiting, skipped},
		},
	} {
		t.Run(name, func(t *testing.T) {
			job := sweepWithRows(t, tt.before...)
			if tt.change != nil {
				tt.change(t, job)
			}
			o := open(t, job)
			defer o.Close(ignore)

			for index, want := range tt.want {
				runs := slices.ContainsFunc(o.table.run, func(r wire.Range) bool { return r.First <= uint32(index) && uint32(index) < r.First+r.Count })
				if got := o.table.dir.Row(index).State; got != want || runs != (want == failed || want == waiting) {
					t.Errorf("index %d: the task is %s, and runs: %v; want it to be %s", index, got, runs, want)
				}
			}
		})
	}
}

// A rerun must not start if the table may still list the tasks that it repeats as done.
func TestRerunNeedsItsRows(t *testing.T) {
	disktest.EachFailure(t, func(t *testing.T, n int) *disktest.Disk {
		job := sweepWithRows(t, tasks.Done, tasks.Done, tasks.Done)
		job.Repeat = workload.RepeatAll
		disk := disktest.New(t, job.Out)
		disk.FailAt(n)

		results, err := reviewed(t, job).Open("run", lockOut(t, job, disk))
		if (err != nil) != disk.HasFailed() {
			t.Errorf("got the error %v; a sync has failed: %v", err, disk.HasFailed())
		}
		if err == nil {
			disk.FailAt(0)
			results.Close(ignore)
		}
		return disk
	})
}

// The results of a row that its sheet no longer has are moved away, and never deleted.
func TestWithdraw(t *testing.T) {
	job := sweepWithRows(t, tasks.Done, tasks.Done, tasks.Waiting)
	job.Unnamed = []int{1}
	job.Withdrawn = []int{1}
	o := open(t, job)
	defer o.Close(ignore)

	for name, want := range map[string]string{"task-10/result": "result", "task-20/result": "", record.ReplacedDir + "/task-20/result": "result"} {
		if got := disktest.Read(job.Out, name); got != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
	if row := o.table.dir.Row(1); row.State != tasks.Skipped {
		t.Errorf("the task has the row %+v, want it to be skipped", row)
	}
}
