package project

import (
	"errors"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Resolved returns an absolute path without symbolic links, even if its last elements do not exist.
func Resolved(file string) string {
	file, _ = filepath.Abs(file) // without a current directory, the file does not exist
	if dir := filepath.Dir(file); !exists(file) && dir != file {
		return filepath.Join(Resolved(dir), filepath.Base(file))
	}
	return Real(file)
}

// Holds reports whether a path leads into the project. A home directory or the like is not a project.
func (s *Selection) Holds(file string) bool { return !s.namedOnly && in(s.loc.Root, Resolved(file)) }

// Bind sends a file or directory that workers see at a fixed path, and returns its path in a worker's directory. That
// path has no links. The file need not exist. Files that git ignores are sent too, unless the directory is Root.
func (s *Selection) Bind(file string) (at string, err error) {
	file = Resolved(file)
	isInside := in(s.loc.Root, file)
	isSharedRoot := s.namedOnly && file == s.loc.Root
	switch {
	case isSharedRoot, !isInside && isShared(file):
		return "", hint.Errorf(errors.New(file+" is not a project, so it is not sent"), "for a path on the workers' hosts, write it with a leading /")
	case !isInside && !exists(file):
		return s.at(file), nil
	}

	at = s.sendTyped(file)
	s.unfiltered = append(s.unfiltered, at)
	return at, nil
}
