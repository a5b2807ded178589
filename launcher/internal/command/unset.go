package command

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"mvdan.cc/sh/v3/syntax"
)

// A Presence says whether a command starts with some environment variable.
type Presence int

// The values of Presence.
const (
	MaybeSet Presence = iota // it is not known, or of no interest
	Set
	Unset
)

// An UnsetRead is a shell expansion that would yield nothing, because its variable is not set.
type UnsetRead struct {
	Name   string
	Script string // the path of the script; empty for a shell command line
	Use    Use

	// Conditional is set if the script may not reach the expansion, or only keeps the value for later.
	Conditional bool
	// MayBeAssigned is set if an earlier branch of the script sets the variable.
	MayBeAssigned bool
}

// A Use says what a script does with a value.
type Use int

// The values of Use.
const (
	Computed Use = iota // the value goes to a program, a file or a variable
	Printed             // echo or printf writes the value to the script's own output
	InPath              // the value is a whole element of a path, which names another directory without it
)

// UnsetReads returns the expansions of [Unset] variables that the command may reach if it starts in dir. It examines the
// shell code of [Command.Calls], the standard input of shells, and the scripts that a computed name may mean. It skips the
// branches that presence rules out, and the functions that nothing calls.
// A test whether a variable is set, an expansion with a default, and a variable that the script has set do not count.
func (c *Command) UnsetReads(dir string, presence func(name string) Presence) []UnsetRead {
	f := newUnsetFinder(c.MayRead, presence)
	top := newScope(dir)
	for _, arg := range c.Args {
		f.named = append(f.named, pathIn(top.dirs[0], arg))
	}
	f.analysis.add(top, c.words())
	reads := f.reads

	// The words have only samples of a list. The other lines run the same scripts, so they need no files.
	var lines []string
	for line := range c.Lines {
		if f.namesUnset(line) {
			lines = append(lines, line)
		}
	}
	slices.Sort(lines)
	for _, line := range lines {
		f = newUnsetFinder(func(string) bool { return false }, presence)
		f.analysis.addText(newScope(dir), line)
		reads = append(reads, f.reads...)
	}
	return reads
}

// An unsetFinder is the state of [Command.UnsetReads]. It follows the control flow of shell code, and leaves it to an
// [analysis] to find the code that a call runs.
type unsetFinder struct {
	analysis *analysis
	presence func(name string) Presence
	reads    []UnsetRead

	functions     map[string]*shellFunction
	mayBeAssigned map[string]bool   // see [UnsetRead]
	copies        map[string]string // for each variable that holds the value of an unset one, the name of that one
	arguments     map[string]string // like copies, for the parameters of the current function, such as "1"
	named         []string          // the paths and patterns that words have named; see [unsetFinder.unknownScript]
	input         *syntax.Redirect  // the standard input of the current command, if it is redirected
	isCaptured    bool              // the output of the current command goes to a file, a pipe or a variable
	jumpCount     int               // the number of commands so far whose status is [jumps]
}

// A shellFunction is a function that a script defines.
type shellFunction struct {
	body   *syntax.Stmt
	script string
	visits int
}

// maxVisits is the number of calls of one function that are followed. It also ends a recursion.
const maxVisits = 8

func newUnsetFinder(mayRead func(path string) bool, presence func(name string) Presence) *unsetFinder {
	f := &unsetFinder{
		analysis:      newAnalysis(mayRead),
		presence:      presence,
		functions:     make(map[string]*shellFunction),
		mayBeAssigned: make(map[string]bool),
		copies:        make(map[string]string),
	}
	f.analysis.visit = f.file
	f.analysis.guesser = f
	return f
}

