package python

import (
	"slices"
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
		source.Uses(source.SystemModule, finder.systemImports(p)...),
		source.Uses(source.Variable, slices.DeleteFunc(p.variablesRead(), finder.Sets)...),
	)
}

// requiredImport matches an import that is in no function, condition or try block, and captures the first module.
var requiredImport = lazyregexp.New(`(?m)^(?:from|import) +(\w+)`)

// systemImports returns the installed modules that a local run imports from a Python without an environment. It returns
// none if that Python lacks a module that the program needs, because the command then has no local result.
func (finder *Finder) systemImports(p program) []string {
	if len(p.modules) == 0 || !finder.runsSystemPython() {
		return nil
	}

	python := finder.describePython(finder.localInterpreter(), p.modules)
	for _, m := range requiredImport.FindAllStringSubmatch(p.code, -1) {
		if slices.Contains(python.Missing, m[1]) {
			return nil
		}
	}
	return python.Installed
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

	_, typed := finder.pythonInterpreter()
	return typed || slices.ContainsFunc(finder.Calls.Programs(), interpreterName.MatchString)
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
func importsThatReach(kind source.Kind, dirs []string) func(name string) []source.Use {
	contents := sync.OnceValues(func() (modules, requires map[string][]string) { return pydist.Contents(dirs) })
	return func(name string) (uses []source.Use) {
		modules, requires := contents()
		for _, dependent := range source.Dependents(name, requires) {
			uses = append(uses, source.Uses(kind, modules[dependent]...)...)
		}
		return uses
	}
}
