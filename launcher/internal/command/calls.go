package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// A Call is a simple command that a [Command] may run.
type Call struct {
	// Words are the program and its arguments. Variables that the command has assigned are replaced by their
	// values, and $HOME by "~". A word that begins with a directory from any other expansion, such as
	// "$SCRATCH/bin/sim", has only the rest: "bin/sim". Any other word with an expansion is "".
	Words []string
	// Dirs lists the local directories to which the words may be relative. The first is the one in which the call
	// probably runs.
	Dirs []string
	// Script is the path of the script or makefile that has the call. It is empty for the command line, whose
	// paths are rewritten for the workers.
	Script string
	// Conditional is set if the call is in a branch, a function or a rule of make, so that it may not run.
	Conditional bool
	// Plain is set if the call is known to need no packages. Its program is a standard utility, or a shell script
	// whose commands follow in the list.
	Plain bool
	// Assigned lists the assignments to PATH and to uv's variables since the previous call, as NAME=VALUE. The
	// elements of a value have the form of Words.
	Assigned []string
	// PathSettings lists the assignments of class, module and library paths since the previous call, as NAME=VALUE.
	PathSettings []string
	// LibraryPath is the value that the command has assigned to LD_LIBRARY_PATH before the call, or "" if it has
	// assigned none. [InheritedPath] stands for the value with which the command starts.
	LibraryPath string
}

// InheritedPath is the placeholder in [Call.LibraryPath].
const InheritedPath = "$LD_LIBRARY_PATH"

// Starts reports whether the call may run its word number i as a program.
func (c *Call) Starts(i int) bool {
	name := filepath.Base(c.Words[0])
	return i == 0 || isWrapper(name) || IsEnvironmentTool(name)
}

// Command returns the words from the first program that match accepts, or nil if the call runs no such program. The
// program may follow a wrapper such as srun, but not a tool that selects an environment.
func (c *Call) Command(match func(name string) bool) []string {
	i := slices.IndexFunc(c.Words, func(word string) bool { return match(programName(word)) })
	if i < 0 || (i > 0 && !isWrapper(filepath.Base(c.Words[0]))) {
		return nil
	}
	return c.Words[i:]
}

// Programs returns the call's program. If that is an interpreter or a wrapper, the programs or scripts that it runs
// follow. A program that the shell computes is "".
func (c *Call) Programs() (list []string) {
	for i, word := range c.Words {
		if i > 0 && notProgram.MatchString(word) {
			continue
		}
		list = append(list, word)

		name := filepath.Base(word)
		runsMore := IsInterpreter(name) || isTool(name) || isWrapper(name)
		mayBeOption := i > 0 && word == ""
		if !runsMore && !mayBeOption {
			break
		}
	}
	return list
}

// notProgram matches the arguments between a program such as env, timeout or uv and the program that it
// runs.
var notProgram = lazyregexp.New(`^(-|\w+=|[0-9.]+[smhd]?$|run$)`)

// File returns the path of the local file that a word of the call names, or "" if there is none.
func (c *Call) File(word string) string {
	for _, dir := range c.Dirs {
		if path := pathIn(dir, word); word != "" && isRegular(path) {
			return path
		}
	}
	return ""
}

// Path returns the local path that a word of the call means in the directory in which the call probably runs.
func (c *Call) Path(word string) string { return pathIn(c.Dirs[0], word) }

// Calls lists simple commands, in the order in which they are written.
type Calls []Call

// NeedPackages reports whether some call may need packages. That is assumed of every unknown program.
func (calls Calls) NeedPackages() bool {
	return slices.ContainsFunc(calls, func(c Call) bool { return !c.Plain })
}

// Unconditional returns the calls that run in every worker.
func (calls Calls) Unconditional() Calls {
	return slices.DeleteFunc(slices.Clone(calls), func(c Call) bool { return c.Conditional })
}

// Programs returns the distinct results of [Call.Programs].
func (calls Calls) Programs() (list []string) {
	seen := make(map[string]bool)
	for _, call := range calls {
		for _, program := range call.Programs() {
			if !seen[program] {
				seen[program] = true
				list = append(list, program)
			}
		}
	}
	return list
}

// Text returns the assignments and words of each call on one line, without quotes.
func (calls Calls) Text() string {
	var text strings.Builder
	for _, call := range calls {
		text.WriteString(strings.Join(slices.Concat(call.Assigned, call.Words), " ") + "\n")
	}
	return text.String()
}

// pathIn returns the local path that a shell in dir means by a word.
func pathIn(dir, word string) string {
	if rest, ok := strings.CutPrefix(word, "~/"); ok {
		home, _ := os.UserHomeDir() // without a home directory, the file does not exist
		return filepath.Join(home, rest)
	}
	if format.IsAbs(word) {
		return word
	}
	return filepath.Join(dir, word)
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
