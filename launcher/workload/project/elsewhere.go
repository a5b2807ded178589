package project

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxElsewhere limits the number of paths that sites are asked to check. Each task of a sweep may name a
// different one.
const maxElsewhere = 16

// SitePaths returns the command's arguments that may be paths that exist only at the sites.
func (a *Args) SitePaths() []string {
	return slices.DeleteFunc(slices.Clone(a.sitePaths), func(file string) bool { return a.knownPrefix(file) != "" })
}

// newOrHostPath returns the argument for a path outside Root that does not exist, although its directory does.
// At is its path in a worker's directory. Each host decides whether the path is an output or a file of its own,
// unless it can only be an output.
func (a *Args) newOrHostPath(word, at string) string {
	typed := wire.HostPath{Path: path.Clean(word)}
	base, isBelowBase := strings.CutSuffix(at, typed.Rest())
	typed.Base = base

	isWritten := slices.ContainsFunc(a.written, func(pattern string) bool {
		matched, _ := path.Match(pattern, word) // a malformed pattern matches only itself
		return matched || pattern == word
	})
	isHostPath := isBelowBase && path.IsAbs(typed.Rest()) && filepath.VolumeName(word) == ""
	if !a.remote || isWritten || !isHostPath {
		return a.mark(at)
	}
	return typed.Arg()
}

// elsewhere reports whether an argument that names no local file may be a path at a site, and if so
// records it. That is the case for an absolute path that cannot be a local output file.
func (a *Args) elsewhere(word string) bool {
	if !path.IsAbs(word) || filepath.VolumeName(word) != "" { // a network path of Windows also starts with a slash
		return false
	}

	file := path.Clean(word)
	dir := path.Dir(file)
	_, err := os.Stat(dir)
	mayBeOutput := err == nil && dir != "/" && !isSystem(dir)
	if in(a.loc.Root, file) || mayBeOutput {
		return false
	}

	a.addSitePath(file)
	return true
}

// addSitePath records an absolute path or pattern for [Args.SitePaths].
func (a *Args) addSitePath(file string) {
	file = path.Clean(file)
	if strings.ContainsAny(file, "*?[") {
		file, _ = doublestar.SplitPattern(file)
	}
	if len(a.sitePaths) < maxElsewhere && !slices.Contains(a.sitePaths, file) {
		a.sitePaths = append(a.sitePaths, file)
	}
}
