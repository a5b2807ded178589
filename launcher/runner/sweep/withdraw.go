package sweep

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Withdraw skips the tasks whose rows were corrected or removed, and moves their results on this machine to
// [record.ReplacedDir]. It returns a note for the user, which is empty if there are no such tasks.
//
// It must precede [NewPlan], so that the results of "--out ." do not become inputs of the tasks that replace them. If the
// run then does not start, the next rerun finds the same tasks.
func Withdraw(job *workload.Job) (note string, err error) {
	if !job.Withdraws() {
		return "", nil
	}
	if _, err := os.Stat(filepath.Join(job.Out, tasks.TableName)); errors.Is(err, fs.ErrNotExist) {
		return "", nil // see [Plan.ReopenOut]
	}
	out, err := record.LockOut(job.Out, job.Umask)
	if err != nil {
		return "", err
	}
	defer out.Close()

	which := describeTasks(job.Sweep, job.Withdrawn)
	to := shownPaths(job, filepath.Join(job.Out, record.ReplacedDir))
	moved, left, err := withdrawResults(job, out)
	if err != nil {
		return "", hint.Errorf(fmt.Errorf("cannot move the results of %s to %s: %w", which, to, err), "%s, then run the command again", record.DiskAdvice(err))
	}

	if len(left) > 0 {
		text := fmt.Sprintf("the results of %s no longer count, but files that you have made or edited stay in place: %s", which, shownPaths(job, left...))
		job.Warnings = append(job.Warnings, hint.Add(text, "move them away if the next stage must not read them"))
	}
	if job.HasSiteOut() {
		to = job.SiteOut.String() + "/" + record.ReplacedDir
	}
	note = fmt.Sprintf("%s no longer has the %s of %s; any results move to %s",
		format.Shown(job.Request.Spec.Table), format.Plural(len(job.Withdrawn), "row"), which, to)
	if len(moved) > 0 {
		note += ", including " + shownPaths(job, moved...)
	}
	return note, nil
}

// withdrawResults does the work of [Withdraw] in the locked output directory. Its results are those of [inplace.TakeBack].
func withdrawResults(job *workload.Job, out *record.Out) (moved, left []string, err error) {
	dir, err := results.Open(out, job.Sweep)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()

	// Write the rows first, so that no task is done without its results.
	rows, names := make(map[int]tasks.Row), make(map[string]bool)
	for _, index := range job.Withdrawn {
		rows[index] = tasks.Row{State: tasks.Skipped}
		names[tasks.Name(job.Sweep.Number(index))] = true
	}
	if err := dir.Set(rows); err != nil {
		return nil, nil, err
	}

	if moved, left, err = inplace.TakeBack(job.Out, names); err != nil {
		return nil, nil, err
	}
	return moved, left, dir.Withdraw(job.Withdrawn)
}

// shownPaths formats the first of some local paths for a message.
func shownPaths(job *workload.Job, paths ...string) string {
	const maxShown = 5
	var shown []string
	for _, path := range paths[:min(maxShown, len(paths))] {
		shown = append(shown, project.Shown(project.Resolved(job.Path(".")), path))
	}
	return shortlist.Join(shown, len(paths))
}
