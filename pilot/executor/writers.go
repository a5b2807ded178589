package executor

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// awaitWriters gives the processes that outlive a successful program time to finish its output and its files. The pilot
// cannot see the processes in a virtual machine, or those that a container engine runs.
func awaitWriters(_ context.Context, w workerSettings, l *launch) (func(), error) {
	if l.plan.Driver != isolation.Native {
		return nil, nil
	}
	for _, view := range l.viewsOfWorkspace(w) {
		l.spec.ResultDirs = append(l.spec.ResultDirs, view.Path)
	}
	return nil, nil
}

// viewsOfWorkspace returns the paths at which the program sees its workspace or a part of it, as the project's own path
// under "zorilla slurm".
func (l *launch) viewsOfWorkspace(w workerSettings) []mountns.Bind {
	top := w.dir.Top()
	views := []mountns.Bind{{Path: top, Real: top}}
	for _, b := range slices.Concat(l.entry.Binds, l.entry.Mounts) {
		if b.Path != b.Real && disk.IsInside(top, b.Real) {
			views = append(views, b)
		}
	}
	if view := w.dir.View(); view != nil {
		views = append(views, view.Bind)
	}
	return append(views, w.cover.viewsOfWorkspace(top)...)
}

// unfinishedFiles returns [staging.Selection].Unfinished for the program that has ended.
func (l *launch) unfinishedFiles(w workerSettings) (paths []string) {
	for _, file := range l.unfinished {
		for _, view := range l.viewsOfWorkspace(w) {
			if name, isBelow := strings.CutPrefix(file, view.Path+"/"); isBelow {
				paths = append(paths, strings.TrimPrefix(filepath.Join(view.Real, name), w.dir.Top()+"/"))
			}
		}
	}
	return paths
}

// checkWriters turns a successful exit into a failure if a process was killed while it wrote one of the results, or
// worked on the program's output.
//
// A job script still succeeds, as it does under its scheduler. Many such scripts leave a monitor running, because the
// scheduler kills that.
func (l *launch) checkWriters(p *wire.Program, exit wire.Exit, results staging.Moved) wire.Exit {
	isIncomplete := results.Unfinished != "" || slices.Contains(l.unfinished, process.PipedInput)
	if !isIncomplete || !exit.OK() || p.Script != nil {
		return exit
	}
	why := wire.Reason{Code: wire.ReasonWriterKilled, Detail: results.Unfinished}
	return wire.Exit{Reason: wire.ExitProgram, Code: job.ExitSites, Why: why.Clip(wire.MaxReason)}
}
