package packages

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
)

// This file decides whether a command needs packages. Only a command that is known to need none runs without
// them; see [command.Calls.NeedPackages]. Evidence of a language only chooses among several sources.

// A language is recognized by the names of its programs and scripts.
type language struct {
	programs, scripts *lazyregexp.Regexp
}

// The languages whose packages are supported.
var (
	inPython = language{
		programs: lazyregexp.New(`^((python|pypy|pip)[\d.]*|uvx?|poetry|pipenv|pdm|hatch|py\.?test|ipython|jupyter|papermill|torchrun|accelerate|ray|dask|snakemake|tox|nox)$`),
		scripts:  lazyregexp.New(`\.py$`),
	}
	inJavaScript = language{
		programs: lazyregexp.New(`^(node|npm|npx|yarn|pnpm|tsx|ts-node|vitest|jest)$`),
		scripts:  lazyregexp.New(`\.([mc]?js|ts)$`),
	}
	inR = language{
		programs: lazyregexp.New(`^(R|Rscript)$`),
		scripts:  lazyregexp.New(`\.[Rr]$`),
	}
	inJulia = language{
		programs: lazyregexp.New(`^julia$`),
		scripts:  lazyregexp.New(`\.jl$`),
	}
)

// hasProgram reports whether a name or path is that of one of the language's programs.
func (l language) hasProgram(program string) bool {
	return l.programs.MatchString(strings.TrimSuffix(filepath.Base(program), ".exe"))
}

// hasWord reports whether a word names a program or script of the language.
func (l language) hasWord(word string) bool { return l.hasProgram(word) || l.scripts.MatchString(word) }

// isUsedBy reports whether some call starts a program or script of the language.
func (l language) isUsedBy(calls command.Calls) bool {
	return slices.ContainsFunc(startedPrograms(calls), l.hasWord)
}

// startedPrograms returns the words that may be programs or scripts which need packages.
func startedPrograms(calls command.Calls) (words []string) {
	for _, call := range calls {
		switch {
		case call.Plain:
		case call.Starts(1): // the options of a wrapper cannot be told from its program
			words = append(words, call.Words...)
		default:
			words = append(words, call.Programs()...)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(words)))
}

// usesPython reports whether the command is known to run Python, or a program of a virtual environment.
func (o *Options) usesPython() bool {
	if inPython.isUsedBy(o.Calls) || len(o.namedEnvironments()) > 0 {
		return true
	}

	env := cmp.Or(o.activeEnvironment(), o.projectEnvironment())
	isInEnvironment := func(program string) bool { return isFile(filepath.Join(binOf(env), program)) }
	return env != "" && slices.ContainsFunc(startedPrograms(o.Calls), isInEnvironment)
}

// mayNeedInstallation reports whether the packages that a file of the project lists are installed even without
// evidence of their use. If the command runs only on this machine and finds all its programs here, it runs as it
// would without Zorilla.
func (o *Options) mayNeedInstallation() bool {
	if o.Choice != "" || !o.Calls.NeedPackages() {
		return false
	}

	needy := slices.DeleteFunc(slices.Clone(o.Calls), func(call command.Call) bool { return call.Plain })
	return o.hasOtherMachines() || slices.ContainsFunc(needy, func(call command.Call) bool { return o.isMissing(call.Words[0]) })
}

// isMissing reports whether this machine lacks a program, or the shell computes its name.
func (o *Options) isMissing(program string) bool {
	isBuiltin := program == "source" || program == "." || program == "exec"
	isName := !strings.Contains(program, "/") && !isFile(absolute(o.Dir, program))
	return !isBuiltin && isName && (program == "" || o.programPath(program) == "")
}

// withDoubt adds a hint to an error about packages, if the command shows no sign of needing them.
func (o *Options) withDoubt(err error) error {
	isUsed := func(l language) bool { return l.isUsedBy(o.Calls) }
	isEvident := slices.ContainsFunc([]language{inPython, inJavaScript, inR, inJulia}, isUsed) || slices.ContainsFunc(o.Calls.Programs(), command.IsEnvironmentTool)
	if isEvident || o.Choice != "" || len(o.With) > 0 || !o.Calls.NeedPackages() {
		return err
	}
	return hint.Errorf(err, "if the command needs none of these packages, add --packages none")
}
