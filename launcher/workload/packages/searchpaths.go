package packages

import (
	"slices"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

// SetsSearchPath reports whether the layers alone determine where the packages of an ecosystem are searched. That
// applies to renv, which ignores the variables of R, and to Julia, whose search path lists environments.
func (list List) SetsSearchPath(e inventory.Ecosystem) bool {
	usesRenv := func(l *Layer) bool {
		s, ok := l.source.(*renvSource)
		return ok && s.project.Activated()
	}
	return e == inventory.Julia || e == inventory.R && slices.ContainsFunc(list, usesRenv)
}

// UsesSystemPackages reports whether a layer is a virtual environment that also has the packages of its base Python.
func (list List) UsesSystemPackages() bool {
	return slices.ContainsFunc(list, func(l *Layer) bool { return slices.ContainsFunc(l.Dirs, usesSystemPackages) })
}

// pythonHookStep returns the step that makes the Python of the environment prefix search the site's directories
// last. Python reads .pth files in the order of their names, so the hook runs after those of editable packages.
func pythonHookStep(prefix string) install.Step {
	const write = `for dir in "$0"/lib/py*/site-packages; do [ ! -d "$dir" ] || printf '%s\n' "$1" >"$dir/zz-zorilla.pth"; done`
	return install.Step{Argv: []string{"sh", "-ec", write, prefix, searchpath.PythonHook}}
}
