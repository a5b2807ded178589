package command

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// Calls returns the command itself, followed by the simple commands that it may run. It reads shell command
// lines, local shell scripts and makefiles, recursively, and the "#!" lines of other scripts. It runs nothing.
func (c *Command) Calls() Calls { return c.CallsIn(c.dir) }

// CallsIn is like [Command.Calls] for a command that starts in dir.
func (c *Command) CallsIn(dir string) Calls { return c.analyze(dir).calls }

func (c *Command) analyze(dir string) *analysis {
	a := newAnalysis(c.MayRead)
	top := newScope(dir)
	a.add(top, c.words())
	if !c.Site && c.Script == "" {
		a.calls[0].Plain = false // a local file may have the name of a standard utility
	}
	if words := firstLine(ScriptText(c.path(c.Script))); c.hasInterpreter && words != nil {
		a.add(top, append(words, c.Script))
	}
	return a
}

// words returns the program and its arguments, with the text of [Command.shellText].
func (c *Command) words() []string {
	words := append([]string{c.App}, c.Args...)
	if c.line > 0 {
		words[1+c.line] = c.shellText()
	}
	return words
}

// ShellLine returns the command's shell command line as [Command.Calls] examines it, or "" if there is none.
func (c *Command) ShellLine() string {
	if c.line == 0 {
		return ""
	}
	return c.shellText()
}

// Limits on the work of an analysis, whose scripts may be hostile. Anything beyond them counts as unknown.
const (
	maxScripts   = 200
	maxCalls     = 20000 // after which no further text is read
	maxVariables = 500
	maxDirs      = 8
	maxDepth     = 16 // of nested scripts, command lines and functions
)

// An analysis is the state of [Command.Calls].
type analysis struct {
	mayRead   func(path string) bool    // see [Command.MayRead]
	visit     func(*scope, syntax.Node) // examines the shell text that a call runs
	guesser   guesser                   // if set, it gets the shell code that cannot be followed
	calls     Calls
	parsed    map[string]bool         // for each script that has been read, whether its syntax was understood
	functions map[string]*syntax.Stmt // the bodies of shell functions; nil after the first unconditional call
	assigned  []string                // for the next [Call.Assigned]
	settings  []string                // for the next [Call.PathSettings]
	depth     int

	scripts    []string // the local files that calls run or source
	redirected []string // the local paths from which calls read their standard input
}

// A guesser examines shell code of which an [analysis] cannot be certain. With a guesser, the analysis also assumes that
// the hosts have the same scripts at absolute paths as this machine.
type guesser interface {
	unparsed(s *scope, text string) // the parser has rejected text
	standardInput(s *scope)         // a shell runs its standard input
	unknownScript(s *scope)         // the name of a script or program is computed
}

func newAnalysis(mayRead func(path string) bool) *analysis {
	a := &analysis{mayRead: mayRead, parsed: make(map[string]bool), functions: make(map[string]*syntax.Stmt)}
	a.visit = a.walk
	return a
}

// A scope is the state of a shell at some point of a script. See [Call] for most fields.
type scope struct {
	dirs        []string
	script      string
	conditional bool
	isCsh       bool
	libraryPath string
	values      map[string]string // the variables; [unknown] stands for the parts that only a worker can compute
	supplied    []string          // the variables that [Command.UnsetReads] looks for, and that the script has set itself
}

// newScope returns the scope of a command that starts in dir.
func newScope(dir string) *scope {
	dir, _ = filepath.Abs(dir) // without a current directory, no file is found
	return &scope{dirs: []string{dir}, values: map[string]string{"HOME": "~"}}
}

// unknown replaces an expansion whose result is not known. A shell word cannot contain it.
const unknown = "\x00"

// child returns the scope of a subshell or another process.
func (s *scope) child() *scope {
	child := *s
	child.values = maps.Clone(s.values)
	return &child
}

// enter makes dir the current directory.
func (s *scope) enter(dir string) {
	s.dirs = append([]string{dir}, slices.DeleteFunc(slices.Clone(s.dirs), func(d string) bool { return d == dir })...)
	s.dirs = s.dirs[:min(len(s.dirs), maxDirs)]
}

// set assigns a variable.
func (s *scope) set(name, value string) {
	if _, isSet := s.values[name]; isSet || len(s.values) < maxVariables {
		s.values[name] = value
	}
}

