package staging

import (
	"slices"

	"github.com/zorilla-grid/zorilla/staging/glob"
)

// outputGlobs selects the result files of a program, and records which globs have matched.
type outputGlobs struct {
	globs   glob.List
	matched []bool // whether each of globs has matched a path
}

func newOutputGlobs(globs glob.List) *outputGlobs {
	return &outputGlobs{globs: globs, matched: make([]bool, len(globs))}
}

// selects reports whether a path is a result. Without globs, every path is.
func (o *outputGlobs) selects(name string, isDir bool) bool {
	return len(o.globs) == 0 || o.globs.MatchEntry(name, isDir)
}

// record marks the globs that match a path as matched.
func (o *outputGlobs) record(name string, isDir bool) {
	for i, g := range o.globs {
		o.matched[i] = o.matched[i] || g.Match(name, isDir)
	}
}

// unmatched returns the patterns that match no recorded path.
func (o *outputGlobs) unmatched() []string {
	var patterns []string
	for i, g := range o.globs {
		if !o.matched[i] && !g.Excludes {
			patterns = append(patterns, g.Pattern)
		}
	}
	return patterns
}

// excludes reports whether a glob that begins with "!" matches a file.
func (o *outputGlobs) excludes(name string) bool {
	return slices.ContainsFunc(o.globs, func(g *glob.Glob) bool { return g.Excludes && g.Match(name, false) })
}
