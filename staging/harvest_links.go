package staging

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// addLink records a symbolic link that the program has made. It makes the link relative if its target is an absolute
// path inside the project.
func (h *harvest) addLink(e *changes.Entry, name string) error {
	target, err := e.Dir.Readlink(e.Base)
	if err != nil {
		return err
	}

	temp, isDir := h.findTemporary(target)
	h.found = append(h.found, output{path: e.Path, isDir: isDir, whole: true})
	if temp != "" {
		h.tempLinks[e.Path] = temp
		h.outputs.record(name, isDir)
		return nil
	}

	h.links[name] = filepath.ToSlash(target)
	if !filepath.IsAbs(target) {
		return nil
	}

	for _, dir := range h.space.cfg.Aliases {
		if rel, inside := below(dir, target); inside {
			return h.redirect(e.Dir, e.Base, name, filepath.ToSlash(rel))
		}
	}
	return nil
}

// redirect makes the link with the given name in the project lead to another path there. The link is file below root.
func (h *harvest) redirect(root *os.Root, file, name, to string) error {
	h.links[name] = relative(name, to)
	if err := root.Remove(file); err != nil {
		return err
	}
	return root.Symlink(filepath.FromSlash(h.links[name]), file)
}

// recordLinks marks the globs that match a link, unless that leads out of the project or in a circle. Such a link brings
// no file, and as a match it would cause the program's other files to be deleted.
func (h *harvest) recordLinks() {
	for name, target := range h.links {
		_, _, staysInside := tree.Follow(name, func(name string) string { return h.links[name] })
		if staysInside && tree.IsInnerLink(name, target) {
			h.outputs.record(name, false)
		}
	}
}

// addLinkTargets selects the targets of the selected links. Without this, --return best.pt would return a link and delete
// the only copy of its target.
func (h *harvest) addLinkTargets() error {
	if len(h.links) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(h.links))
	if err := h.bypassInputLinks(names); err != nil {
		return err
	}

	h.reached = tree.NewReach(tree.ReachQuery{
		Links:    names,
		Target:   func(name string) string { return h.links[name] },
		Selects:  func(name string) bool { return h.outputs.selects(name, false) },
		Excludes: h.outputs.excludes,
	})
	if !h.sel.LinkedTaskInputs {
		return nil
	}

	for i, o := range h.found {
		name, _ := inProject(o.path)
		isTaskFile := h.taskInputs[o.path] && h.space.taskInputs.Lookup(o.path).Mode.IsRegular()
		if isTaskFile && h.reached.Has(name) {
			h.found[i].omitted = false
			h.found[i].whole = true
		}
	}
	return nil
}

// bypassInputLinks shortens those of the program's links that reach its output through a link of the inputs. That link
// is not among the results.
func (h *harvest) bypassInputLinks(names []string) error {
	if h.sel.InPlace && len(h.sel.Globs) == 0 { // with globs, only a direct link would show the launcher why its target is returned
		return nil
	}

	target := func(name string) string {
		path := join(ProjectDir, name)
		if input := h.space.tracker.Baseline.Lookup(path); input != nil && !h.changedInputs[path] {
			return filepath.ToSlash(input.Link)
		}
		return h.links[name]
	}
	isInput := func(link string) bool { return h.links[link] == "" }
	written := sync.OnceValue(h.writtenPaths)

	for _, name := range names {
		end, passed, ok := tree.Follow(name, target)
		if !ok || !slices.ContainsFunc(passed, isInput) || !written()[join(ProjectDir, end)] {
			continue
		}
		if err := h.redirect(h.space.root, join(ProjectDir, name), name, end); err != nil {
			return err
		}
	}
	return nil
}

// writtenPaths returns the entries that the program has created or changed, and the directories above them.
func (h *harvest) writtenPaths() map[string]bool {
	written := make(map[string]bool)
	for _, o := range h.found {
		for path := o.path; !o.omitted && path != "" && !written[path]; path = parent(path) {
			written[path] = true
		}
	}
	return written
}
