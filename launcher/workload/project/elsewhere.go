package project

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxElsewhere limits the number of paths that sites are asked to check. Each task of a sweep may name a
// different one.
const maxElsewhere = 16

// SitePaths returns the command's arguments that may be paths that exist only at the sites.
func (p *Project) SitePaths() []string {
	return slices.DeleteFunc(slices.Clone(p.sitePaths), func(file string) bool { return p.knownPrefix(file) != "" })
}

// newOrHostPath returns the argument for a path outside Root that does not exist, although its directory does.
// At is its path in a worker's directory. Each host decides whether the path is an output or a file of its own,
// unless it can only be an output.
func (p *Project) newOrHostPath(word, at string) string {
	typed := wire.HostPath{Path: path.Clean(word)}
	base, isBelowBase := strings.CutSuffix(at, typed.Rest())
	typed.Base = base

	isWritten := slices.ContainsFunc(p.written, func(pattern string) bool {
		matched, _ := path.Match(pattern, word) // a malformed pattern matches only itself
		return matched || pattern == word
	})
	if !p.remote || isWritten || !isBelowBase || !path.IsAbs(typed.Rest()) {
		return mark(at)
	}
	return typed.Arg()
}

// elsewhere reports whether an argument that names no local file may be a path at a site, and if so
// records it. That is the case for an absolute path that cannot be a local output file.
func (p *Project) elsewhere(word string) bool {
	if !path.IsAbs(word) {
		return false
	}
	file := path.Clean(word)
	dir := path.Dir(file)
	if _, err := os.Stat(dir); in(p.Root, file) || err == nil && dir != "/" && !isSystem(dir) {
		return false
	}
	if strings.ContainsAny(file, "*?[") {
		file, _ = doublestar.SplitPattern(file)
	}
	if len(p.sitePaths) < maxElsewhere && !slices.Contains(p.sitePaths, file) {
		p.sitePaths = append(p.sitePaths, file)
	}
	return true
}
