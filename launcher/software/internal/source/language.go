package source

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An Invocation is a simple command that runs R or Julia, without wrappers such as srun.
type Invocation struct {
	Dir     string // the directory in which the command runs on this machine
	Program string
	Args    []string
}

// InvocationsOf returns the simple commands that run the interpreter of a language.
func (q *Query) InvocationsOf(l language) (list []Invocation) {
	for _, call := range q.Calls {
		i := slices.IndexFunc(call.Words, l.HasProgram)
		if i < 0 || !call.Starts(i) || call.Plain {
			continue
		}

		dir := call.Dirs[0]
		if !disk.IsInside(q.Root, dir) { // workers do not get that directory
			dir = q.Dir
		}
		list = append(list, Invocation{Dir: dir, Program: call.Words[i], Args: call.Words[i+1:]})
	}
	return list
}

// Code returns the text of a call's arguments, and of the files with the given extension that they name.
func (q *Query) Code(call Invocation, extension string) string {
	var text strings.Builder
	for _, word := range call.Args {
		text.WriteString(word + "\n")
		if strings.EqualFold(filepath.Ext(word), extension) {
			text.WriteString(q.ReadScript(localfs.Absolute(call.Dir, word)) + "\n")
		}
	}
	return text.String()
}

// LookPath returns the path of a program on this machine, or "". The project's conda environment comes before
// the PATH. If the program is in that environment, prefix is the environment's directory. The path is empty if
// this process must not run the program.
func (q *Query) LookPath(program string) (path, prefix string) {
	path, prefix = q.locate(program)
	if q.Tools.Project != nil && !q.Tools.Project.IsUsers(path) {
		return "", prefix
	}
	return path, prefix
}

// locate implements [Query.LookPath] for a trusted project.
func (q *Query) locate(program string) (path, prefix string) {
	path, _ = exec.LookPath(filepath.Base(program)) // the path is empty if the program is missing
	named := filepath.Base(program) != program && localfs.IsFile(localfs.Absolute(q.Dir, program))
	if named {
		path = localfs.Absolute(q.Dir, program)
	}

	s, ok := q.Project.(Installed)
	if !ok || !q.HasCondaProject() {
		return path, ""
	}
	in, err := s.Installed()
	if err != nil || in == nil { // the project's own layer reports the error
		return path, ""
	}

	for _, prefix := range in.Dirs {
		own := findProgram(command.CondaProgramDirs(runtime.GOOS, prefix), filepath.Base(program))
		if own != "" && (!named || own == path) {
			return own, prefix
		}
	}
	return path, ""
}

// This file decides whether a command needs packages. Only a command that is known to need none runs without
// them; see [command.Calls.NeedPackages]. Evidence of a language only chooses among several sources.

// A language is recognized by the names of its programs and scripts.
type language struct {
	programs, scripts *lazyregexp.Regexp
}

// The languages whose packages are supported.
var (
	Python = language{
		programs: lazyregexp.New(`^((python|pypy|pip)[\d.]*|uvx?|poetry|pipenv|pdm|hatch|py\.?test|ipython|jupyter|papermill|torchrun|accelerate|ray|dask|snakemake|tox|nox)$`),
		scripts:  lazyregexp.New(`\.py$`),
	}
	JavaScript = language{
		programs: lazyregexp.New(`^(node|npm|npx|yarn|pnpm|tsx|ts-node|vitest|jest)$`),
		scripts:  lazyregexp.New(`\.([mc]?js|ts)$`),
	}
	R = language{
		programs: lazyregexp.New(`^(R|Rscript)$`),
		scripts:  lazyregexp.New(`\.[Rr]$`),
	}
	Julia = language{
		programs: lazyregexp.New(`^julia$`),
		scripts:  lazyregexp.New(`\.jl$`),
	}
)

// HasProgram reports whether a name or path is that of one of the language's programs.
func (l language) HasProgram(program string) bool {
	return l.programs.MatchString(strings.TrimSuffix(filepath.Base(program), ".exe"))
}

// HasWord reports whether a word names a program or script of the language.
func (l language) HasWord(word string) bool { return l.HasProgram(word) || l.scripts.MatchString(word) }

// IsUsedBy reports whether some call starts a program or script of the language.
func (l language) IsUsedBy(calls command.Calls) bool {
	return slices.ContainsFunc(StartedPrograms(calls), l.HasWord)
}

// StartedPrograms returns the words that may be programs or scripts which need packages.
func StartedPrograms(calls command.Calls) (words []string) {
	for _, call := range calls {
		switch {
		case call.Plain: // the call needs no packages
		case call.Starts(1): // the options of a wrapper cannot be told from its program
			words = append(words, call.Words...)
		default:
			words = append(words, call.Programs()...)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(words)))
}

// MayNeedInstallation reports whether the packages that a file of the project lists are installed even without
// evidence of their use. If the command runs only on this machine and finds all its programs here, it runs as it
// would without Zorilla.
func (q *Query) MayNeedInstallation() bool {
	if q.Choice != "" || !q.Calls.NeedPackages() {
		return false
	}

	needy := slices.DeleteFunc(slices.Clone(q.Calls), func(call command.Call) bool { return call.Plain })
	return q.HasOtherMachines() || slices.ContainsFunc(needy, func(call command.Call) bool { return q.IsMissing(call.Words[0]) })
}

// IsMissing reports whether this machine lacks a program, or the shell computes its name.
func (q *Query) IsMissing(program string) bool {
	isBuiltin := program == "source" || program == "." || program == "exec"
	isName := !strings.Contains(program, "/") && !localfs.IsFile(localfs.Absolute(q.Dir, program))
	if isBuiltin || !isName {
		return false
	}
	return program == "" || q.ProgramPath(program) == ""
}

// WithDoubt adds a hint to an error about packages, if the command shows no sign of needing them.
func (q *Query) WithDoubt(err error) error {
	isUsed := func(l language) bool { return l.IsUsedBy(q.Calls) }
	isEvident := slices.ContainsFunc([]language{Python, JavaScript, R, Julia}, isUsed) || slices.ContainsFunc(q.Calls.Programs(), command.IsEnvironmentTool)
	chosen := q.Choice != "" || len(q.With) > 0
	if isEvident || chosen || !q.Calls.NeedPackages() {
		return err
	}
	return hint.Errorf(err, "if the command needs none of these packages, add --packages none")
}