// namesUnset reports whether text contains the name of an unset variable.
func (f *unsetFinder) namesUnset(text string) bool {
	if !strings.Contains(text, "$") {
		return false
	}
	isSeparator := func(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	return slices.ContainsFunc(strings.FieldsFunc(text, isSeparator), func(name string) bool { return f.presence(name) == Unset })
}

// An exitStatus is what is known about the end of a command.
type exitStatus int

const (
	anyStatus exitStatus = iota
	succeeds
	fails
	jumps // the commands after it do not run, as after exit
)

// not returns the status of the negated command.
func (e exitStatus) not() exitStatus {
	switch e {
	case succeeds:
		return fails
	case fails:
		return succeeds
	}
	return e
}

// file examines a script or a shell command line.
func (f *unsetFinder) file(s *scope, tree syntax.Node) {
	for node := range syntax.Preorder(tree) { // a trap may name a function that is defined later
		if decl, ok := node.(*syntax.FuncDecl); ok {
			f.define(s, decl)
		}
	}

	outer := f.arguments
	f.arguments = nil
	f.list(s, tree.(*syntax.File).Stmts)
	f.arguments = outer
}

func (f *unsetFinder) define(s *scope, decl *syntax.FuncDecl) {
	if decl.Name == nil {
		return
	}
	if old := f.functions[decl.Name.Value]; old == nil || old.body != decl.Body {
		f.functions[decl.Name.Value] = &shellFunction{body: decl.Body, script: s.script}
	}
}

// list examines commands that run one after another, and returns the status of the last.
func (f *unsetFinder) list(s *scope, stmts []*syntax.Stmt) (status exitStatus) {
	for _, stmt := range stmts {
		status = f.statement(s, stmt)
		if status == jumps {
			break
		}
	}
	return status
}

// subshell is like list, for commands that cannot change or end the current shell.
func (f *unsetFinder) subshell(s *scope, stmts ...*syntax.Stmt) exitStatus {
	return f.body(s.child(), stmts...)
}

// body is like list, for the commands of a function or subshell. If they have an exit or return, their status is not known.
func (f *unsetFinder) body(s *scope, stmts ...*syntax.Stmt) exitStatus {
	before := f.jumpCount
	status := f.list(s, stmts)
	if f.jumpCount > before {
		return anyStatus
	}
	return status
}

// captured is like subshell, for commands whose output the script uses.
func (f *unsetFinder) captured(s *scope, stmts ...*syntax.Stmt) {
	before := f.isCaptured
	f.isCaptured = true
	f.subshell(s, stmts...)
	f.isCaptured = before
}

// perhaps calls examine for code that may not run. The variables that it sets do not count as set afterwards, and
// perhaps returns their names.
func (f *unsetFinder) perhaps(s *scope, examine func()) (assigned []string) {
	wasConditional := s.conditional
	supplied := s.supplied
	s.conditional = true
	examine()

	assigned = s.supplied[len(supplied):]
	for _, name := range assigned {
		f.mayBeAssigned[name] = true
	}
	s.conditional = wasConditional
	s.supplied = supplied
	return assigned
}

// loopBody is like perhaps, but the reads are not conditional, because a loop is written to run.
func (f *unsetFinder) loopBody(s *scope, stmts []*syntax.Stmt) {
	isConditional := s.conditional
	f.perhaps(s, func() {
		s.conditional = isConditional
		f.list(s, stmts)
	})
}

func (f *unsetFinder) statement(s *scope, stmt *syntax.Stmt) exitStatus {
	before := f.isCaptured
	input := f.input
	defer func() {
		f.isCaptured = before
		f.input = input
	}()
	for _, r := range stmt.Redirs {
		if isInput(r) {
			f.input = r
		}
		f.word(s, r.Word, asArgument)
		f.word(s, r.Hdoc, asText)
		f.isCaptured = f.isCaptured || r.Op != syntax.DplOut
	}

	status := f.command(s, stmt.Cmd)
	switch {
	case stmt.Background:
		return anyStatus
	case stmt.Negated:
		return status.not()
	}
	return status
}

func (f *unsetFinder) command(s *scope, cmd syntax.Command) exitStatus {
	switch c := cmd.(type) {
	case *syntax.CallExpr:
		return f.call(s, c)
	case *syntax.Block:
		return f.list(s, c.Stmts)
	case *syntax.Subshell:
		return f.subshell(s, c.Stmts...)
	case *syntax.IfClause:
		return f.ifClause(s, c)
	case *syntax.BinaryCmd:
		return f.binary(s, c)
	case *syntax.TestClause:
		return f.testOperands(s, f.operandsOf(s, c.X))
	case *syntax.CaseClause:
		return f.caseClause(s, c)
	case *syntax.WhileClause:
		if f.list(s, c.Cond) != statusOf(c.Until) {
			f.loopBody(s, c.Do)
		}
	case *syntax.ForClause:
		f.forClause(s, c)
	case *syntax.DeclClause:
		f.declare(s, c)
	case *syntax.FuncDecl:
		f.define(s, c)
	case nil: // the statement has only redirections
	default:
		f.within(s, c)
	}
	return anyStatus
}

func (f *unsetFinder) ifClause(s *scope, c *syntax.IfClause) exitStatus {
	if c == nil {
		return anyStatus
	}
	condition := succeeds // that of an else
	if len(c.Cond) > 0 {
		condition = f.list(s, c.Cond)
	}

	switch condition {
	case succeeds:
		return f.list(s, c.Then)
	case fails:
		return f.ifClause(s, c.Else)
	}
	inThen := f.perhaps(s, func() { f.list(s, c.Then) })
	inElse := f.perhaps(s, func() { f.ifClause(s, c.Else) })
	for _, name := range inThen {
		if slices.Contains(inElse, name) {
			s.supplied = append(slices.Clip(s.supplied), name)
		}
	}
	return anyStatus
}

func (f *unsetFinder) binary(s *scope, c *syntax.BinaryCmd) exitStatus {
	if c.Op != syntax.AndStmt && c.Op != syntax.OrStmt { // a pipeline
		f.captured(s, c.X)
		return f.subshell(s, c.Y)
	}
	return f.shortCircuit(s, f.statement(s, c.X), c.Op == syntax.AndStmt, func() exitStatus { return f.statement(s, c.Y) })
}

// shortCircuit returns the status of "A && B" or "A || B", given that of A. It calls second to examine B, if that may run.
func (f *unsetFinder) shortCircuit(s *scope, first exitStatus, isAnd bool, second func() exitStatus) exitStatus {
	decisive := succeeds
	if isAnd {
		decisive = fails
	}

	switch first {
	case decisive, jumps:
		return first
	case decisive.not():
		return second()
	}

	var status exitStatus
	f.perhaps(s, func() { status = second() })
	if status == decisive {
		return decisive
	}
	return anyStatus
}

func (f *unsetFinder) caseClause(s *scope, c *syntax.CaseClause) exitStatus {
	subject := f.operandOf(s, c.Word)
	isSubject := func(w *syntax.Word) bool {
		pattern := f.operandOf(s, w)
		return pattern.isKnown && pattern.text == subject.text
	}
	for _, item := range c.Items {
		expectsUnset := subject.isKnown && subject.isEmptied && slices.ContainsFunc(item.Patterns, isSubject)
		if expectsUnset {
			return f.list(s, item.Stmts)
		}
	}

	f.word(s, c.Word, asText)
	for _, item := range c.Items {
		f.perhaps(s, func() { f.list(s, item.Stmts) })
	}
	return anyStatus
}

func (f *unsetFinder) forClause(s *scope, c *syntax.ForClause) {
	if loop, ok := c.Loop.(*syntax.WordIter); ok {
		for _, item := range loop.Items {
			f.word(s, item, asArgument)
		}
		f.note(s, loop.Items...)
		s.set(loop.Name.Value, unknown)
		f.supply(s, loop.Name.Value)
	} else {
		f.within(s, c.Loop)
	}
	f.loopBody(s, c.Do)
}

// declare examines a command such as export or local.
func (f *unsetFinder) declare(s *scope, c *syntax.DeclClause) {
	for _, a := range c.Args {
		isOnlyExport := a.Naked && c.Variant.Value == "export"
		if !isOnlyExport {
			f.assign(s, a)
		} else if a.Name != nil && f.functions[a.Name.Value] != nil { // another shell may call it
			f.perhaps(s, func() { f.callFunction(s, f.functions[a.Name.Value], nil) })
		}
	}
	f.analysis.assign(s, c.Args)
}

// call examines a simple command, and the code that it runs.
func (f *unsetFinder) call(s *scope, c *syntax.CallExpr) exitStatus {
	name := ""
	if len(c.Args) > 0 {
		name = c.Args[0].Lit()
	}
	if name == "[" || name == "test" {
		return f.testCommand(s, c.Args)
	}
	for _, w := range c.Args {
		f.word(s, w, f.contextOf(name))
	}
	if len(c.Args) > 1 && f.mayPassScript(name) {
		f.note(s, c.Args[1:]...)
	}
	if name == "shift" {
		f.arguments = nil
	}

	// Assignments before a program, and those among the arguments of env, apply only to that program.
	inner := s
	if len(c.Args) > 0 && (len(c.Assigns) > 0 || isWrapper(name)) {
		inner = s.child()
	}
	for _, a := range c.Assigns {
		f.assign(inner, a)
	}
	f.supplyArguments(inner, name, c.Args)

	if function := f.functions[name]; function != nil {
		return f.callFunction(inner, function, c.Args[1:])
	}
	f.analysis.addExpr(inner, c)
	if len(c.Args) > 0 && name == "" {
		f.callComputed(inner, knownPart(s.expand(c.Args[0].Parts)))
	}

	replacesShell := name == "exec" && len(c.Args) > 1
	if replacesShell || slices.Contains([]string{"exit", "return", "break", "continue"}, name) {
		f.jumpCount++
		return jumps
	}
	return anyStatus
}

func (f *unsetFinder) callFunction(s *scope, function *shellFunction, args []*syntax.Word) exitStatus {
	if function.visits == maxVisits {
		return anyStatus
	}
	function.visits++

	arguments := make(map[string]string)
	for i, w := range args {
		_, isUnquoted := w.Parts[0].(*syntax.ParamExp)
		origin := f.emptiedBy(s, w)
		if origin != "" && isUnquoted && i < len(args)-1 {
			break // the word disappears, and the next one takes its place
		}
		arguments[strconv.Itoa(i+1)] = origin
	}

	caller := s.script
	outer := f.arguments
	s.script = function.script
	f.arguments = arguments
	status := f.body(s, function.body)
	s.script = caller
	f.arguments = outer
	return status
}

// callComputed examines the functions that a command may call if its name has an expansion. The name is "" if it is
// not known, as for "$1".
func (f *unsetFinder) callComputed(s *scope, name string) {
	for _, candidate := range slices.Sorted(maps.Keys(f.functions)) {
		if name == "" || name == candidate {
			f.perhaps(s, func() { f.callFunction(s, f.functions[candidate], nil) })
		}
	}
}

var _ guesser = (*unsetFinder)(nil)
