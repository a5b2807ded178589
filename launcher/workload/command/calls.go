package command

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"
)

// A Call is a simple command that a [Command] may run.
type Call struct {
	// Words are the program and its arguments. A word that begins with a directory from a shell expansion, such
	// as "$HOME/bin/sim", has only the rest: "bin/sim". Any other word with an expansion is "".
	Words []string
	// Dirs lists the local directories to which the words may be relative, the most likely one first.
	Dirs []string
	// Conditional is set if the call is in a branch or function, so that it may not run.
	Conditional bool
	// LibraryPath is the value that the command has assigned to LD_LIBRARY_PATH before the call, or "" if it has
	// assigned none. [InheritedPath] stands for the value with which the command starts.
	LibraryPath string
}

// InheritedPath is the placeholder in [Call.LibraryPath].
const InheritedPath = "$LD_LIBRARY_PATH"

// assign records an assignment of a shell, if it is to LD_LIBRARY_PATH. Variables expand to their values in this
// process.
func (c *Call) assign(a *syntax.Assign) {
	if a.Name == nil || a.Name.Value != "LD_LIBRARY_PATH" || a.Value == nil {
		return
	}
	old := cmp.Or(c.LibraryPath, InheritedPath)
	env := expand.ListEnviron(append(os.Environ(), "LD_LIBRARY_PATH="+old, "PWD="+c.Dirs[0])...)
	value, err := expand.Literal(&expand.Config{Env: env}, a.Value)
	if err != nil { // the value has a command substitution, which is not run
		value = old
	}
	c.LibraryPath = value
}

// starters are the programs, besides the wrappers, that run a command given by their arguments.
var starters = []string{"srun", "exec", "command", "taskset", "numactl", "parallel", "setsid", "ionice", "uv", "poetry", "pixi", "conda", "micromamba"}

// Starts reports whether the call may run its word number i as a program.
func (c *Call) Starts(i int) bool {
	name := filepath.Base(c.Words[0])
	return i == 0 || slices.Contains(wrappers, name) || slices.Contains(mpiStarters, name) || slices.Contains(starters, name)
}

// File returns the path of the local file that a word of the call names, or "" if there is none.
func (c *Call) File(word string) string {
	for _, dir := range c.Dirs {
		path := filepath.Join(dir, word)
		if filepath.IsAbs(word) {
			path = word
		}
		if word != "" && isRegular(path) {
			return path
		}
	}
	return ""
}

// maxScripts limits the number of scripts that [Command.AllCalls] reads.
const maxScripts = 32

// AllCalls returns every simple command that the command may run. Unlike [Command.Calls], it includes
// conditional commands and the commands of the local shell scripts that are called.
func (c *Command) AllCalls() []Call {
	dir, _ := filepath.Abs(c.dir) // without a current directory, no file is found
	top := Call{Words: append([]string{c.App}, c.Args...), Dirs: []string{dir}}
	f := &callFinder{read: make(map[string]bool)}
	f.add(top)
	if c.line > 0 {
		f.addText(top, c.Args[c.line])
	}
	return f.calls
}

// A callFinder is the state of [Command.AllCalls].
type callFinder struct {
	calls []Call
	read  map[string]bool // the scripts that have been read
}

// add adds a call, and the calls of the shell scripts that it runs.
func (f *callFinder) add(call Call) {
	for _, word := range call.Words {
		if value, ok := strings.CutPrefix(word, "LD_LIBRARY_PATH="); ok { // an argument of env or mpirun
			call.LibraryPath = value
		}
	}
	f.calls = append(f.calls, call)
	inShell := false // the next file among the words is a shell script
	for i, word := range call.Words {
		if slices.Contains(shells, filepath.Base(word)) || i == 0 && (word == "." || word == "source") {
			inShell = call.Starts(i)
			continue
		}
		if !inShell && !call.Starts(i) {
			return
		}
		path := call.File(word)
		if path == "" || f.read[path] || len(f.read) == maxScripts {
			continue
		}
		if text := ScriptText(path); text != "" && (inShell || isShellScript(text)) {
			f.read[path] = true
			call.Dirs = append(slices.Clip(call.Dirs), filepath.Dir(path))
			f.addText(call, text)
			return
		}
	}
}

// isShellScript reports whether the first line of a script names a shell.
func isShellScript(text string) bool {
	first, _, _ := strings.Cut(text, "\n")
	line, ok := strings.CutPrefix(first, "#!")
	words := interpreterOf(line)
	return ok && len(words) > 0 && slices.Contains(shells, filepath.Base(words[0]))
}

// addText adds the calls in a shell script or command line that the call outer runs.
func (f *callFinder) addText(outer Call, text string) {
	file, err := parse("bash", text)
	if err != nil {
		return
	}
	state := Call{Dirs: outer.Dirs, LibraryPath: outer.LibraryPath} // the changes that earlier commands have made
	conditional := []bool{outer.Conditional}                        // for each node from the root to the current one
	syntax.Walk(file, func(node syntax.Node) bool {
		if node == nil {
			conditional = conditional[:len(conditional)-1]
			return true
		}
		call := state
		call.Conditional = conditional[len(conditional)-1]
		switch n := node.(type) {
		case *syntax.IfClause, *syntax.CaseClause, *syntax.FuncDecl:
			call.Conditional = true
		case *syntax.Assign:
			f.addStored(state, n)
		case *syntax.DeclClause:
			for _, a := range n.Args {
				state.assign(a)
			}
		case *syntax.CallExpr:
			for _, a := range n.Assigns {
				call.assign(a)
			}
			if len(n.Args) == 0 {
				state.LibraryPath = call.LibraryPath
			}
			for _, w := range n.Args {
				call.Words = append(call.Words, callWord(w.Parts))
			}
		}
		if len(call.Words) > 0 {
			f.add(call)
		}
		if len(call.Words) == 2 && call.Words[0] == "cd" && filepath.IsLocal(call.Words[1]) {
			state.Dirs = append([]string{filepath.Join(state.Dirs[0], call.Words[1])}, state.Dirs...)
		}
		conditional = append(conditional, call.Conditional)
		return true
	})
}

// callWord returns the text of a shell word, in the form that [Call.Words] describes.
func callWord(parts []syntax.WordPart) string {
	if text, ok := textOf(parts); ok {
		return text
	}
	if quoted, ok := parts[0].(*syntax.DblQuoted); ok {
		return callWord(slices.Concat(quoted.Parts, parts[1:]))
	}
	text, _ := textOf(parts[1:])
	if rest, ok := strings.CutPrefix(text, "/"); ok {
		return rest
	}
	return ""
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
