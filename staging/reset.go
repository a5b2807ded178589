package staging

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// cacheName is the directory in which Python stores compiled modules. It is not a result. It must also be
// removed before the next program starts, because Python trusts a compiled module if its source has the
// same size and the same modification time in seconds.
const cacheName = "__pycache__"

// A reset moves the results of one task out of a workspace, and restores the inputs.
//
// It shares the [walker] and [outputGlobs] with the collector, but not its decisions. The collector
// lists each new file and changes nothing. A reset moves a whole new directory with one rename, must
// remove everything that is not a result, and cannot skip an entry that it cannot read.
type reset struct {
	*Workspace
	results *os.Root // the directory that receives the results
	device  uint64   // the file system of the workspace
	outputs *outputGlobs
	envs    *environments

	toMove      []string        // paths to move to the results directory
	toRemove    []string        // paths that are not results and must be removed from the working directory
	toRestore   map[string]bool // paths of the input files that the task changed or removed, and that must be restored
	createdDirs map[string]bool // directories that have been created in the results directory
	changes     changeList
}

func (r *reset) run(ctx context.Context, resultsDir string) error {
	names, err := r.listTop()
	if err != nil {
		return err
	}
	if len(names)+len(r.before.files)+len(r.taskInputs) == 0 { // as after most tasks of a sweep without files
		return nil
	}

	results, err := os.OpenRoot(resultsDir) //nolint:forbidigo // the directory is the pilot's, and disk.OpenRoot would cost every task two system calls
	if err != nil {
		return err
	}
	defer results.Close()
	r.results = results

	r.device = disk.DeviceOf(r.info)
	r.changes = changeList{before: r.before, taskInputs: r.taskInputs}
	w := walker{visit: r.visit, enter: r.enter}
	if err := w.names(ctx, r.root, "", names, 1); err != nil {
		return err
	}
	r.changes.findRemoved(r.root)
	for _, c := range r.changes.list {
		if _, known := r.before.files[c.Path]; known && c.Removed {
			r.toRestore[c.Path] = true
		}
	}
	r.markHardLinks()
	if err := r.moveAll(); err != nil {
		return err
	}
	if err := r.changes.write(r.results); err != nil {
		return err
	}
	for name := range r.taskInputs {
		r.toRemove = append(r.toRemove, name)
	}
	if err := r.removeAll(); err != nil {
		return err
	}
	clear(r.taskInputs)
	if len(r.toRestore) > 0 {
		if err := r.restore(ctx); err != nil {
			return err
		}
	}
	return r.restoreModes()
}

// markHardLinks treats all hard links of an input as changed if one of them is. Renaming a directory does
// not change the metadata of a file in it, and the next program must not share a file with the previous
// one's results.
func (r *reset) markHardLinks() {
	linked := make(map[uint64]bool) // inode numbers of the changed inputs that have several hard links
	for name := range r.toRestore {
		if old := r.before.files[name]; old.linkCount > 1 {
			linked[old.inode] = true
		}
	}
	if len(linked) == 0 {
		return
	}
	for name, old := range r.before.files {
		if old.linkCount > 1 && linked[old.inode] && !r.toRestore[name] {
			r.toRestore[name] = true
			if len(r.globs) == 0 {
				r.toMove = append(r.toMove, name)
			}
		}
	}
}

// restoreModes gives input directories their original modes.
func (r *reset) restoreModes() error {
	for _, c := range r.changes.list {
		if mode, ok := r.before.dirModes[c.Path]; ok {
			if err := disk.Chmod(r.root, c.Path, mode); err != nil {
				return err
			}
		}
	}
	return nil
}

// enter reports whether to descend into a directory. It gives the owner the permissions needed to list the
// directory and move its entries.
func (r *reset) enter(f *walkEntry) bool {
	if disk.DeviceOf(f.info) != r.device {
		return false
	}
	if mode := f.info.Mode().Perm(); mode&0o700 != 0o700 {
		disk.Chmod(f.dir, f.base, mode|0o700) //nolint:errcheck // opening the directory reports a lack of permission
	}
	return true
}

