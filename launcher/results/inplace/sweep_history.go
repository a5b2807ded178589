package inplace

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// continueHistory lets a further run of a sweep treat the files of the earlier runs as theirs.
func (r *Run) continueHistory() error {
	h, err := project.ReadSweepHistory(r.Out)
	if err != nil {
		return err
	}

	r.AllLocal = r.AllLocal && !h.Remote                                    // the tasks' directories may hold code that was withheld
	maps.DeleteFunc(r.Placed, func(path string, _ project.SweepFile) bool { // see [TakeBack]
		p, isPlaced := h.Placed[path]
		return p.Edited || (!isPlaced && h.Removed[path])
	})
	r.Placed = merged(h.Placed, r.Placed)
	for path, p := range r.Placed {
		if r.Unnamed[p.Done] {
			p.Done = ""
			r.Placed[path] = p
		}
	}
	return nil
}

// saveOriginals records which inputs the results will replace, and where the user's versions will be. Later runs of the
// sweep send those versions. It must be called before any file is replaced, because the process may be killed.
func (p *putter) saveOriginals(list []*result) error {
	writesInput := func(f *result) bool {
		replacesFile := f.isFile() && f.old != nil && !f.conflicts()
		return replacesFile && slices.ContainsFunc(f.copies, func(c source) bool { return p.received(c.dir, f.path) })
	}
	if !p.IsSweep || !slices.ContainsFunc(list, writesInput) {
		return nil
	}

	h, err := project.ReadSweepHistory(p.Out)
	if err != nil {
		return err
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
	return h.Save(p.Out, p.mask&0o666)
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
		for _, c := range f.copies {
			if f.isFile() {
				h.Moved[filepath.ToSlash(c.path[len(p.Out)+1:])] = f.path
			}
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
	h.Remote = !p.AllLocal
	return h.Save(p.Out, p.mask&0o666)
}
