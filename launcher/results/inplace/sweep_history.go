package inplace

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// continueHistory lets a run of a sweep treat the files of the earlier runs as theirs, and records that results are
// pending. Old is the record of the earlier run, or nil.
func (r *Run) continueHistory(old *Run) error {
	h, err := project.ReadSweepHistory(r.Out)
	if err != nil {
		return err
	}
	r.inheritPlaced(h)
	if err := r.findInherited(old); err != nil {
		return err
	}

	since := r.Since
	if h.Pending != nil {
		r.Repeated = merged(h.Pending.Repeated, r.Repeated)
	}
	if h.Pending != nil && len(r.Inherited) > 0 {
		r.Pending.Held = h.Pending.Held
		if r.hasTimesSince(h.Pending.Since) {
			r.Pending.Since = h.Pending.Since
			since = h.Pending.Since
		}
	}
	h.Pending = &project.Pending{Since: since, Repeated: r.Repeated, Held: r.Pending.Held}
	return h.Save(r.Umask)
}

// findInherited sets r.Inherited and r.Untraced.
func (r *Run) findInherited(old *Run) error {
	dirs, err := os.ReadDir(r.Out)
	if err != nil {
		return err
	}

	r.Inherited = make(map[string]bool)
	r.Untraced = make(map[string]bool)
	isFile := func(e fs.DirEntry) bool { return !streamName.MatchString(e.Name()) }
	for _, d := range dirs {
		dir := d.Name()
		isKnown := old != nil && old.Out == r.Out && !old.Inherited[dir]
		if isKnown || !sourceName.MatchString(dir) {
			continue
		}
		entries, err := os.ReadDir(filepath.Join(r.Out, dir))
		hasFiles := err != nil || slices.ContainsFunc(entries, isFile)
		isReplaced := r.IsToRun != nil && r.IsToRun(dir)
		if !hasFiles || isReplaced {
			continue
		}

		r.Inherited[dir] = true
		if old == nil || old.Untraced[dir] {
			r.Untraced[dir] = true
		}
	}
	return nil
}

// hasTimesSince reports whether the change times of the user's files show the edits since the start of an earlier run.
// In a copy of the project, all files seem edited, including one that each output directory has from its creation.
func (r *Run) hasTimesSince(start time.Time) bool {
	info, err := os.Stat(filepath.Join(r.Out, ".gitignore"))
	return err == nil && !changeTime(info).After(start) && start.Before(r.Since)
}

// conflictsWithInherited reports whether an inherited result has found the user's file in its place before, or that file
// was edited since its run started.
func (p *putter) conflictsWithInherited(f *result) bool {
	if !slices.ContainsFunc(f.dirs(), func(dir string) bool { return p.Inherited[dir] }) {
		return false
	}
	since := p.Pending.Since
	return p.Pending.Held[f.path] || (!since.IsZero() && p.editedSince(since, f.path, f.old))
}

// inheritPlaced adds the files of the history that the run may replace to r.Placed.
func (r *Run) inheritPlaced(h *project.SweepHistory) {
	maps.DeleteFunc(r.Placed, func(path string, _ project.SweepFile) bool { // see [Run.TakeBack]
		p, isPlaced := h.Placed[path]
		return p.Edited || (!isPlaced && h.Removed[path])
	})

	placed := maps.Clone(h.Placed)
	if len(placed) > 0 {
		scope := newScope(r)
		maps.DeleteFunc(placed, func(path string, _ project.SweepFile) bool { return !scope.has(path) })
	}
	r.Placed = merged(placed, r.Placed)
	for path, p := range r.Placed {
		if r.Unnamed[p.Done] {
			p.Done = ""
			r.Placed[path] = p
		}
	}
}

