package sweep

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// olderWork lists the results and checkpoints that a rerun would keep, although they were made with another version of
// an input. A missing record is no evidence of that, and neither is the removal of a task's own input.
type olderWork struct {
	results     map[int]string // the changed inputs, by the task's index
	checkpoints []string       // the changed inputs of each
}

func (o *olderWork) addResult(index int, v verdict) {
	changed := changedInputs(v)
	if changed == "" {
		return
	}
	if o.results == nil {
		o.results = make(map[int]string)
	}
	o.results[index] = changed
}

func (o *olderWork) addCheckpoint(v verdict) {
	if changed := changedInputs(v); changed != "" {
		o.checkpoints = append(o.checkpoints, changed)
	}
}

func (o *olderWork) count() int { return len(o.results) + len(o.checkpoints) }

// changedInputs names the inputs of which a verdict knows another version.
func changedInputs(v verdict) string {
	if v.own == "" && v.shared == unknownInputs {
		return ""
	}
	return verdict{own: v.own, shared: v.shared}.mark()
}

// needsChoice reports whether the rerun would keep older work, and no flag says what should happen to that.
func (r *review) needsChoice() bool {
	job := r.job
	repeatsOlder := job.Repeat != ""
	keepsOlder := job.Touch || job.KeepOutdated || job.Same
	return !repeatsOlder && !keepsOlder && r.older.count() > 0
}

// checkOlder returns a [*kind.OutdatedError] if the user has to choose. Otherwise a pipeline would continue with the results
// of two versions of a program.
func (r *review) checkOlder() error {
	if !r.needsChoice() {
		return nil
	}

	var work []string
	if n := len(r.older.results); n > 0 {
		done := r.Count(tasks.Done)
		work = append(work, fmt.Sprintf("%d of %d %s", n, done, format.Plural(done, "result")))
	}
	if n := len(r.older.checkpoints); n > 0 {
		work = append(work, fmt.Sprintf("%d %s", n, format.Plural(n, "checkpoint")))
	}
	inputs := slices.AppendSeq(slices.Clone(r.older.checkpoints), maps.Values(r.older.results))
	slices.Sort(inputs)
	inputs = slices.Compact(inputs)
	text := fmt.Sprintf("%s %s made with an older %s", strings.Join(work, " and "), wasOrWere(r.older.count()),
		shortlist.JoinClauses(inputs[:min(maxShown, len(inputs))], len(inputs)))

	err := errors.New("no task was started, because the rerun would keep outdated results")
	err = hint.Errorf(err, "to compute them again, add --outdated")
	err = hint.Errorf(err, "if the change does not affect them, add --touch; to keep them marked as outdated, add --keep-outdated")
	return &kind.OutdatedError{Err: err, Warning: record.Warned{Text: text, Code: record.WarnOutdated}}
}

// choiceWarning is the part of a dry run's report that stands for the error of [review.checkOlder].
var choiceWarning = record.Warned{Text: "the rerun needs a choice about outdated results before it starts", Code: record.WarnOutdated}

func wasOrWere(n int) string {
	if n == 1 {
		return "was"
	}
	return "were"
}
