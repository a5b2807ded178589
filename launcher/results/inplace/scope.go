package inplace

import (
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// A scope decides which paths of a [project.SweepHistory] may be moved, removed or overwritten. Somebody else may have
// written that history.
type scope struct {
	root    string
	guard   *guard
	vouched map[string]project.PlacedFile
}

func newScope(r *Run) *scope {
	return &scope{root: r.Layout.Root, guard: newGuard(r), vouched: r.PlacedList.Files()}
}

// has reports whether the user's own list has a path as a result, or the path is an ordinary one in the project.
func (s *scope) has(path string) bool {
	if placed, ok := s.vouched[path]; ok && !placed.Lapsed {
		return true
	}

	name, err := filepath.Rel(s.root, path)
	if err != nil || s.guard.path(s.root, path) != "" {
		return false
	}
	return !secret.IsAtOrBelowName(filepath.ToSlash(name)) && !project.IsSecret(path)
}
