package inplace

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// TakeBack returns the files that some tasks of a sweep have put in place to the directories of those tasks, which are
// the keys of dirs. It ignores a file that another task has written too. It leaves a file that the user has edited, or
// that was the user's before a task changed it, or that is outside the [scope].
//
// TakeBack returns the local paths of the files that it has moved and left. After an error the call may be repeated.
func (r *Run) TakeBack(dirs map[string]bool) (moved, left []string, err error) {
	return r.takeBack(newScope(r), "", func(name string) bool { return dirs[taskOf(name)] })
}

// takeBackStale moves those files of repeated tasks to replaced/ that their new results lack. A fresh run would not have them.
func (p *putter) takeBackStale() error {
	succeeded := maps.Clone(p.Repeated)
	maps.DeleteFunc(succeeded, func(dir string, _ bool) bool { return p.Unsuccessful[dir] })
	if len(succeeded) == 0 {
		return nil
	}

	scope := newScope(p.Run)
	moved, left, err := p.takeBack(scope, replacedName+"/", func(name string) bool {
		dir, inDir, _ := strings.Cut(name, "/")
		return succeeded[dir] && !p.logs.Match(inDir) && !exists(filepath.Join(p.Out, filepath.FromSlash(name)))
	})
	if err != nil {
		return err
	}
	for _, path := range moved {
		delete(p.Placed, path)
		p.summary.stale.add(path)
	}
	for _, path := range left {
		if !scope.has(path) {
			p.summary.notRemoved(path, "these earlier results are outside the project or protected, and you have no record of them")
		}
	}

	// Once the new results are in place, their tasks' directories lack them too.
	maps.DeleteFunc(p.Repeated, func(dir string, _ bool) bool { return succeeded[dir] })
	return p.save()
}

// takeBack implements [Run.TakeBack] for the selected keys of [project.SweepHistory].Moved. The files get the prefix before
// their names in the output directory.
func (r *Run) takeBack(scope *scope, prefix string, selects func(name string) bool) (moved, left []string, err error) {
	h, err := project.ReadSweepHistory(r.Out)
	if err != nil || len(h.Moved) == 0 {
		return nil, nil, err
	}

	out := h.Out
	names := releaseFiles(h, out, selects)
	for _, path := range slices.Sorted(maps.Keys(names)) {
		placed, isPlaced := h.Placed[path]
		info, err := os.Lstat(path)
		switch {
		case !isPlaced:
			continue
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR): // the file is gone, so there is nothing to move
		case err != nil:
			return nil, nil, err
		case isUsersVersion(h, path):
			delete(h.Placed, path)
			delete(h.Edits, path)
			continue
		case isRelinked(path), !isAsPlaced(placed, path, info):
			h.Placed[path] = project.SweepFile{Size: info.Size(), ModTime: info.ModTime().UnixNano(), Edited: true}
			left = append(left, path)
			continue
		case !h.IsResult(path), info.IsDir(), !scope.has(path):
			left = append(left, path)
			continue
		default:
			if err := disk.RetryInUse(func() error { return moveBelow(path, out, prefix+names[path]) }); err != nil {
				return nil, nil, err
			}
			moved = append(moved, path)
		}
		noteTaken(h, scope, path)
	}
	return moved, left, h.Save(r.Umask)
}

// releaseFiles removes the selected results from h.Moved. It returns the names of those that no other task has
// put in place, by local path.
func releaseFiles(h *project.SweepHistory, out string, selects func(name string) bool) map[string]string {
	names := make(map[string]string)
	for name, path := range h.Moved {
		if selects(name) {
			names[path] = name
			delete(h.Moved, name)
		}
	}
	for name, path := range h.Moved {
		if names[path] != "" && !exists(filepath.Join(out, filepath.FromSlash(name))) {
			delete(names, path)
		}
	}
	return names
}

// taskOf returns the task's directory for a key of [project.SweepHistory].Moved.
func taskOf(name string) string {
	dir, _, _ := strings.Cut(name, "/")
	return dir
}

// isUsersVersion reports whether a path is an input that tasks have written to, and that now has the user's content.
func isUsersVersion(h *project.SweepHistory, path string) bool {
	_, isInput := h.Originals[path]
	return isInput && !h.IsReplaced(path)
}

// isAsPlaced reports whether a file is still the result of a task. A link does not retain the time of that result.
func isAsPlaced(placed project.SweepFile, path string, info fs.FileInfo) bool {
	isSame := placed.Describes(path, info) || (isLink(info) && info.Size() == placed.Size)
	return isSame && !placed.Edited
}

// noteTaken records that a result is no longer in place, and removes the empty directories that were created for it.
func noteTaken(h *project.SweepHistory, scope *scope, path string) {
	delete(h.Placed, path)
	delete(h.Edits, path)
	h.Removed[path] = true

	for dir := filepath.Dir(path); h.Dirs[dir]; dir = filepath.Dir(dir) {
		if isRelinked(dir) || !scope.has(dir) || syscall.Rmdir(dir) != nil {
			return
		}
		delete(h.Dirs, dir)
		h.Removed[dir] = true
	}
}
