package sweep

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// checkRemoved returns an error if a repeated task would run without an input that the sweep has removed.
//
// A removal that the user has confirmed by deleting the file from [record.ReplacedDir] does not count.
func (r *review) checkRemoved(ctx context.Context, c *comparison) error {
	if len(c.history.Removed) == 0 {
		return nil
	}

	replaced := filepath.Join(r.job.Out, record.ReplacedDir)
	root := project.Resolved(r.job.Path("."))
	if r.job.Project != nil {
		root = r.job.Project.Root
	}

	var files []string
	for _, file := range r.removedInputs(ctx, c) {
		name, isInProject := disk.RelInside(root, file)
		if isInProject && exists(filepath.Join(replaced, name)) {
			files = append(files, file)
		}
	}
	if len(files) == 0 {
		return nil
	}

	err := fmt.Errorf("the sweep has removed these inputs, and the repeated tasks would run without them: %s", shownPaths(r.job, files...))
	return hint.Errorf(err, "copy them back from %s; if the tasks do not need them, delete them there", shownPaths(r.job, replaced))
}

// removedInputs returns the sorted local paths of the inputs that the repeated tasks had, and that the sweep has removed.
//
// The history does not say which task has removed a file. A file that was sent to all tasks therefore counts only if the
// command of a repeated task names it, or if all tasks are repeated. Otherwise it may be the data of another task.
func (r *review) removedInputs(ctx context.Context, c *comparison) []string {
	repeatsAll := r.Count(tasks.Done) == 0 && len(r.job.Unnamed) == 0
	removed := make(map[string]bool)
	shared := make(map[string]map[string][]*fileChange) // by run

	for index := range r.reasons {
		run := r.saved.Row(index).Run
		for _, name := range c.values.filesOf(index, run) {
			if file, isRemoved := c.removedPath(project.Resolved(r.job.ValuePath(name))); isRemoved {
				removed[file] = true
			}
		}

		if shared[run] == nil {
			shared[run] = make(map[string][]*fileChange)
			for _, f := range c.removedShared(ctx, run) {
				if c.arguments.fixed[f.source()] || (repeatsAll && c.concernsAll(f)) {
					file, _ := c.removedPath(f.source())
					removed[file] = true
				}
				for _, name := range withParents(f.source()) {
					shared[run][name] = append(shared[run][name], f)
				}
			}
		}
		for _, name := range c.arguments.of(index) {
			for _, f := range namedBy(name, shared[run]) {
				file, _ := c.removedPath(f.source())
				removed[file] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(removed))
}

// removedShared returns the files that all tasks of a run got, and that the sweep has removed.
func (c *comparison) removedShared(ctx context.Context, run string) (files []*fileChange) {
	for key, in := range c.since(ctx, run).was {
		if in.kind != kindLocal && in.kind != kindResult {
			continue
		}
		if _, isRemoved := c.removedPath(in.source); isRemoved {
			files = append(files, &fileChange{at: key.file, was: in})
		}
	}
	return files
}

// removedPath returns the local path of an input, and whether it is missing because the sweep has removed it.
func (c *comparison) removedPath(name string) (file string, isRemoved bool) {
	file = project.Real(format.PathIn(c.arguments.start, name))
	return file, c.history.Removed[file] && !exists(file)
}
