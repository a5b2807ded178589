package staging

import (
	"context"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// restore removes the unwanted paths from the workspace, and recreates the inputs that a program has changed.
func (w *Workspace) restore(ctx context.Context, unwanted []string, changed map[string]bool) error {
	w.taskInputs = changes.Baseline{}
	if w.cfg.Lower != nil {
		return w.emptyUpperLayer()
	}

	if err := w.removeAll(unwanted); err != nil {
		return err
	}
	paths := slices.SortedFunc(maps.Keys(changed), wire.ComparePaths)
	if err := w.recreate(ctx, paths); err != nil {
		return err
	}
	if err := w.tracker.Baseline.Update(ctx, w.root, paths); err != nil {
		return err
	}
	w.tracker.Watch.Restart(paths)
	return nil
}

func (w *Workspace) emptyUpperLayer() error {
	names, err := changes.List(w.root)
	if err != nil {
		return err
	}
	isCache := func(name string) bool { return strings.HasPrefix(name, asidePrefix) }
	return w.removeAll(slices.DeleteFunc(names, isCache))
}

// removeAll removes the given paths, which are in the order of a walk.
func (w *Workspace) removeAll(paths []string) error {
	removed := ""
	for _, name := range paths {
		if removed != "" && isBelow(name, removed) {
			continue
		}
		if err := disk.RemoveBelow(w.root, name); err != nil {
			return err
		}
		removed = name
	}
	return nil
}

// recreate gives the paths the state that they have in the baseline. Directories and links come from the baseline itself,
// because the pilot adds some that are not among the job's files.
func (w *Workspace) recreate(ctx context.Context, paths []string) error {
	var files []string
	for _, name := range paths {
		var err error
		switch old := w.tracker.Baseline.Lookup(name); {
		case old.Mode.IsDir():
			err = w.recreateDir(name, old.Mode)
		case old.Link != "":
			err = w.root.Symlink(old.Link, name)
		default:
			file, _ := inProject(name)
			files = append(files, file)
		}
		if err != nil {
			return err
		}
	}
	if len(files) == 0 {
		return nil
	}

	project, err := disk.OpenDir(w.root, ProjectDir)
	if err != nil {
		return err
	}
	defer project.Close()
	return w.cfg.Inputs.restore(ctx, project, files)
}

func (w *Workspace) recreateDir(name string, mode fs.FileMode) error {
	if info, err := w.root.Lstat(name); err == nil && info.IsDir() {
		return disk.Chmod(w.root, name, mode)
	}
	return makeDir(w.root, name, mode)
}
