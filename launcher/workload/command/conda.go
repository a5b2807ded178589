package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/launcher/workload/packages/condaenv"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pixi"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pytool"
)

// isCondaProgram reports whether path is a program in a conda environment, or a tool that manages those.
func isCondaProgram(path string) bool {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || filepath.Base(path) == "activate" {
		return false
	}
	dir := filepath.Dir(path)
	return filepath.Base(dir) == "bin" && condaenv.Is(filepath.Dir(dir)) || filepath.IsAbs(path) && condaenv.IsTool(path)
}

// CondaWord returns the form in which workers get an argument that names a conda environment, one of its
// programs, or one of conda's shell scripts. Such a file is not an input, because hosts install the
// environment's packages. Workers find a program by its name. The result ok is false for other arguments.
func (c *Command) CondaWord(word string) (_ string, ok bool) {
	path := strings.TrimPrefix(word, "--prefix=")
	if !strings.Contains(path, "/") { // search the arguments last, because there may be very many
		return word, condaenv.Is(c.path(path)) && (slices.Contains(c.Args, "-p") || slices.Contains(c.Args, "--prefix"))
	}
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		home, _ := os.UserHomeDir()
		path = filepath.Join(home, rest)
	}
	path = c.path(path)
	if isCondaProgram(path) && word != c.Script {
		c.condaPrograms = append(c.condaPrograms, word)
		return filepath.Base(path), true
	}
	for _, script := range []string{"/etc/profile.d/conda.sh", "/etc/profile.d/mamba.sh", "/bin/activate"} {
		path = strings.TrimSuffix(path, script)
	}
	return word, condaenv.Is(path)
}

// activatesConda reports whether a shell command line activates a conda environment.
func activatesConda(f *syntax.File) bool {
	return slices.ContainsFunc(callsOf(f), func(words []string) bool {
		call, ok := condaenv.ParseCall(words)
		mayBeVenv := len(words) == 2 && condaenv.IsSource(words[0])
		return ok && call.Activate && !mayBeVenv
	})
}

// EnvironmentCalls returns the simple commands of a shell script that select an environment of conda,
// pixi, Poetry or a similar tool, or that run R or Julia. It includes the commands that may make conda available, and
// for the other programs those that change the directory.
func EnvironmentCalls(script string) [][]string {
	f, err := parse("bash", script)
	if err != nil {
		return nil
	}
	calls := callsOf(f)
	isTool := func(words []string) bool { return IsToolCall(words) || RunsUV(words) || RunsROrJulia(words) }
	usesTool := slices.ContainsFunc(calls, isTool)
	return slices.DeleteFunc(calls, func(words []string) bool {
		if usesTool && (isTool(words) || slices.Index(words, "cd") == 0) {
			return false
		}
		_, ok := condaenv.ParseCall(words)
		return !ok && (len(words) == 0 || !condaenv.IsSource(words[0]) && !condaenv.IsModule(words[0]))
	})
}

// IsToolCall reports whether a simple command calls pixi, Poetry or a similar tool, which finds its environment
// from the current directory.
func IsToolCall(words []string) bool { return pytool.IsCall(words) || len(pixi.CallsIn(words)) > 0 }
