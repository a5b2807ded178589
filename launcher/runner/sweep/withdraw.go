package sweep

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// skipWithdrawn skips the tasks whose rows were corrected or removed.
func (r *review) skipWithdrawn() {
	if !r.job.Withdraws() {
		return
	}
	for _, index := range r.job.Withdrawn {
		if r.saved.State(index) != tasks.Dropped {
			r.rows[index] = tasks.Row{State: tasks.Skipped}
		}
	}
}

// withdrawnText says where the results of the tasks of [review.skipWithdrawn] go.
func (r *review) withdrawnText() string {
	job := r.job
	to := shownPaths(job, filepath.Join(job.Out, record.ReplacedDir))
	if job.HasSiteOut() {
		to = job.SiteOut.String() + "/" + record.ReplacedDir
	}
	return fmt.Sprintf("%s no longer has the %s of %s; any results move to %s",
		format.Shown(job.Request.Spec.Table), format.Plural(len(job.Withdrawn), "row"), describeTasks(job.Sweep, job.Withdrawn), to)
}

// withdraw moves the results of those tasks on this machine to [record.ReplacedDir], and tells the user. After an error,
// the next rerun finds the same tasks.
func (r *review) withdraw(t *table) error {
	job := r.job
	if !job.Withdraws() {
		return nil
	}

	names := make(map[string]bool)
	for _, index := range job.Withdrawn {
		names[t.dirName(uint32(index))] = true
	}
	place := &inplace.Run{
		Out:        job.Out,
		Dir:        project.Resolved(job.Path(".")),
		Umask:      job.Umask,
		Layout:     project.Layout{Root: project.Resolved(job.Path("."))},
		PlacedList: job.PlacedList,
	}
	if job.Project != nil {
		place.Layout = job.Project.Files.Layout()
	}
	moved, left, err := place.TakeBack(names)
	if err == nil {
		err = t.dir.Withdraw(job.Withdrawn)
	}

	which := describeTasks(job.Sweep, job.Withdrawn)
	if err != nil {
		to := shownPaths(job, filepath.Join(job.Out, record.ReplacedDir))
		return hint.Errorf(fmt.Errorf("cannot move the results of %s to %s: %w", which, to, err), "%s, then run the command again", record.DiskAdvice(err))
	}
	if len(left) > 0 {
		text := fmt.Sprintf("the results of %s no longer count, but files that you have made or edited stay in place: %s", which, shownPaths(job, left...))
		job.Warnings = append(job.Warnings, hint.Add(text, "move them away if the next stage must not read them"))
	}

	note := r.withdrawnText()
	if len(moved) > 0 {
		note += ", including " + shownPaths(job, moved...)
	}
	job.Remarks = slices.Insert(job.Remarks, 0, note)
	return nil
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
