package literals

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A trace follows a program from its command, in the order in which it runs and with its real arguments. It enters the
// scripts that are started and the functions that are called. It skips a branch that the arguments exclude, and evaluates
// the body of a long loop once, for all of its values. Whatever it does not understand is unknown, and selects nothing.
type trace struct {
	*search
	process

	inputs   []Input
	settings []configured
	contents map[string]value // the files of settings that have been read
	written  []string         // the patterns of the files that the program has certainly written by now
	touched  map[string]bool  // those that it reads or may write
	mayWrite map[string]bool  // those that it may have written by now
	removed  map[string]bool  // those that it may remove
	aliases  []alias          // in the order of their creation
	ofTasks  map[string]bool  // those that the command gives to single tasks
	filtered map[string]bool  // the elements of patterns, such as *.csv, whose matches it chooses by their names
	hasBuilt bool             // it has run a build tool

	stdin         StdinUse
	isConditional bool // the current statement may not run
	mayHaveExited bool
	jumps         int // counts the statements such as return, after which the rest of a function may not run
	unknownTests  int // counts the tests with unknown results that enclose the current statement; loops and && do not count

	steps int
	depth int
}

// A process is the state of the process that a [trace] is in.
type process struct {
	dir      string // the current directory, or "" if that is not known
	source   string // the file of the current statement, or "" for the command itself
	scope    *scope
	env      map[string]value // the variables that the program has exported
	hasStdin bool             // its standard input is that of the job

	// These belong to a shell.
	functions  map[string]*syntax.Stmt
	isCaptured bool  // another command gets the output
	output     value // that of the latest command
	hasLeft    bool  // the rest of the function or script does not run

	interpreter *interpreter // nil for a shell
	passed      []value      // the arguments of the latest unknown program
}

// A scope holds variables, or the fields of an object.
type scope struct {
	names  map[string]value
	parent *scope // has the names that this one lacks; may be nil
}

func newScope(parent *scope) *scope { return &scope{names: make(map[string]value), parent: parent} }

func (s *scope) lookUp(name string) (v value, ok bool) {
	for ; s != nil && !ok; s = s.parent {
		v, ok = s.names[name]
	}
	return v, ok
}

// Limits of a trace, whose scripts may be hostile.
const (
	maxSteps = 400_000
	maxDepth = 200 // of nested expressions, calls and processes
)

// traceProgram sets Inputs, Guesses, Removed and Stdin of the result.
func (s *search) traceProgram() {
	if len(s.Calls) == 0 { // the job's script has no commands
		return
	}
	t := &trace{
		search:   s,
		contents: make(map[string]value),
		touched:  make(map[string]bool),
		removed:  make(map[string]bool),
		ofTasks:  make(map[string]bool),
		mayWrite: make(map[string]bool),
		filtered: make(map[string]bool),
	}
	t.process = process{dir: realDir(s.Calls[0].Dirs[0]), scope: newScope(nil), env: make(map[string]value), hasStdin: true}

	var words []value
	for _, word := range slices.Concat(s.Calls[0].Words, s.MoreWords) {
		if filepath.IsAbs(word) && disk.IsInside(s.Root, word) { // it is rewritten for the workers
			word = local + filepath.ToSlash(word)
		}
		words = append(words, textValue(word))
	}
	if s.Module != "" {
		t.runPoolModule(s.Module)
	} else {
		t.runCommand(words)
	}

	s.found.Inputs = t.finishInputs()
	isFiltered := func(in Input) bool { return t.isFiltered(in.Pattern) }
	s.found.Guesses = slices.DeleteFunc(s.found.Guesses, isFiltered)
	s.found.Removed = slices.DeleteFunc(s.found.Removed, isFiltered)
	s.found.Stdin = t.stdin
}

// realDir returns the path of a directory without links.
func realDir(dir string) string {
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		return real
	}
	return dir
}

// enter counts some work, and reports whether the limits allow it. If they do, the caller must call leave.
func (t *trace) enter(steps int) bool {
	t.steps += steps
	if t.steps > maxSteps || t.depth >= maxDepth {
		t.mayHaveExited = true // in the part that is skipped
		return false
	}
	t.depth++
	return true
}

func (t *trace) leave() { t.depth-- }

// inSubprocess runs a function in a copy of the current process.
func (t *trace) inSubprocess(run func()) {
	saved := t.process
	mayHaveExited := t.mayHaveExited
	wasConditional := t.isConditional
	jumps := t.jumps

	t.steps += (len(t.env) + len(t.scope.names)) / 8
	t.env = maps.Clone(t.env)
	t.scope = &scope{names: maps.Clone(t.scope.names), parent: t.scope.parent}
	run()

	t.process = saved
	t.mayHaveExited = mayHaveExited || t.steps > maxSteps
	t.isConditional = wasConditional
	t.jumps = jumps
}