// add adds a call, and the calls that it leads to.
func (a *analysis) add(s *scope, words []string) {
	call := Call{
		Words:       words,
		Dirs:        s.dirs,
		Script:      s.script,
		Conditional: s.conditional,
		Assigned:    a.assigned,
		LibraryPath: s.libraryPath,

		PathSettings: a.settings,
	}
	a.assigned = nil
	a.settings = nil
	for _, word := range words {
		if value, ok := strings.CutPrefix(word, "LD_LIBRARY_PATH="); ok && !strings.Contains(value, " ") { // an argument of env or mpirun
			call.LibraryPath = value
		}
	}
	index := len(a.calls)
	a.calls = append(a.calls, call)

	if a.depth < maxDepth && len(a.calls) < maxCalls {
		a.depth++
		understood := a.follow(s, &call)
		a.depth--
		a.calls[index].Plain = isPlain(&call, understood)
	}
}

// isPlain returns the value of [Call.Plain]. If the commands of a shell, script or function have been added, then
// understood is its word in the call.
func isPlain(call *Call, understood string) bool {
	programs := call.Programs()
	for _, program := range programs {
		name := filepath.Base(program)
		isStandard := name == program || isSystem(program)
		switch {
		case program == understood && understood != "":
			return true
		case !isStandard:
			return false
		case !slices.Contains(plainWrappers, name):
			return slices.Contains(utilities, name)
		}
	}
	return len(programs) == 1 // a later wrapper may get its command from xargs
}

// follow adds the calls of the shell text, script or makefile that a call runs. If it has found all of them, it
// returns the word of the shell or script, and otherwise "".
func (a *analysis) follow(s *scope, call *Call) (understood string) {
	words := call.Words
	if _, isFunction := a.functions[words[0]]; isFunction {
		a.callFunction(s, words[0])
		return words[0]
	}
	if len(words) > 1 && slices.Contains([]string{"source", ".", "eval", "trap", "cd", "pushd"}, words[0]) {
		return wordIf(words[0], a.followBuiltin(s, call))
	}

	process := s.child()
	process.libraryPath = call.LibraryPath
	for i, word := range words {
		name := filepath.Base(word)
		switch {
		case !call.Starts(i):
			return ""
		case word == "" && a.guesser != nil:
			a.guesser.unknownScript(process)
		case slices.Contains(shells, name) || name == "csh" || name == "tcsh":
			return wordIf(word, a.followShell(process, call, words[i:]))
		case IsInterpreter(name):
			return ""
		case name == "make" || name == "gmake":
			a.followMake(process, words[i+1:])
			return ""
		}
		if path := a.scriptPath(call, word); path != "" && a.followFile(process, word, path) {
			a.scripts = append(a.scripts, path)
			return word
		}
		if i > 0 && a.takesData(call, i) {
			return ""
		}
	}
	return ""
}

// takesData reports whether word i of a wrapper's call is a program that runs none of the later words, as wc in
// "time wc job.sh".
func (a *analysis) takesData(call *Call, i int) bool {
	word := call.Words[i]
	if isWrapper(filepath.Base(word)) || IsEnvironmentTool(word) {
		return false
	}
	if strings.HasPrefix(call.Words[i-1], "-") { // the word may be the value of an option, as in srun -p test
		return false
	}
	if slices.Contains(utilities, word) {
		return true
	}

	file := call.File(word)
	if file == "" || (a.mayRead != nil && !a.mayRead(file)) {
		return false
	}
	head, _ := readHead(file) // an unreadable file has no content
	return isProgram(head)
}

func wordIf(word string, ok bool) string {
	if !ok {
		return ""
	}
	return word
}

// followBuiltin applies a command that acts in the shell itself, and reports whether it was understood.
func (a *analysis) followBuiltin(s *scope, call *Call) bool {
	args := call.Words[1:]
	switch call.Words[0] {
	case "eval":
		return !slices.Contains(args, "") && a.addText(s, strings.Join(args, " "))
	case "trap":
		handler := s.child()
		handler.conditional = true
		return args[0] == "-" || a.addText(handler, args[0])
	case "cd", "pushd":
		dir := pathIn(s.dirs[0], args[0])
		if info, err := os.Stat(dir); err == nil && info.IsDir() && args[0] != "" {
			s.enter(dir)
		}
		return true
	}
	return a.runNamed(s, call, args[0])
}

// takesValue matches the options of a shell that are followed by a value, as in -euo pipefail.
var takesValue = lazyregexp.New(`^([-+][A-Za-z]*[oO]|--rcfile|--init-file)$`)

