package sweep

import (
	"errors"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

var errNoneSelected = errors.New("the selector matches no task that the sweep still names, so there is nothing to run again")

// applySelector sets job.Selected. It must not be called again for a take-over or a later pass, because the states of
// the tasks have changed by then.
func applySelector(job *workload.Job, rows *results.LoadedTable) error {
	s, err := selector.Parse(job.Selector)
	if err != nil {
		return err
	}
	job.Selected, err = s.Select(job.Sweep, rows.State)
	return err
}

// isSelective reports whether a job runs only the tasks of a selector.
func isSelective(job *workload.Job) bool { return job.Repeat == workload.RepeatSelected }

// selects reports whether a job's selector, if it has one, matches the task with the given index.
func selects(job *workload.Job, index int) bool {
	if !isSelective(job) {
		return true
	}
	_, found := slices.BinarySearch(job.Selected, index)
	return found
}

// tasksToRun returns the unfinished tasks that a job runs. For a take-over it adds the cancelled and dropped ones that have
// no successful attempt. They do not start, but the sites may have their results. See TestCancelAfterNight.
func tasksToRun(job *workload.Job, dir *results.Dir) []wire.Range {
	if !isSelective(job) && !job.Resume {
		return dir.Missing()
	}

	mayHaveResult := func(index int) bool {
		if !job.Resume || !dir.State(index).IsCancelled() {
			return false
		}
		row := dir.Row(index)
		return row.Run == "" || row.Exit != 0
	}
	var indices []uint32
	for index := range job.Sweep.Count() {
		isOpen := dir.State(index).Unfinished() || mayHaveResult(index)
		if isOpen && selects(job, index) {
			indices = append(indices, uint32(index))
		}
	}
	return coresweep.RangesOf(indices)
}

// resetSelected sets the selected tasks that have failed or were stopped to waiting. See [review.judgeResults] for those
// that are done.
func (r *review) resetSelected() {
	for _, index := range r.job.Selected {
		if r.stateOf(index).Unfinished() {
			r.rows[index] = tasks.Row{State: tasks.Waiting}
		}
	}
}