func (r *reset) visit(f *walkEntry) error {
	old, known := r.before.files[f.path]
	now := stampOf(f.info)
	taskInput, isTaskInput := r.taskInputs[f.path]
	if r.envs.leavesOut(f, isTaskInput || known && old.mode.IsDir() == f.info.IsDir()) {
		if known { // the environment replaced a file or link
			r.toRestore[f.path] = true
		}
		return cmp.Or(disk.RemoveBelow(f.dir, f.base), fs.SkipDir)
	}
	r.changes.visit(f)
	same := known && old == now
	if isTaskInput {
		same = taskInput == now
		if known { // the task's own file replaced an input of the job
			r.toRestore[f.path] = true
		}
	}
	if same {
		return nil
	}
	if known {
		r.toRestore[f.path] = true
	}
	r.outputs.record(f.path, f.info.IsDir())
	isCache := len(r.globs) == 0 && f.base == cacheName && f.info.IsDir()
	wanted := r.outputs.selects(f.path, f.info.IsDir()) && !isCache
	isMount := f.info.IsDir() && disk.DeviceOf(f.info) != r.device
	if isMount || isCache {
		return cmp.Or(disk.RemoveBelow(f.dir, f.base), fs.SkipDir)
	}
	switch {
	case r.movedWithParent(f.path): // nothing to do: the file is moved to the results together with a parent directory
	case wanted && (len(r.globs) == 0 || !f.info.IsDir()):
		r.toMove = append(r.toMove, f.path)
	case wanted: // a directory that matches a glob: recreate it among the results, and match its contents one by one
		r.toRemove = append(r.toRemove, f.path)
		return r.makeDirs(f.path)
	default:
		r.toRemove = append(r.toRemove, f.path)
	}
	if f.info.Mode()&fs.ModeSymlink != 0 {
		return r.relink(f)
	}
	return nil
}

// movedWithParent reports whether a path is in a directory that is moved as a whole.
func (r *reset) movedWithParent(path string) bool {
	n := len(r.toMove)
	return n > 0 && isBelow(path, r.toMove[n-1])
}

// relink makes a symbolic link relative if its target is an absolute path inside the working directory.
func (r *reset) relink(f *walkEntry) error {
	target, err := f.dir.Readlink(f.base)
	if err != nil || !filepath.IsAbs(target) {
		return err
	}
	rel, inside := below(r.dir, target)
	if !inside {
		return nil
	}
	if err := f.dir.Remove(f.base); err != nil {
		return err
	}
	return f.dir.Symlink(filepath.FromSlash(relative(f.path, filepath.ToSlash(rel))), f.base)
}

// moveAll moves the results out of the workspace.
func (r *reset) moveAll() error {
	mover := disk.Mover{From: r.root, To: r.results}
	defer mover.Close()
	for _, name := range r.toMove {
		if err := r.makeDirs(parent(name)); err != nil {
			return err
		}
		if err := mover.Move(name, ResultName(name)); err != nil {
			return err
		}
	}
	return nil
}

// makeDirs recreates a directory of the workspace and its parents in the results directory, with their
// modes.
func (r *reset) makeDirs(name string) error {
	if name == "" || r.createdDirs[name] {
		return nil
	}
	if err := r.makeDirs(parent(name)); err != nil {
		return err
	}
	info, err := r.root.Lstat(name)
	if err != nil {
		return err
	}
	if !info.IsDir() { // a path of the baseline may now lead through a link
		return fmt.Errorf("%s is no longer a directory", name)
	}
	if r.createdDirs == nil {
		r.createdDirs = make(map[string]bool)
	}
	r.createdDirs[name] = true
	if err := r.results.Mkdir(ResultName(name), 0o700); err != nil { // Chmod would follow a link that is already there
		return err
	}
	return disk.Chmod(r.results, ResultName(name), info.Mode().Perm()|0o700)
}

// removeAll removes the paths that are neither results nor inputs of the job.
func (r *reset) removeAll() error {
	slices.SortFunc(r.toRemove, wire.ComparePaths)
	removed := ""
	for _, name := range r.toRemove {
		if removed != "" && isBelow(name, removed) {
			continue
		}
		if _, isInput := r.taskInputs[name]; isInput && tree.IsBelowLink(r.root, name) {
			continue // the task has replaced a parent directory by a link, so the path names another file
		}
		if err := disk.RemoveBelow(r.root, name); err != nil {
			return err
		}
		removed = name
	}
	return nil
}

// restore recreates the input files that the task has changed or removed.
func (r *reset) restore(ctx context.Context) error {
	names := slices.SortedFunc(maps.Keys(r.toRestore), wire.ComparePaths)
	if err := r.restoreFromBaseline(names); err != nil {
		return err
	}
	missing := func(f *wire.File) bool { return r.toRestore[f.Path] }
	if err := r.store.materialize(ctx, r.set, r.root, inputPolicy(), missing); err != nil {
		return err
	}
	for _, name := range names {
		fi, err := r.root.Lstat(name)
		if err != nil {
			return fmt.Errorf("restore an input file: %w", err)
		}
		r.before.files[name] = stampOf(fi)
	}
	return nil
}

// restoreFromBaseline recreates those of the given paths that were directories or symbolic links before
// the first task started. The manifest of the inputs may not list them, because the pilot adds some of its
// own to the working directory.
func (r *reset) restoreFromBaseline(names []string) error {
	w := &tree.Writer{Root: r.root, Policy: inputPolicy()}
	defer w.Close()
	for _, name := range names {
		f := &wire.File{Path: name, Link: r.before.links[name]}
		switch {
		case f.Link != "":
			f.Mode = wire.ModeLink
		case r.before.files[name].mode.IsDir():
			f.Mode = wire.ModeDir
		default:
			continue
		}
		if _, err := w.Add(f, 0); err != nil {
			return err
		}
	}
	return w.Flush(nil)
}