// savePlan records the changes that are about to be made. It must be called before the first one, because the process
// may be killed.
func (p *putter) savePlan(list []*result) error {
	if !p.IsSweep {
		return nil
	}
	h, err := project.ReadSweepHistory(p.Out)
	if err != nil {
		return err
	}
	if err := p.noteOriginals(h, list); err != nil {
		return err
	}

	inParallel(list, func(f *result) {
		if f.isFile() && !f.conflicts() {
			f.digest() // the history needs it, now or when the file is in place
		}
	})
	for _, f := range list {
		switch {
		case f.info == nil || f.old != nil: // nothing is created
		case f.info.IsDir():
			h.Dirs[f.path] = true
		default:
			h.Planned[f.path] = project.SweepFile{Size: f.info.Size(), ModTime: f.info.ModTime().UnixNano(), Digest: f.digest()}
			p.noteMoved(h, f)
		}
	}
	if h.Pending != nil {
		h.Pending.Repeated = p.Repeated
	}
	return h.Save(p.Umask)
}

// noteOriginals records which inputs the results will replace, and where the user's versions will be. Later runs of the
// sweep send those versions.
func (p *putter) noteOriginals(h *project.SweepHistory, list []*result) error {
	writesInput := func(f *result) bool {
		replacesFile := f.isFile() && f.old != nil && !f.conflicts()
		return replacesFile && slices.ContainsFunc(f.copies, func(c source) bool { return p.received(c.dir, f.path) })
	}
	for _, f := range list {
		_, isKnown := h.Originals[f.path]
		_, isPlaced := p.earlier[f.path]
		switch {
		case !writesInput(f) || h.IsResult(f.path): // the result replaces no input of the user's
		case !f.equal:
			backup, _, err := pathBelow(f.path, p.Out, replacedName+"/"+f.name)
			if err != nil {
				return err
			}
			h.AddOriginal(f.path, f.copies[0].path, filepath.ToSlash(backup[len(p.Out)+1:]))
		case !isKnown && (!isPlaced || p.wasSent(f.path)): // otherwise a killed Put has created the file in an input directory
			h.Originals[f.path] = project.Original{}
		}
	}
	return nil
}

// saveHistory adds the applied results to the sweep's history. It must be called before they are removed from the
// tasks' directories.
func (p *putter) saveHistory(failed map[string]bool) error {
	h, err := project.ReadSweepHistory(p.Out)
	if err != nil {
		return err
	}

	// A task that is no longer named loses a file that another task replaces, and is repeated if it is named again.
	replaced := make(map[string]bool)
	for _, f := range p.written {
		replaced[f.path] = !f.equal
	}
	maps.DeleteFunc(h.Moved, func(name, path string) bool { return replaced[path] && p.Unnamed[taskOf(name)] })

	// The user may move a contested result into place, and that must not repeat its tasks.
	for _, f := range slices.Concat(p.applied, p.summary.contested) {
		if f.isFile() {
			p.noteMoved(h, f)
		}
	}

	for _, f := range p.applied {
		if f.info.IsDir() {
			if f.old == nil {
				h.Dirs[f.path] = true
			}
			continue
		}

		_, wasPlaced := h.Placed[f.path]
		editsInput := (f.old != nil && !wasPlaced && p.NamesFiles) || h.Edits[f.path] != nil
		if editsInput && !f.conflicts() {
			h.AddEdit(f.path)
		}
	}
	for _, path := range p.removed {
		h.Removed[path] = true
	}

	p.notePlaced(p.applied, failed, p.earlier)
	maps.Copy(h.Placed, p.Placed)
	p.notePending(h)
	return h.Save(p.Umask)
}

// noteMoved records the destination of each copy of a result.
func (p *putter) noteMoved(h *project.SweepHistory, f *result) {
	for _, c := range f.copies {
		h.Moved[filepath.ToSlash(c.path[len(p.Out)+1:])] = f.path
	}
}

// notePending records whether results remain to be put in place, and which of the user's files are in their way.
func (p *putter) notePending(h *project.SweepHistory) {
	if p.summary.err == nil && p.summary.conflict("") == nil {
		h.Pending = nil
		return
	}

	if h.Pending == nil {
		h.Pending = &project.Pending{Since: p.Since}
	}
	h.Pending.Held = make(map[string]bool)
	for _, f := range p.found {
		differsFromEdit := f.edited && !f.equal
		if f.isFile() && (f.hidden || differsFromEdit) {
			h.Pending.Held[f.path] = true
		}
	}
}
