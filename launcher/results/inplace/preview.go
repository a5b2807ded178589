package inplace

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Preview shows live files in their places while the run goes on, by the rules of [Run.Put]. It
// leaves to Put what the user must be told of: scripts and programs, files that were edited here or not sent,
// and names that several tasks have. Close takes all back, so that Put decides as without it.
// A Preview is safe for concurrent use, and does nothing when it is nil.
type Preview struct {
	run *Run

	// These need run.mu.
	shown   map[string]*shown // by the path here; nil after Close
	dirs    []string          // that were made for them
	written previewLog
}

type shown struct {
	dir      string      // of the task that has it; empty: it is not shown any more
	info     fs.FileInfo // of what was put there; nil: nothing
	replaced string      // where the file is that had its place; empty: there was none
}

// Preview begins one. The run may be nil.
func (r *Run) Preview() *Preview {
	if r == nil {
		return nil
	}
	return &Preview{run: r, shown: make(map[string]*shown)}
}

// Show brings the places of some files of a task up to date. What it cannot write stays in the
// task's directory.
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
		if f == nil {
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
		if err != nil || s.dir == "" || !f.info.Mode().IsRegular() || p.guard.refuses(f, f.named, from) != "" || p.isCode(f) || isHidden(f.path, p.Layout.Root) {
			v.hide(f.path, s)
		} else if v.show(p, f, s, name) == nil {
			s.info, _ = os.Lstat(f.path)
		}
		v.log(f.path)
	}
}

// show gives a live file a second name in its place.
func (v *Preview) show(p *putter, f *result, s *shown, name string) error {
	from, part := f.copies[0].path, v.run.partOf(f.path)
	p.chooseMode(f)
	os.Chmod(from, f.mode) //nolint:errcheck // some file systems have no modes
	switch {
	case f.old == nil:
		for dir := filepath.Dir(f.path); !exists(dir); dir = filepath.Dir(dir) {
			v.dirs = append(v.dirs, dir)
		}
		return cmp.Or(p.Umask.MkdirAll(disk.Paths{}, filepath.Dir(f.path), 0o777), create(from, f.path, part))
	case os.SameFile(f.old, f.info): // it has grown
		return nil
	case s.info != nil && unchanged(f.path, s.info):
	case s.info != nil || s.replaced != "" || !f.old.Mode().IsRegular() || p.edited(f.path, f.old) || !p.mayReplace(f):
		return errEdited
	default:
		to, there := nameFor(f.path, filepath.Join(p.Out, replacedName, name))
		if !there {
			if err := cmp.Or(os.MkdirAll(filepath.Dir(to), 0o700), duplicate(f.path, to)); err != nil {
				return err
			}
		}
		s.replaced = to
		v.notEdited(f.path)
	}
	return swap(from, f.path, part, f.old)
}

// swap puts a file in the place of another, unless that has changed, however late.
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

// notEdited notes that the change of a file's names was ours.
func (v *Preview) notEdited(path string) {
	if info, err := os.Lstat(path); err == nil {
		if v.run.Placed == nil {
			v.run.Placed = make(map[string]Placed)
		}
		v.run.Placed[path] = Placed{Done: v.run.Placed[path].Done, Size: info.Size(), Modified: info.ModTime()}
	}
}

// hide puts back what had a place before, unless the user has edited what is there now.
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

// Close takes back all that was shown.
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
		v.dirs = nil // other jobs are about to put files there
	}
	slices.Sort(v.dirs)
	for _, dir := range slices.Backward(v.dirs) {
		os.Remove(dir) // if it is empty
	}
	v.shown = nil
	v.written.file.Close() // nil is fine
	os.Remove(filepath.Join(v.run.state, previewLogName))
	return v.run.save()
}