// A branch runs some statements, and reports whether they end with a jump such as return.
type branch func() (hasLeft bool)

func emptyBranch() bool { return false }

// choose runs the branch that a condition selects, or both if it is not known.
func (t *trace) choose(condition truth, then, otherwise branch) (hasLeft bool) {
	switch condition {
	case yes:
		return then()
	case no:
		return otherwise()
	}

	before := t.scope.names
	dir := t.dir
	written := len(t.written)
	wasConditional := t.isConditional
	jumps := t.jumps

	var results []map[string]value
	var dirs []string
	for _, run := range []branch{then, otherwise} {
		t.steps += len(before) / 4
		t.scope.names = maps.Clone(before)
		t.dir = dir
		t.isConditional = true
		if !run() {
			results = append(results, t.scope.names)
			dirs = append(dirs, t.dir)
		}
		t.written = t.written[:written]
	}
	t.isConditional = wasConditional || t.jumps > jumps

	if len(results) == 0 {
		return true
	}
	t.scope.names = results[0]
	t.dir = dirs[0]
	if len(results) == 2 {
		mergeNames(results[0], results[1])
		if dirs[1] != t.dir {
			t.dir = ""
		}
	}
	return false
}

// chooseByTest is [trace.choose] for a statement such as if or case.
func (t *trace) chooseByTest(condition truth, then, otherwise branch) (hasLeft bool) {
	if condition == maybe {
		t.unknownTests++
		defer func() { t.unknownTests-- }()
	}
	return t.choose(condition, then, otherwise)
}

// mergeNames adds the variables of another branch to names.
func mergeNames(names, other map[string]value) {
	for name, v := range other {
		old, isSet := names[name]
		isSame := slices.Equal(old.texts, v.texts) && len(old.items) == len(v.items) && old.isList == v.isList
		switch {
		case !isSet:
			names[name] = v
		case !isSame:
			names[name] = oneOf([]value{old, v})
		}
	}
}

// maxUnrolled is the length of the longest list for each of whose items the body of a loop is followed separately.
const maxUnrolled = 8

// unroll follows a loop over some items, until a jump such as break certainly ends it.
func (t *trace) unroll(items []value, assign func(item value), body branch) {
	for _, item := range items {
		jumps := t.jumps
		assign(item)
		if body() && t.jumps > jumps {
			return
		}
	}
}

// perhaps runs statements that may not run.
func (t *trace) perhaps(run func()) {
	t.choose(maybe, func() bool { run(); return false }, emptyBranch)
}

// useStdin records that the current statement reads the standard input of its process.
func (t *trace) useStdin(use StdinUse) {
	if t.isConditional || t.mayHaveExited {
		use = min(use, MayReadStdin)
	}
	if t.hasStdin {
		t.stdin = max(t.stdin, use)
	}
}

// changeDir sets the current directory.
func (t *trace) changeDir(dir value) {
	t.test(dir)
	file := t.localPath(dir.single())
	t.dir = ""
	if dir.isExact() {
		t.dir = file
	}
}

func (t *trace) currentDir() value {
	if t.dir == "" {
		return value{}
	}
	return localValue(t.dir)
}

func localValue(file string) value { return textValue(local + filepath.ToSlash(file)) }

// getenv returns an environment variable. Unless it is set, the default in the program's text applies.
func (t *trace) getenv(name string) (v value, isSet bool) {
	if v, ok := t.env[name]; ok {
		return v, true
	}
	switch name {
	case "PWD":
		return t.currentDir(), true
	case "SLURM_SUBMIT_DIR", "PBS_O_WORKDIR", "SGE_O_WORKDIR":
		return localValue(realDir(t.Calls[0].Dirs[0])), true
	case "ZORILLA_TASK", "SLURM_ARRAY_TASK_ID", "PBS_ARRAY_INDEX", "SGE_TASK_ID":
		if t.TaskNumbers != nil {
			return textValue(t.TaskNumbers...), true
		}
	}

	prefix, _, _ := strings.Cut(name, "_")
	if slices.Contains([]string{"HOME", "TMPDIR", "SCRATCH", "ZORILLA", "SLURM", "PBS", "SGE", unknown}, prefix) { // each host has its own
		return value{}, true
	}
	for _, assignment := range slices.Backward(t.Env) {
		if text, ok := strings.CutPrefix(assignment, name+"="); ok {
			return textValue(text), true
		}
	}
	if text, ok := os.LookupEnv(name); ok {
		return textValue(text), true
	}
	return value{}, false
}
