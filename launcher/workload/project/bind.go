package project

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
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
func (p *Project) Holds(file string) bool { return !p.namedOnly && in(p.Root, Resolved(file)) }

// Bind sends a file or directory that workers see at a fixed path, and returns its path in a worker's directory. That
// path has no links. The file need not exist. Files that git ignores are sent too, unless the directory is Root.
func (p *Project) Bind(file string) (at string, err error) {
	file = Resolved(file)
	switch isInside := in(p.Root, file); {
	case isInside && p.namedOnly && file == p.Root, !isInside && (isSystem(file) || isShared(file)):
		return "", hint.Errorf(errors.New(file+" is not a project, so it is not sent"), "for a path on the workers' hosts, write it with a leading /")
	case !isInside && !exists(file):
		return p.at(file), nil
	}

	at = p.send(file)
	p.bound = append(p.bound, at)
	return at, nil
}

// isBound reports whether an argument is a path at or below the target of a bind.
func (p *Project) isBound(word string) bool {
	return slices.ContainsFunc(p.targets, func(target string) bool { return word == target || strings.HasPrefix(word, target+"/") })
}
