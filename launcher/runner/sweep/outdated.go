package sweep

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Limits on the names of changed inputs.
const (
	maxShown   = 3   // in a message
	maxChanged = 100 // in an event
)

// Reasons why the earlier work of a task does not count. They follow "whose".
const (
	whyChanged    = "input has changed"
	whyUnrecorded = "input may have changed, because its record in " + record.RecordsDir + "/ is missing or damaged"
)

// recallable returns the finished tasks that the flags no longer name, but that --all and --outdated may repeat. Values
// that came from a site are excluded, because they have a meaning only together with their list or table.
func recallable(job *workload.Job, rows taskRows) map[int]bool {
	if job.Repeat == "" || job.SiteValues.ListAtSite || job.SiteValues.TableAtSite {
		return nil
	}

	indices := make(map[int]bool)
	isLocal := make(map[string]bool)
	for _, index := range job.Unnamed {
		row := rows.Row(index)
		if _, isKnown := isLocal[row.Run]; !isKnown {
			shared := readSharedRecord(job.Out, row.Run)
			_, fromSite := shared[siteValuesKey]
			isLocal[row.Run] = (shared != nil && !fromSite) || !namesFiles(job.Sweep)
		}
		indices[index] = row.State == tasks.Done && isLocal[row.Run] && job.MayRecall(index)
	}
	return indices
}

// judgeResults repeats the finished tasks whose own inputs have changed, and those that the flags ask for. It marks the
// other outdated results.
func (r *review) judgeResults(ctx context.Context, c *comparison, recalled map[int]bool) error {
	changed := make(map[int]string)
	unrecorded := make(map[int]string)
	r.marks = make(map[int]string)
	for index := range r.job.Sweep.Count() {
		if r.stateOf(index) != tasks.Done {
			continue
		}
		row := r.saved.Row(index)
		v, err := c.judge(ctx, index, row.Run, row.Site)
		if err != nil {
			return err
		}
		mark := v.mark()
		if mark == "" && v.isPartial {
			mark = row.Outdated
		}

		mayRun := !r.job.Same && (r.isNamed(index) || (recalled[index] && c.values.lostInput(index, row.Run) == ""))
		mayRun = mayRun && selects(r.job, index)
		isWanted := v.own != "" || (mark != "" && r.job.Repeat == workload.RepeatOutdated)
		switch {
		case mayRun && r.job.Repeat == workload.RepeatAll:
			r.rows[index] = tasks.Row{State: tasks.Waiting}
			r.reasons[index] = "--all"
		case mayRun && isSelective(r.job):
			r.rows[index] = tasks.Row{State: tasks.Waiting}
			r.reasons[index] = "selected"
		case mayRun && v.unrecorded != "":
			unrecorded[index] = v.unrecorded
		case mayRun && isWanted:
			changed[index] = mark
		default:
			if mark != row.Outdated {
				r.marks[index] = mark
			}
			r.older.addResult(index, v)
		}
	}

	r.repeat(changed, whyChanged)
	r.repeat(unrecorded, whyUnrecorded)
	return nil
}

// repeatDeleted repeats the named tasks whose results were deleted. Moved is as for [results.LoadedTable.Deleted].
func (r *review) repeatDeleted(moved map[string]string) error {
	deleted, err := r.saved.Deleted(r.job.Out, moved, results.SiteFiles{Dir: r.job.SiteOut, Names: r.job.SiteOutFiles})
	r.job.SiteOutFiles = nil // the job is saved for a take-over, which does not need them

	maps.DeleteFunc(deleted, func(index int, _ string) bool {
		mayRun := r.isNamed(index) && selects(r.job, index)
		return !mayRun || r.stateOf(index) != tasks.Done
	})
	r.repeat(deleted, "results were deleted")
	return err
}

// judgeCheckpoints discards the checkpoints of the tasks that would be repeated if they had finished. It adds the others
// to f, because a result is outdated if the checkpoint from which it continues is.
func (r *review) judgeCheckpoints(ctx context.Context, c *comparison, f *findings) error {
	changed := make(map[int]string)
	unrecorded := make(map[int]string)
	for index, from := range r.checkpointed {
		v, err := c.judge(ctx, index, from.Run, from.Site)
		switch {
		case err != nil:
			return err
		case r.job.Repeat == workload.RepeatAll:
			r.outdated = append(r.outdated, index)
		case v.unrecorded != "" && !r.job.Same:
			unrecorded[index] = v.unrecorded
		case v.own != "" && !r.job.Same, v.mark() != "" && r.job.Repeat != "":
			changed[index] = v.mark()
		default:
			number := r.job.Sweep.Number(index)
			f.resumed.addOrigins(number, append(c.since(ctx, from.Run).was.origins(number), from))
			f.marks[index] = v.mark()
			r.older.addCheckpoint(v)
		}
	}

	r.restart(changed, whyChanged)
	r.restart(unrecorded, whyUnrecorded)
	return nil
}

// findings holds the results of a review for the later steps of the run.
type findings struct {
	changed *record.FilesChanged // nil if there is nothing to report
	doubts  []string             // the inputs that could not be compared, with the reasons
	marks   map[int]string       // for the results that the run will make from older files or checkpoints, by index
	resumed sharedRecord         // the origins of the checkpoints from which tasks continue
}

