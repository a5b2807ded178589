package project

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// maxElsewhere is how many paths sites are asked for. Each task of a sweep may name its own.
const maxElsewhere = 16

// Elsewhere returns the words of the command that may be paths which only sites have.
func (p *Project) Elsewhere() []string { return p.far }

// elsewhere notes a word that names nothing here, if it is an absolute path that cannot be an
// output of this machine either.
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
	if len(p.far) < maxElsewhere && !slices.Contains(p.far, file) {
		p.far = append(p.far, file)
	}
	return true
}
