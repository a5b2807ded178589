package python

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// This file finds the evidence that a program uses an item of a [source.Difference].

// Uses returns the modules and variables that the command's Python code uses.
func (finder *Finder) Uses() []source.Use {
	p := finder.readProgram()
	return slices.Concat(
		source.Uses(source.PythonModule, p.modules...),
		finder.systemPackages(p),
		source.Uses(source.Variable, slices.DeleteFunc(p.variablesRead(), finder.Sets)...),
	)
}

// requiredImport matches an import that is in no function, condition or try block.
var requiredImport = lazyregexp.New(`(?m)^(?:from|import) .*`)

// systemPackages returns the packages that a local run loads from a Python without an environment. It returns none if
// that Python lacks a module that the program needs, because the command then has no local result.
func (finder *Finder) systemPackages(p program) (uses []source.Use) {
	if len(p.modules) == 0 || !finder.runsSystemPython() {
		return nil
	}

	python := finder.describePython(finder.localInterpreter(), p.modules)
	required := importsOf(strings.Join(requiredImport.FindAllString(p.code, -1), "\n"))
	isMissing := func(module string) bool {
		return slices.Contains(python.Missing, module) && !slices.Contains(p.dirs, module)
	}
	if len(python.Installed) == 0 || slices.ContainsFunc(required, isMissing) {
		return nil
	}

	modules, requires := pydist.Contents(python.Dirs)
	isImported := func(module string) bool { return slices.Contains(python.Installed, module) }
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(modules)), func(name string) bool { return !slices.ContainsFunc(modules[name], isImported) })

	versions := pydist.Versions(python.Dirs)
	for i := 0; i < len(names); i++ { // the list grows
		uses = append(uses, source.Use{Kind: source.SystemPackage, Name: names[i], Version: versions[names[i]]})
		for _, needed := range requires[names[i]] {
			if !slices.Contains(names, needed) {
				names = append(names, needed)
			}
		}
	}
	return uses
}

// choosesPackages matches a command that may install packages or select another Python.
var choosesPackages = lazyregexp.New(`(?m)(^|[ /])(pip[\d.]*|uvx?|poetry|pipenv|pdm|hatch|pixi|conda|mamba|micromamba|spack|module|ml|venv|virtualenv) |^(source|\.) |PATH=`)

// runsSystemPython reports whether the command is known to start the interpreter of [Finder.systemPython] as it is.
func (finder *Finder) runsSystemPython() bool {
	setsPaths := slices.ContainsFunc(finder.Calls, func(call command.Call) bool { return len(call.PathSettings) > 0 })
	mayChoose := setsPaths || choosesPackages.MatchString(finder.Calls.Text())
	if mayChoose || finder.ActiveEnvironment() != "" {
		return false
	}

	// Many machines have python3 but no python. A command that names the latter has no local result there.
	isLocalPython := func(program string) bool {
		return interpreterName.MatchString(program) && finder.SearchPath(program) != ""
	}
	_, typed := finder.pythonInterpreter()
	return typed || slices.ContainsFunc(finder.Calls.Programs(), isLocalPython)
}

// readsVariable matches the use of a variable in Python code. It captures the name, and the sign of an assignment.
var readsVariable = lazyregexp.New(`\b(?:environ\[|environ\.get\(|getenv\()\s*["'](\w+)["'](\] *=[^=])?`)

// variablesRead returns the variables that the program reads and does not set. It returns none if the program
// loads variables from a file with dotenv.
func (p program) variablesRead() []string {
	if slices.Contains(p.modules, "dotenv") {
		return nil
	}

	var read, set []string
	for _, m := range readsVariable.FindAllStringSubmatch(p.code, -1) {
		if m[2] == "" {
			read = append(read, m[1])
		} else {
			set = append(set, m[1])
		}
	}
	return slices.DeleteFunc(read, func(name string) bool { return slices.Contains(set, name) })
}

// importsThatReach returns a function that lists the imports which load a package of the directories dirs.
func importsThatReach(dirs []string) func(name string) []source.Use {
	contents := sync.OnceValues(func() (modules, requires map[string][]string) { return pydist.Contents(dirs) })
	return func(name string) (uses []source.Use) {
		modules, requires := contents()
		for _, dependent := range source.Dependents(name, requires) {
			uses = append(uses, source.Uses(source.PythonModule, modules[dependent]...)...)
		}
		return uses
	}
}