// followShell adds the calls of a shell's command line or script, and reports whether it has found them. The words
// begin with the shell.
func (a *analysis) followShell(s *scope, call *Call, words []string) bool {
	s.isCsh = strings.HasSuffix(words[0], "csh")
	if i := lineIndex(words); i > 0 {
		return words[i] != "" && a.addText(s, words[i])
	}
	for i, word := range words[1:] {
		if word == "-s" { // the script is the standard input
			break
		}
		isOption := strings.HasPrefix(word, "-") || strings.HasPrefix(word, "+")
		isValue := i > 0 && takesValue.MatchString(words[i])
		if word == "" || (!isOption && !isValue) {
			return a.runNamed(s, call, word)
		}
	}
	if a.guesser != nil {
		a.guesser.standardInput(s)
	}
	return false
}

// followFile adds the calls of a file that is started as a program, and reports whether the file is a script.
func (a *analysis) followFile(s *scope, word, path string) bool {
	text := ScriptText(path)
	if words := firstLine(text); words != nil {
		if s.script != "" || len(a.calls) > 1 { // only the line of the command's own script is rewritten
			s.script = path
		}
		a.add(s, append(words, word))
		return true
	}
	return filepath.Ext(path) == ".sh" && a.addScript(s, path)
}

// firstLine returns the words of a script's "#!" line, or nil if it has none.
func firstLine(text string) []string {
	first, _, _ := strings.Cut(text, "\n")
	line, ok := strings.CutPrefix(first, "#!")
	if words := strings.Fields(line); ok && len(words) > 0 {
		return words
	}
	return nil
}

// scriptPath returns the path of the local file that a word names, or "" if workers do not run a copy of that file.
// They use the host's file for an absolute path in a script, and their own scripts to activate an environment.
func (a *analysis) scriptPath(call *Call, word string) string {
	path := call.File(word)
	isAbsolute := format.IsAbs(word) || strings.HasPrefix(word, "~")
	isActivation := filepath.Base(path) == "activate" || filepath.Base(filepath.Dir(path)) == "profile.d"
	switch {
	case path == "" || isActivation:
		return ""
	case isSystem(path) || isInstalled(path):
		return ""
	case call.Script != "" && isAbsolute && a.guesser == nil, a.mayRead != nil && !a.mayRead(path):
		return ""
	}
	return path
}

// runNamed is like addScript for the file that a word of call names, and records that file as a script.
func (a *analysis) runNamed(s *scope, call *Call, word string) bool {
	if word == "" && a.guesser != nil {
		a.guesser.unknownScript(s)
	}
	path := a.scriptPath(call, word)
	if path != "" {
		a.scripts = append(a.scripts, path)
	}
	return a.addScript(s, path)
}

// addScript adds the calls in the shell script at path, and reports whether its syntax was understood. It reads a
// script once for each directory in which that runs.
func (a *analysis) addScript(s *scope, path string) bool {
	key := path + unknown + s.dirs[0]
	if ok, seen := a.parsed[key]; seen || path == "" || len(a.parsed) >= maxScripts {
		return ok
	}
	a.parsed[key] = true

	outer := s.script
	s.script = path
	if dir := filepath.Dir(path); !slices.Contains(s.dirs, dir) {
		s.dirs = append(slices.Clip(s.dirs), dir)
	}
	text := ScriptText(path)
	a.parsed[key] = text != "" && a.addText(s, text)
	s.script = outer
	return a.parsed[key]
}

// addText adds the calls in shell text, and reports whether its syntax was understood.
func (a *analysis) addText(s *scope, text string) bool {
	file, err := ParseScript(text)
	if err != nil && a.guesser != nil {
		a.guesser.unparsed(s, text)
	} else {
		a.visit(s, file)
	}
	return err == nil
}

// callFunction adds the calls of a function again if they are certain to run.
func (a *analysis) callFunction(s *scope, name string) {
	if body := a.functions[name]; body != nil && !s.conditional {
		a.functions[name] = nil
		a.walk(s, body)
	}
}

// walk adds the calls in a syntax tree, and applies its assignments to s.
func (a *analysis) walk(s *scope, tree syntax.Node) {
	conditional := []bool{s.conditional} // for each node from the root to the current one
	syntax.Walk(tree, func(node syntax.Node) bool {
		if node == nil {
			conditional = conditional[:len(conditional)-1]
			s.conditional = conditional[len(conditional)-1]
			return true
		}

		switch n := node.(type) {
		case *syntax.Subshell:
			a.walk(s.child(), &syntax.File{Stmts: n.Stmts})
			return false
		case *syntax.CmdSubst:
			a.walk(s.child(), &syntax.File{Stmts: n.Stmts})
			return false
		case *syntax.FuncDecl:
			function := s.child()
			function.conditional = true
			a.walk(function, n.Body)
			if n.Name != nil {
				a.functions[n.Name.Value] = n.Body
			}
			return false
		case *syntax.IfClause, *syntax.CaseClause:
			s.conditional = true
		case *syntax.WordIter:
			s.set(n.Name.Value, unknown)
		case *syntax.Assign:
			a.addStored(s, n)
		case *syntax.Redirect:
			if n.Op == syntax.RdrIn {
				a.redirected = append(a.redirected, pathIn(s.dirs[0], knownPart(s.expand(n.Word.Parts))))
			}
		case *syntax.DeclClause:
			a.assign(s, n.Args)
		case *syntax.CallExpr:
			a.addExpr(s, n)
		}
		conditional = append(conditional, s.conditional)
		return true
	})
}

