package sweep

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// A review decides which tasks of an earlier run change their state in a rerun.
type review struct {
	job   *workload.Job
	saved *results.LoadedTable

	rows     map[int]tasks.Row // the new rows, by index
	outdated []int             // the indices of the tasks whose checkpoints are for other inputs
	remarks  []string          // the reasons, for the user
	marks    map[int]string    // the changes to the column "outdated", by index
	reasons  map[int]string    // why finished tasks are repeated, by index
	accepted map[string][]byte // the new contents of [record.AcceptedName], by run
	older    olderWork
}

// isNamed reports whether the flags of the rerun name a task.
func (r *review) isNamed(index int) bool {
	_, found := slices.BinarySearch(r.job.Unnamed, index)
	return !found
}

// checkAdded returns an error if the table has results under the numbers of a job's new tasks, because those may be for
// other values.
func checkAdded(job *workload.Job, rows taskRows) error {
	for index := job.Sweep.Count() - job.Added; index < job.Sweep.Count(); index++ {
		if rows.Row(index).State.Ended() {
			err := fmt.Errorf("the sweep has a result for task %d, which run %s does not know", job.Sweep.Number(index), job.EarlierRun)
			return hint.Errorf(err, "try again, or name the newest run of the sweep")
		}
	}
	return nil
}

// reportAdded names the new tasks.
func (r *review) reportAdded() {
	var added []int
	for index := r.job.Sweep.Count() - r.job.Added; index < r.job.Sweep.Count(); index++ {
		added = append(added, index)
	}
	if len(added) > 0 {
		r.remarks = append(r.remarks, "adding "+describeTasks(r.job.Sweep, added))
	}
}

// skipUnnamed skips the unfinished tasks that the flags no longer name, and restores those that they name again.
func (r *review) skipUnnamed() {
	for index := 0; r.saved.Count(tasks.Skipped) > 0 && index < r.job.Sweep.Count(); index++ {
		if r.saved.State(index) == tasks.Skipped && r.isNamed(index) {
			r.rows[index] = tasks.Row{State: tasks.Waiting}
		}
	}

	var skipped []int
	for _, index := range r.job.Unnamed {
		state := r.saved.State(index)
		if state.Unfinished() || state == tasks.Cancelled {
			r.rows[index] = tasks.Row{State: tasks.Skipped}
			skipped = append(skipped, index)
		}
	}
	if len(skipped) > 0 {
		r.remarks = append(r.remarks, fmt.Sprintf("skipping the unfinished %s, which the sweep no longer names", describeTasks(r.job.Sweep, skipped)))
	}
}

// resumeCancelled sets the cancelled tasks to waiting if the rerun has --all, and the cancelled or dropped ones that its
// selector matches.
func (r *review) resumeCancelled() {
	if r.job.Repeat != workload.RepeatAll && !isSelective(r.job) {
		return
	}
	for index := range r.job.Sweep.Count() {
		state := r.stateOf(index)
		isWanted := state == tasks.Cancelled || (state == tasks.Dropped && isSelective(r.job))
		if isWanted && selects(r.job, index) && r.isNamed(index) {
			r.rows[index] = tasks.Row{State: tasks.Waiting}
			r.reasons[index] = string(state)
		}
	}
}

// countUnnamed returns the number of tasks that the flags no longer name, but that still count for the sweep.
func (r *review) countUnnamed() (n int) {
	for _, index := range r.job.Unnamed {
		state := r.stateOf(index)
		if state != tasks.Skipped && state != tasks.Dropped {
			n++
		}
	}
	return n
}

// checkName returns an error if a rerun has a new name, but no work. Such a rerun has no record that could keep the name.
func (r *review) checkName() error {
	hasWork := r.remaining() > 0 || r.job.Withdraws() || hasUnplaced(r.job)
	if !r.job.Renames || hasWork {
		return nil
	}
	err := errors.New("--name cannot rename a sweep that has no task to run")
	return hint.Errorf(err, "remove --name, or add --all; to protect the results from zorilla clean, copy them out of %s", record.RunsDir)
}

// checkVariables returns an error if the remaining tasks would run without an exported variable that the earlier run was
// given because its program read it. The rerun is then probably in another terminal.
func (r *review) checkVariables() error {
	job := r.job
	isIntended := (job.Repeat != "" && !isSelective(job)) || job.Touch
	if isIntended || r.remaining() == 0 {
		return nil
	}

	var missing []string
	for key := range readSharedRecord(job.Out, job.EarlierRun) {
		name, isVariable := strings.CutPrefix(key.setting, envPrefix)
		isGiven := slices.ContainsFunc(job.Request.Spec.Env, func(kv string) bool { return strings.HasPrefix(kv, name+"=") })
		_, isExported := os.LookupEnv(name)
		if isVariable && !isGiven && !isExported {
			missing = append(missing, format.Shown(name))
		}
	}
	if len(missing) == 0 {
		return nil
	}

	slices.Sort(missing)
	err := fmt.Errorf("the tasks of run %s had the %s %s, which this terminal does not export",
		job.EarlierRun, format.Plural(len(missing), "variable"), shortlist.Of(missing, maxShown))
	return hint.Errorf(err, "export the earlier value, or add --outdated to run all tasks without it")
}

