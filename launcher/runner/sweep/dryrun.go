package sweep

import (
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// dryRun returns the report of "rerun --dry-run". It has a line for each reason why tasks would run.
func (r *review) dryRun(f findings) *kind.IdleError {
	var reasons []string
	byReason := make(map[string][]int)
	for index := range r.job.Sweep.Count() {
		if !r.isToRun(index) {
			continue
		}
		why := r.reasonFor(index)
		if byReason[why] == nil {
			reasons = append(reasons, why)
		}
		byReason[why] = append(byReason[why], r.job.Sweep.Number(index))
	}

	report := &kind.IdleError{Warnings: f.warnings(r.job, r.job.EarlierRun, r)}
	if r.needsChoice() {
		report.Warnings = append(report.Warnings, choiceWarning)
	}
	report.Notes = slices.Clone(r.job.Remarks)
	if r.job.Withdraws() {
		report.Notes = append(report.Notes, r.withdrawnText())
	}
	if hasUnplaced(r.job) && r.saved.Count(tasks.Done) > 0 {
		report.Notes = append(report.Notes, "would put the remaining results of finished tasks in place")
	}
	for _, why := range reasons {
		numbers := byReason[why]
		report.WouldRun = append(report.WouldRun, fmt.Sprintf("would run %s %s: %s", format.Plural(len(numbers), "task"), tasks.Ranges(numbers), why))
	}

	total := r.job.Sweep.Count()
	report.Err = fmt.Errorf("dry run: %d of %d %s would run; nothing was changed", r.remaining(), total, format.Plural(total, "task"))
	return report
}

// reasonFor says why an unfinished task is to run.
func (r *review) reasonFor(index int) string {
	switch state := r.saved.State(index); {
	case r.reasons[index] != "":
		return r.reasons[index]
	case index >= r.job.Sweep.Count()-r.job.Added:
		return "new"
	case state.Ended():
		return string(state)
	}
	return "not finished"
}

// Row returns the row of a task after the review.
func (r *review) Row(index int) tasks.Row {
	if row, ok := r.rows[index]; ok {
		return row
	}
	row := r.saved.Row(index)
	if mark, ok := r.marks[index]; ok {
		row.Outdated = mark
	}
	return row
}

// Count returns the number of tasks that are in a state after the review.
func (r *review) Count(s tasks.State) (n int) {
	for index := range r.job.Sweep.Count() {
		if r.stateOf(index) == s {
			n++
		}
	}
	return n
}