// addExpr adds a simple command, or applies it to s if it only assigns variables.
func (a *analysis) addExpr(s *scope, expr *syntax.CallExpr) {
	var words []string
	for _, w := range expr.Args {
		words = append(words, s.fields(w)...)
	}

	if len(words) > 0 && len(expr.Assigns) > 0 {
		s = s.child()
	}
	a.assign(s, expr.Assigns)
	if len(words) > 0 {
		a.add(s, words)
	}
}

// assign applies assignments to s.
func (a *analysis) assign(s *scope, list []*syntax.Assign) {
	for _, assignment := range list {
		if assignment.Name == nil || assignment.Naked {
			continue
		}
		if assignment.Value == nil { // the value is empty, or an array
			s.set(assignment.Name.Value, unknown)
			continue
		}
		name := assignment.Name.Value
		value := s.expand(assignment.Value.Parts)
		if searchPathSetting.MatchString(name + "=") {
			a.settings = append(a.settings, name+"="+value)
		}

		switch {
		case name == "LD_LIBRARY_PATH":
			s.libraryPath = s.expandLibraryPath(assignment.Value)
		case name == "PATH" || strings.HasPrefix(name, "UV_"):
			elements := strings.Split(value, ":")
			for i := range elements {
				elements[i] = knownPart(elements[i])
			}
			a.assigned = append(a.assigned, name+"="+strings.Join(elements, ":"))
		}

		old, isSet := s.values[name]
		isAmbiguous := s.conditional && isSet && old != value
		if isAmbiguous || assignment.Append || len(value) > maxValue {
			value = unknown
		}
		s.set(name, value)
	}
}

// maxValue is the length in bytes of the longest value of a variable that is tracked.
const maxValue = 4096

// expandLibraryPath returns a new value of LD_LIBRARY_PATH. Variables expand to their values in this process.
func (s *scope) expandLibraryPath(word *syntax.Word) string {
	old := cmp.Or(s.libraryPath, InheritedPath)
	env := expand.ListEnviron(append(os.Environ(), "LD_LIBRARY_PATH="+old, "PWD="+s.dirs[0])...)
	value, err := expand.Literal(&expand.Config{Env: env}, word)
	if err != nil { // the value has a command substitution, which is not run
		return old
	}
	return value
}

// fields returns the elements of [Call.Words] that a shell word expands to.
func (s *scope) fields(w *syntax.Word) []string {
	fields := []string{s.expand(w.Parts)}
	if _, isUnquoted := w.Parts[0].(*syntax.ParamExp); isUnquoted && len(w.Parts) == 1 {
		fields = strings.Fields(fields[0])
	}
	for i := range fields {
		fields[i] = knownPart(fields[i])
	}
	return fields
}

// expand returns the text of a shell word without its quotes, and with the variables replaced.
func (s *scope) expand(parts []syntax.WordPart) (text string) {
	for i, part := range parts {
		value, ok := textOf(parts[i : i+1])
		switch p := part.(type) {
		case *syntax.DblQuoted:
			value = s.expand(p.Parts)
			ok = true
		case *syntax.ParamExp:
			if name := variableOf(p); name != "" {
				value, ok = s.values[name]
			}
		}
		if !ok {
			value = unknown
		}
		text += value
	}
	return text
}

// variableOf returns NAME for $NAME and ${NAME}, and "" for any other expansion.
func variableOf(p *syntax.ParamExp) string {
	if p.Param == nil || int(p.End().Offset()-p.Pos().Offset()) > len("${}")+len(p.Param.Value) {
		return ""
	}
	return p.Param.Value
}

// knownPart converts a result of [scope.expand] to the form of [Call.Words].
func knownPart(text string) string {
	text = strings.TrimPrefix(text, unknown+"/")
	if strings.Contains(text, unknown) {
		return ""
	}
	return text
}
