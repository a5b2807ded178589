package project

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// maxElsewhere limits the number of paths that sites are asked to check. Each task of a sweep may name a
// different one.
const maxElsewhere = 16

// SitePaths returns the command's arguments that may be paths that exist only at the sites.
func (p *Project) SitePaths() []string { return p.sitePaths }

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
