package project

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Boundary limits the files that the content of an untrusted project may name. That content includes links, job
// scripts and package files. The zero value stands for a trusted project, and allows every file.
type Boundary struct {
	Dir     string   // the project's directory, without symbolic links
	Granted []string // files and directories outside Dir that the user has named, without symbolic links
	Named   []string // see [Boundary.Name]
	Self    bool     // see [tool.Project]

	// Typed has the paths that the user has typed in the command. It maps the start of a path to its possible ends, between
	// which the command has a placeholder. Copies of a Boundary share it.
	Typed map[string][]string
}

// BoundaryOf returns the boundary of the project of a command. See [Options] for workDir and dir.
func BoundaryOf(workDir, dir string) Boundary {
	start := physical(cmp.Or(format.PathIn(workDir, dir), workDir))
	if root := rootOf(start); !isShared(root) {
		start = root
	}
	return Boundary{Dir: start, Typed: map[string][]string{"": nil}} // gob would drop an empty map
}

// physical returns the absolute path without links of the file that the system opens for a path.
func physical(file string) string { return Real(uncleaned(file)) }

// uncleaned is like [filepath.Abs], but keeps each "..", whose meaning depends on the links before it.
func uncleaned(file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	dir, _ := os.Getwd() // without a current directory, the file does not exist
	return dir + string(filepath.Separator) + file
}

// IsSet reports whether the project is untrusted.
func (b Boundary) IsSet() bool { return b.Dir != "" }

// Tools returns the runner for the project's tools. Those also get the user's variables of the given names.
func (b Boundary) Tools(variables []string) tool.Runner {
	if !b.IsSet() {
		return tool.Runner{}
	}
	return tool.Runner{Project: &tool.Project{Dir: b.Dir, Shared: isShared(b.Dir), Granted: b.Granted, Variables: variables, Self: b.Self}}
}

// Grant lets the project name a file, or the files in a directory.
func (b *Boundary) Grant(file string) { b.Granted = append(b.Granted, physical(file)) }

// Name lets this process read a file or directory that the user has chosen, unless that holds many projects. Unlike
// [Boundary.Grant], it gives nothing to the project's tools and workers.
func (b *Boundary) Name(file string) {
	file = physical(file)
	if b.IsSet() && !isShared(file) {
		b.Named = append(slices.Clip(b.Named), file)
	}
}

// MayRead reports whether this process may open a file to examine the project. It does not matter whether a link, a
// script or a search by name has led to the file.
func (b Boundary) MayRead(file string) bool {
	return b.Allows(file) || slices.ContainsFunc(b.Named, func(dir string) bool { return in(dir, physical(file)) })
}

// Contains reports whether a file is stored in the untrusted project. If the command runs in the home directory,
// the result is false, because that directory holds the user's own software.
func (b Boundary) Contains(file string) bool {
	return b.IsSet() && in(b.Dir, physical(file)) && !in(b.Dir, Real(home()))
}

// Allows reports whether the project may name a file. In a directory with many projects, such as the home
// directory, only granted files are allowed.
func (b Boundary) Allows(file string) bool {
	if !b.IsSet() {
		return true
	}
	file = physical(file)
	return (in(b.Dir, file) && !isShared(b.Dir)) || slices.ContainsFunc(b.Granted, func(dir string) bool { return in(dir, file) })
}

// Type lets the command send a file, or the files in a directory, because the user has typed its absolute path.
func (b Boundary) Type(file string) { b.TypePattern(file, "", "") }

// TypePattern is like [Boundary.Type] for the files below dir whose relative paths start with prefix and end with suffix.
func (b Boundary) TypePattern(dir, prefix, suffix string) {
	start := dir + string(filepath.Separator) + prefix
	if b.Typed != nil && dir != filepath.Dir(dir) && !slices.Contains(b.Typed[start], suffix) {
		b.Typed[start] = append(b.Typed[start], suffix)
	}
}

// Admits reports whether the command may send a file: the project may name it, or the user has typed its path. Below a
// typed directory, hidden and private names do not count as typed.
func (b Boundary) Admits(file string) bool {
	if b.Allows(file) {
		return true
	}
	if b.Leaves(file) {
		return false
	}

	whole := filepath.Clean(uncleaned(file))
	isTyped := func(start string) bool {
		return slices.ContainsFunc(b.Typed[start], func(end string) bool { return strings.HasSuffix(whole, end) })
	}
	for file = whole; file != filepath.Dir(file); file = filepath.Dir(file) {
		name := filepath.Base(file)
		if isTyped(file + string(filepath.Separator)) {
			return true
		}
		if strings.HasPrefix(name, ".") || secret.HasName(filepath.ToSlash(file)) {
			return false
		}
		for n := range len(name) {
			if isTyped(file[:len(file)-n]) {
				return true
			}
		}
	}
	return false
}

// Check returns an error if the project may not name a file.
func (b Boundary) Check(file string) error {
	if b.Allows(file) {
		return nil
	}
	name := Shown(b.Dir, physical(file))
	return hint.Errorf(fmt.Errorf("%s is outside the project, so a sandbox does not get it", name),
		"if you trust the project with it, add --input %s", ShellArgument(name))
}

// Leaves reports whether a path begins in the untrusted project, and a link leads it to a file that is not allowed.
func (b Boundary) Leaves(file string) bool {
	if b.Allows(file) {
		return false
	}
	return disk.HasLinkIn(uncleaned(file), b.Dir)
}

// CheckLink returns an error if [Boundary.Leaves] is true for a path that the user has typed.
func (b Boundary) CheckLink(file string) error {
	if !b.Leaves(file) {
		return nil
	}
	target := Shown(b.Dir, physical(file))
	return hint.Errorf(fmt.Errorf("a symbolic link leads from %s out of the project, so a sandbox does not get that file", file),
		"if you trust the project with the file, write its own path: %s", ShellArgument(target))
}