// compare applies a comparison to all tasks. Recalled is the result of [recallable].
func (r *review) compare(ctx context.Context, c *comparison, recalled map[int]bool) (f findings, err error) {
	if err := r.judgeResults(ctx, c, recalled); err != nil {
		return f, err
	}

	earlier := r.job.EarlierRun
	f.marks = make(map[int]string)
	f.resumed = make(sharedRecord)
	if r.job.Same {
		f.changed = &record.FilesChanged{Since: earlier}
		if err := r.judgeCheckpoints(ctx, c, &f); err != nil {
			return f, err
		}
		return f, r.judgeUnfinished(ctx, c, f.marks)
	}

	r.reportKept()
	if err := r.repeatDeleted(c.history.Moved); err != nil {
		return f, err
	}
	if err := r.judgeCheckpoints(ctx, c.withoutTouch(), &f); err != nil { // --touch vouches only for finished tasks
		return f, err
	}

	f.doubts = slices.Sorted(maps.Keys(c.doubts))
	if dir := c.values.unlisted; dir != "" {
		f.doubts = append(f.doubts, fmt.Sprintf("files in directories such as %s have changed, because there are more than %d", format.Shown(dir), workload.MaxListed))
	}

	d := c.since(ctx, earlier)
	files := slices.Concat(d.files, r.changedInputsOfUnfinished(ctx, c.withoutTouch()))
	files = slices.Compact(slices.Sorted(slices.Values(files)))
	hasOtherReason := len(r.remarks) > 0 || r.job.Repeat != ""
	if n := len(files); n > 0 || (d.was != nil && !hasOtherReason) {
		f.changed = &record.FilesChanged{Since: earlier, Count: n, Files: files[:min(maxChanged, n)]}
	}
	return f, nil
}

// changedInputsOfUnfinished returns a changed file for each task that the earlier run has not finished, and whose own
// inputs have changed since.
func (r *review) changedInputsOfUnfinished(ctx context.Context, c *comparison) (files []string) {
	for index := range r.job.Sweep.Count() {
		if !r.saved.State(index).Unfinished() || !r.isNamed(index) {
			continue
		}
		file, _, _ := c.values.find(ctx, index, r.job.EarlierRun) // the task itself reports a file that cannot be read
		if file != "" {
			files = append(files, file)
		}
	}
	return files
}

// judgeUnfinished adds the marks for the results that a run with --same will make.
func (r *review) judgeUnfinished(ctx context.Context, c *comparison, marks map[int]string) error {
	for index := range r.job.Sweep.Count() {
		if r.stateOf(index) == tasks.Done || marks[index] != "" {
			continue
		}
		v, err := c.judgeRun(ctx, index, r.job.EarlierRun, "")
		if err != nil {
			return err
		}
		marks[index] = v.mark()
	}
	return nil
}

// marking returns a function that adds f.marks to new rows, and then calls write.
func (f findings) marking(write func(map[int]tasks.Row) error) func(map[int]tasks.Row) error {
	return func(rows map[int]tasks.Row) error {
		for index, row := range rows {
			if row.State == tasks.Done && f.marks[index] != "" {
				row.Outdated = f.marks[index]
				rows[index] = row
			}
		}
		return write(rows)
	}
}

// warnings returns the warnings with which a run ends, given its table. Their hints name run, which is the newest
// run of the sweep.
func (f findings) warnings(job *workload.Job, run string, rows taskRows) (list []record.Warned) {
	for _, doubt := range f.doubts {
		list = append(list, record.TextWarning(hint.Add("cannot tell whether "+doubt, "to repeat all tasks, run zorilla rerun --all "+run)))
	}

	counts := make(map[string]int)
	outdated := 0
	for index := 0; job.EarlierRun != "" && index < job.Sweep.Count(); index++ {
		if mark := rows.Row(index).Outdated; mark != "" {
			counts[mark]++
			outdated++
		}
	}

	advice := "to repeat those tasks, run zorilla rerun --outdated " + run + ", with any flags that you have just given"
	if job.Repeat != "" && !isSelective(job) {
		advice = "the sweep no longer names those tasks; to repeat them, run zorilla rerun --outdated " + run + " with the flags that named them"
	}
	warn := func(n int, problem, advice string) {
		done := rows.Count(tasks.Done)
		if n > 0 {
			text := fmt.Sprintf("%d of %d %s %s made %s", n, done, format.Plural(done, "result"), wasOrWere(n), problem)
			list = append(list, record.TextWarning(hint.Add(text, advice)))
		}
	}

	unknown := counts[unknownInputs]
	delete(counts, unknownInputs)
	marks := slices.Sorted(maps.Keys(counts))
	warn(unknown, "with unknown inputs, because a record in "+record.RecordsDir+"/ is missing or damaged", advice)
	warn(outdated-unknown, "with an older "+shortlist.JoinClauses(marks[:min(maxShown, len(marks))], len(marks)),
		advice+"; if the change is harmless, run zorilla rerun --touch "+run)
	return list
}