// reportKept names the finished tasks that the flags no longer name, and that the review does not repeat.
func (r *review) reportKept() {
	kept := slices.DeleteFunc(slices.Clone(r.job.Unnamed), func(index int) bool { return r.stateOf(index) != tasks.Done })
	if len(kept) > 0 {
		r.remarks = append(r.remarks, fmt.Sprintf("keeping the results of %s, which the sweep no longer names", describeTasks(r.job.Sweep, kept)))
	}
}

// stateOf returns the state that a task has after the review.
func (r *review) stateOf(index int) tasks.State {
	if row, ok := r.rows[index]; ok {
		return row.State
	}
	return r.saved.State(index)
}

// isToRun reports whether a task runs after the review.
func (r *review) isToRun(index int) bool {
	return r.stateOf(index).Unfinished() && selects(r.job, index)
}

// checkpointed yields the index of each task that is to run and has a checkpoint, and that checkpoint's origin.
func (r *review) checkpointed(yield func(index int, from checkpoints.Origin) bool) {
	indexOf := r.job.Sweep.Indexer()
	for number, from := range checkpoints.Origins(r.job.Out) {
		index := indexOf(number)
		isNamed := index >= 0 && r.isNamed(index)
		if isNamed && r.isToRun(index) && !yield(index, from) {
			return
		}
	}
}

// restart marks the checkpoints of the tasks among the keys of files as outdated. The values are as for repeat.
func (r *review) restart(files map[int]string, why string) {
	r.outdated = slices.AppendSeq(r.outdated, maps.Keys(files))
	r.explain("discarding the "+format.Plural(len(files), "checkpoint")+" of", files, why)
}

// apply writes the decisions to the output directory, which must be locked.
func (r *review) apply(t *table, out *record.Out) error {
	if len(r.reasons) > 0 { // the repeated tasks replace their packed output
		if err := t.dir.KeepPacked(); err != nil {
			return fmt.Errorf("cannot copy earlier results to %s: %w", record.ReplacedDir, err)
		}
	}
	for run, text := range r.accepted {
		if err := out.WriteRecord(run, record.AcceptedName, text); err != nil {
			return fmt.Errorf("cannot record the accepted inputs: %w", err)
		}
	}
	for _, index := range r.outdated {
		if err := checkpoints.Discard(t.out, t.dirName(uint32(index))); err != nil {
			return fmt.Errorf("cannot remove an outdated checkpoint: %w", err)
		}
	}

	for index, mark := range r.marks {
		row := t.dir.Row(index)
		if _, isSet := r.rows[index]; !isSet && row.State == tasks.Done {
			row.Outdated = mark
			r.rows[index] = row
		}
	}
	if len(r.rows)+r.job.Added == 0 {
		return nil
	}

	// Write the rows first, so that no task is done without its results. The added tasks get their rows too.
	if err := t.dir.Set(r.rows); err != nil {
		return err
	}
	return r.withdraw(t)
}

// repeat marks the tasks among the keys of files as waiting. The values are the paths that are the reason.
func (r *review) repeat(files map[int]string, why string) {
	for index, file := range files {
		r.rows[index] = tasks.Row{State: tasks.Waiting}
		r.reasons[index] = why + ": " + r.shown(file)
		delete(r.older.results, index)
	}
	r.explain("repeating", files, why)
}

// explain adds a remark about an action on the tasks among the keys of files, if there are any.
func (r *review) explain(action string, files map[int]string, why string) {
	if len(files) == 0 {
		return
	}

	var shown []string
	seen := make(map[string]bool)
	indices := slices.Sorted(maps.Keys(files))
	for _, index := range indices {
		file := files[index]
		if !seen[file] && len(shown) < maxShown {
			shown = append(shown, r.shown(file))
		}
		seen[file] = true
	}
	r.remarks = append(r.remarks, fmt.Sprintf("%s %s, whose %s: %s", action, describeTasks(r.job.Sweep, indices), why, shortlist.Join(shown, len(seen))))
}

// shown formats a local path for a message.
func (r *review) shown(file string) string {
	if !filepath.IsAbs(file) {
		return format.Shown(file)
	}
	return project.Shown(project.Resolved(r.job.Path(".")), project.Real(file))
}

// remaining returns the number of tasks that are to run.
func (r *review) remaining() (n int) {
	if isSelective(r.job) {
		for _, index := range r.job.Selected {
			if r.isToRun(index) {
				n++
			}
		}
		return n
	}

	n = r.saved.Unfinished()
	for index, row := range r.rows {
		if r.saved.State(index).Unfinished() {
			n--
		}
		if row.State == tasks.Waiting {
			n++
		}
	}
	return n
}
