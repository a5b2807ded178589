package staging

import (
	"slices"

	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/envdir"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// environments finds the entries of a working directory that are not results because they belong to an
// environment; see [envdir].
type environments struct {
	filter  envdir.Filter
	inputs  []string // environments whose directory existed before the program started
	leftOut []string // environments from which some result may have been left out
}

func newEnvironments(globs glob.List) *environments {
	return &environments{filter: envdir.Filter{Globs: globs}}
}

// leavesOut reports whether to leave out an entry, whose path in the project is name, and everything below it. An input is never left out, so
// that changes to it are returned. It must be called for each entry of a sequential walk.
func (e *environments) leavesOut(name string, f *changes.Entry, isInput bool) bool {
	i := slices.IndexFunc(e.inputs, func(dir string) bool { return isBelow(name, dir) })
	isEnvironment := i < 0 && f.Info.IsDir() && e.filter.LeavesOut(name, f.Has)
	switch {
	case isEnvironment && isInput:
		e.inputs = append(e.inputs, name)
	case isEnvironment:
		e.record(name)
		return true
	case i >= 0 && !isInput:
		if !envdir.IsBookkeeping(name) {
			e.record(e.inputs[i])
		}
		return true
	}
	return false
}

// record adds an environment to e.leftOut, unless the globs could select its files only by a name at any
// depth, such as "*.csv", or not at all.
func (e *environments) record(dir string) {
	globs := e.filter.Globs
	isMissed := len(globs) == 0 || globs.MatchEntry(dir, true) || globs.Anchored().Enters(dir)
	if isMissed && !slices.Contains(e.leftOut, dir) {
		e.leftOut = append(e.leftOut, dir)
	}
}
