package results

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// unmatchedGlobs holds the patterns of --return that no result in a [SiteDir] has matched so far. Pilots cannot report
// those, because they send all files to such a directory. It is safe for concurrent use.
type unmatchedGlobs struct {
	isSweep bool

	mu    sync.Mutex
	globs glob.List
}

func newUnmatchedGlobs(patterns []string, isSweep bool) *unmatchedGlobs {
	globs, _ := glob.ParseList(patterns) // the first download reports an invalid pattern
	return &unmatchedGlobs{isSweep: isSweep, globs: slices.DeleteFunc(globs, func(g *glob.Glob) bool { return g.Excludes })}
}

// record removes the patterns that match a path in a result set.
func (u *unmatchedGlobs) record(name string) {
	if u.isSweep {
		_, name, _ = strings.Cut(name, "/")
		name = staging.OriginalName(name)
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	u.globs = slices.DeleteFunc(u.globs, func(g *glob.Glob) bool { return g.Match(name, false) })
}

// WarnUnmatched warns of each pattern of --return that matches none of the results which were stored through d.
func (d *SiteDir) WarnUnmatched() {
	d.unmatched.mu.Lock()
	defer d.unmatched.mu.Unlock()
	for _, g := range d.unmatched.globs {
		text := fmt.Sprintf("--return %s matches no file", g.Pattern)
		d.cfg.Events.Emit(record.Warned{Text: hint.Add(text, "copy the files that you need from "+d.cfg.Path.String())})
	}
}
