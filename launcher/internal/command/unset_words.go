package command

// This file has the part of [Command.UnsetReads] that examines words and assignments.

import (
	"cmp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// A wordContext says what a command does with a word.
type wordContext int

const (
	asText      wordContext = iota // the word is not a path
	asArgument                     // the word may be a path
	asDirectory                    // the word is a path, even if it has no slash
	asOutput                       // the word is only printed
)

// contextOf returns the context of the arguments of the named command.
func (f *unsetFinder) contextOf(name string) wordContext {
	prints := name == "echo" || name == "printf"
	switch {
	case prints && f.isCaptured:
		return asText
	case prints:
		return asOutput
	case name == "cd" || name == "pushd":
		return asDirectory
	}
	return asArgument
}

// lookup returns the presence of a variable at this point of a script. If the variable is a copy of an unset one, origin
// is the name of that one.
func (f *unsetFinder) lookup(s *scope, name string) (origin string, p Presence) {
	switch {
	case f.copies[name] != "":
		return f.copies[name], Unset
	case f.arguments[name] != "":
		return f.arguments[name], Unset
	case slices.Contains(s.supplied, name):
		return name, MaybeSet // the value may be empty
	}
	return name, f.presence(name)
}

// read records an expansion of the named variable, if that is unset.
func (f *unsetFinder) read(s *scope, name string, use Use) {
	origin, p := f.lookup(s, name)
	if p != Unset {
		return
	}
	f.reads = append(f.reads, UnsetRead{
		Name:          origin,
		Script:        s.script,
		Use:           use,
		Conditional:   s.conditional,
		MayBeAssigned: f.mayBeAssigned[origin],
	})
}

// supply records that the script sets the named variable.
func (f *unsetFinder) supply(s *scope, name string) {
	delete(f.copies, name)
	if _, p := f.lookup(s, name); p == Unset {
		s.supplied = append(slices.Clip(s.supplied), name)
	}
}

// supplyArguments records the variables that a command such as read or env sets.
func (f *unsetFinder) supplyArguments(s *scope, command string, args []*syntax.Word) {
	setsNames := slices.Contains([]string{"read", "mapfile", "readarray", "getopts"}, command)
	for i := 1; i < len(args); i++ {
		name, _, isAssignment := strings.Cut(s.expand(args[i].Parts), "=")
		isTargetOfPrintf := command == "printf" && args[i-1].Lit() == "-v"
		if setsNames || isTargetOfPrintf || (isAssignment && isWrapper(command)) {
			f.supply(s, name)
		}
	}
}

func (f *unsetFinder) assign(s *scope, a *syntax.Assign) {
	f.arithmetic(s, a.Index)
	if a.Array != nil {
		f.within(s, a.Array)
	}
	if a.Name == nil {
		f.word(s, a.Value, asText)
		return
	}

	// A script may copy a variable first, and then test the copy.
	f.note(s, a.Value)
	origin := f.emptiedBy(s, a.Value)
	if origin == "" || a.Append {
		f.word(s, a.Value, asArgument)
		f.supply(s, a.Name.Value)
		return
	}
	f.perhaps(s, func() { f.word(s, a.Value, asText) })
	if origin != a.Name.Value {
		f.copies[a.Name.Value] = origin
	}
}

// emptiedBy returns the name of an unset variable if a word is empty for lack of it, as "$NAME" and ${NAME%%.*} are.
// Otherwise it returns "".
func (f *unsetFinder) emptiedBy(s *scope, w *syntax.Word) (name string) {
	for _, part := range unquoted(w) {
		p, ok := part.(*syntax.ParamExp)
		if !ok || p.Param == nil || !keepsEmpty(p) {
			return ""
		}
		origin, presence := f.lookup(s, p.Param.Value)
		if presence != Unset {
			return ""
		}
		name = cmp.Or(name, origin)
	}
	return name
}

// keepsEmpty reports whether an expansion yields nothing if its variable is unset.
func keepsEmpty(p *syntax.ParamExp) bool {
	if p.Exp == nil {
		return !p.Length && !p.Excl
	}
	stops := p.Exp.Op == syntax.ErrorUnset || p.Exp.Op == syntax.ErrorUnsetOrNull
	return !stops && fallbackOf(p) == noFallback
}

// unquoted returns the parts of a word, with the contents of double quotes in place of the quotes. The word may be nil.
func unquoted(w *syntax.Word) (parts []syntax.WordPart) {
	if w == nil {
		return nil
	}
	for _, part := range w.Parts {
		if quoted, ok := part.(*syntax.DblQuoted); ok {
			parts = append(parts, quoted.Parts...)
		} else {
			parts = append(parts, part)
		}
	}
	return parts
}

// word examines the expansions in a word, which may be nil.
func (f *unsetFinder) word(s *scope, w *syntax.Word, context wordContext) {
	parts := unquoted(w)
	for i, part := range parts {
		switch p := part.(type) {
		case *syntax.ParamExp:
			f.parameter(s, p, useOf(parts, i, context))
		case *syntax.CmdSubst:
			f.captured(s, p.Stmts...)
		case *syntax.ProcSubst:
			f.captured(s, p.Stmts...)
		case *syntax.ArithmExp:
			f.arithmetic(s, p.X)
		}
	}
}

// useOf returns the use of part i of a word.
func useOf(parts []syntax.WordPart, i int, context wordContext) Use {
	switch context {
	case asOutput:
		return Printed
	case asText:
		return Computed
	}

	before := ""
	after := ""
	if i > 0 {
		before = literalOr(parts[i-1], unknown)
	}
	if i+1 < len(parts) {
		after = literalOr(parts[i+1], unknown)
	}

	followsSlash := strings.HasSuffix(before, "/")
	precedesSlash := strings.HasPrefix(after, "/")
	startsElement := followsSlash || before == "" || strings.HasSuffix(before, "=")
	endsElement := precedesSlash || after == "" || after == "*"
	isPath := followsSlash || precedesSlash || context == asDirectory
	if startsElement && endsElement && isPath {
		return InPath
	}
	return Computed
}

// literalOr returns the text of a part of a word, or other if it is an expansion.
func literalOr(part syntax.WordPart, other string) string {
	if text, ok := textOf([]syntax.WordPart{part}); ok {
		return text
	}
	return other
}

// A fallback is the meaning of the word in an expansion such as ${NAME:-WORD}.
type fallback int

const (
	noFallback fallback = iota
	ifUnset             // ${NAME:-WORD}
	assigned            // ${NAME:=WORD}
	ifSet               // ${NAME:+WORD}
)

func fallbackOf(p *syntax.ParamExp) fallback {
	if p.Exp == nil {
		return noFallback
	}
	switch p.Exp.Op {
	case syntax.DefaultUnset, syntax.DefaultUnsetOrNull:
		return ifUnset
	case syntax.AssignUnset, syntax.AssignUnsetOrNull:
		return assigned
	case syntax.AlternateUnset, syntax.AlternateUnsetOrNull:
		return ifSet
	}
	return noFallback
}

// parameter examines an expansion such as $NAME or ${NAME:-WORD}.
func (f *unsetFinder) parameter(s *scope, p *syntax.ParamExp, use Use) {
	if p.Param == nil || p.Names != 0 { // ${!PREFIX*} lists names
		return
	}
	name := p.Param.Value
	f.arithmetic(s, p.Index)
	if p.Slice != nil {
		f.arithmetic(s, p.Slice.Offset)
		f.arithmetic(s, p.Slice.Length)
	}
	if p.Repl != nil {
		f.word(s, p.Repl.Orig, asText)
		f.word(s, p.Repl.With, asText)
	}

	kind := fallbackOf(p)
	if kind == noFallback {
		f.read(s, name, use)
		return
	}

	context := map[Use]wordContext{Computed: asArgument, Printed: asOutput, InPath: asDirectory}[use]
	switch _, presence := f.lookup(s, name); {
	case presence == MaybeSet:
		f.perhaps(s, func() { f.word(s, p.Exp.Word, context) })
	case (presence == Set) == (kind == ifSet):
		f.word(s, p.Exp.Word, context)
	}
	if kind == assigned {
		f.supply(s, name)
	}
}

// arithmetic examines an expression, which may be nil. A variable needs no $ there.
func (f *unsetFinder) arithmetic(s *scope, expr syntax.ArithmExpr) {
	switch e := expr.(type) {
	case *syntax.Word:
		f.read(s, e.Lit(), Computed)
		f.word(s, e, asText)
	case *syntax.ParenArithm:
		f.arithmetic(s, e.X)
	case *syntax.UnaryArithm:
		f.arithmetic(s, e.X)
	case *syntax.BinaryArithm:
		f.arithmetic(s, e.Y)
		if target, ok := e.X.(*syntax.Word); ok && e.Op == syntax.Assgn {
			f.supply(s, target.Lit())
		} else {
			f.arithmetic(s, e.X)
		}
	}
}

// within examines the children of a node that has no control flow of its own, such as an array or "time COMMAND".
func (f *unsetFinder) within(s *scope, parent syntax.Node) {
	_, isArray := parent.(*syntax.ArrayExpr)
	syntax.Walk(parent, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.Stmt:
			f.statement(s, n)
		case syntax.ArithmExpr: // which includes any word
			if w, ok := n.(*syntax.Word); ok && isArray {
				f.word(s, w, asArgument)
				f.note(s, w)
			} else {
				f.arithmetic(s, n)
			}
		default:
			return true
		}
		return false
	})
}
