package inplace

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Preview shows live files (copies of files that programs are still writing) at their destinations while
// the run is active, following the rules of [Run.Put]. It skips the cases that Put must report to the
// user: scripts and programs, files that were edited locally or not sent, and names that several tasks
// have. Close undoes all changes, so that the preview does not affect Put.
//
// A Preview is safe for concurrent use. The methods of a nil Preview do nothing.
type Preview struct {
	run *Run

	// The following fields are guarded by run.mu.
	shown   map[string]*shown // the files that the preview has placed in the project, by local path; nil after Close
	dirs    []string          // directories that were created for the preview's files
	written previewLog
}

type shown struct {
	dir      string      // directory of the task that has the file; empty if it is no longer shown
	info     fs.FileInfo // file info of the shown file; nil if none is shown
	replaced string      // where the replaced file is stored; empty if none was replaced
}

// Preview returns a new [Preview], which copies the files of --live into the project while programs are
// still writing them. It returns nil if r is nil.
func (r *Run) Preview() *Preview {
	if r == nil {
		return nil
	}
	return &Preview{run: r, shown: make(map[string]*shown)}
}

// Show updates the destinations of the named files in a task's directory. A file that cannot be written
// there remains only in the task's directory.
func (v *Preview) Show(dir string, names []string) {
	if v == nil || len(names) == 0 {
		return
	}
	v.run.mu.Lock()
	defer v.run.mu.Unlock()

	out, err := os.Stat(v.run.Out)
	if err != nil || v.shown == nil {
		return
	}
	p := &putter{Run: v.run, guard: newGuard(v.run), mask: out.Mode().Perm()}

	for _, name := range names {
		f := p.locate(dir, staging.OriginalName(name))
		if f == nil || isIgnored(name) {
			continue
		}

		from := filepath.Join(p.Out, dir, name)
		f.copies = []source{{dir, from}}
		f.old, _ = os.Lstat(f.path)
		s := v.shown[f.path]
		if s == nil {
			s = &shown{dir: dir}
			v.shown[f.path] = s
		}
		if s.dir != dir {
			s.dir = ""
		}

		f.info, err = os.Lstat(from)
		usable := err == nil && s.dir != "" && f.info.Mode().IsRegular()
		allowed := usable && p.guard.refuses(f, f.named, from) == ""
		if !allowed || p.isCode(f) || isHidden(f.path, p.Layout.Root) {
			v.hide(f.path, s)
		} else if v.show(p, f, s, name) == nil {
			s.info, _ = os.Lstat(f.path)
		}
		v.log(f.path)
	}
}

// show creates a hard link at the destination of a file that a task is still writing, or a copy if that
// fails.
func (v *Preview) show(p *putter, f *result, s *shown, name string) error {
	from, part := f.copies[0].path, v.run.partOf(f.path)
	p.chooseMode(f)
	os.Chmod(from, f.mode) //nolint:errcheck // some file systems have no modes

	touched := s.info != nil || s.replaced != "" // an earlier preview has changed the path
	switch {
	case f.old == nil:
		for dir := filepath.Dir(f.path); !exists(dir); dir = filepath.Dir(dir) {
			v.dirs = append(v.dirs, dir)
		}
		return cmp.Or(p.Umask.MkdirAll(disk.Paths{}, filepath.Dir(f.path), 0o777), create(from, f.path, part))
	case os.SameFile(f.old, f.info): // the file has grown in place
		return nil
	case s.info != nil && unchanged(f.path, s.info):
	case touched || !f.old.Mode().IsRegular() || p.edited(f.path, f.old) || !p.mayReplace(f):
		return errEdited
	default:
		to, present := nameFor(f.path, filepath.Join(p.Out, replacedName, name))
		if !present {
			if err := cmp.Or(os.MkdirAll(filepath.Dir(to), 0o700), duplicate(f.path, to)); err != nil {
				return err
			}
		}
		s.replaced = to
		v.notEdited(f.path)
	}
	return swap(from, f.path, part, f.old)
}

// swap replaces the file at path with from, unless that file differs from was. It checks after the
// exchange, so that it detects even a last-moment edit.
func swap(from, path, part string, was fs.FileInfo) error {
	if err := duplicate(from, part); err != nil {
		return err
	}
	err := exchange(part, path)
	if err == nil && !unchanged(part, was) {
		return errors.Join(errEdited, os.Rename(part, path))
	}
	return errors.Join(err, os.Remove(part))
}

// notEdited records that the preview changed a file's links, so that the change is not mistaken for an
// edit by the user.
func (v *Preview) notEdited(path string) {
	if info, err := os.Lstat(path); err == nil {
		if v.run.Placed == nil {
			v.run.Placed = make(map[string]project.SweepFile)
		}
		v.run.Placed[path] = project.SweepFile{Done: v.run.Placed[path].Done, Size: info.Size(), Modified: info.ModTime()}
	}
}

// hide removes a file that the preview has placed, and restores the file that it replaced. It does nothing
// if the user has edited the preview's file.
func (v *Preview) hide(path string, s *shown) {
	switch {
	case s.info == nil || !unchanged(path, s.info):
		return
	case s.replaced == "":
		os.Remove(path)
	case swap(s.replaced, path, v.run.partOf(path), s.info) != nil:
		return
	default:
		for at := s.replaced; at != v.run.Out && os.Remove(at) == nil; {
			at = filepath.Dir(at)
		}
	}
	s.info, s.replaced = nil, ""
}

// Close removes all files that the preview has placed, and restores the originals.
func (v *Preview) Close() error {
	if v == nil {
		return nil
	}

	v.run.mu.Lock()
	defer v.run.mu.Unlock()
	for path, s := range v.shown {
		v.hide(path, s)
	}

	if v.run.Watched {
		v.dirs = nil // keep the created directories, because other jobs are about to put files there
	}
	slices.Sort(v.dirs)
	for _, dir := range slices.Backward(v.dirs) {
		// Unlike os.Remove, this spares a file that has taken the directory's place.
		syscall.Rmdir(dir) //nolint:errcheck // succeeds only if the directory is empty
	}

	v.shown = nil
	v.written.file.Close() // closing a nil file is harmless
	os.Remove(filepath.Join(v.run.state, previewLogName))
	return v.run.save()
}
