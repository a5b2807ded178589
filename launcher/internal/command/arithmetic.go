package command

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// numericPlaceholders returns the indexes of the placeholders whose values the marked line f evaluates as arithmetic.
// It follows a value through variables, but not through commands or function arguments.
func numericPlaceholders(f *syntax.File) map[int]bool {
	numbers := make(map[int]bool)
	values := assignedValues(f)
	pending := arithmeticExpressions(f)
	for _, name := range append(declaredWith(f, "i"), integerVariables...) {
		pending = append(pending, values[name]...)
	}

	followed := make(map[syntax.Node]bool)
	addText := func(text string, at syntax.Pos) {
		for _, r := range text {
			if isMark(r) {
				numbers[int(r-firstMark)] = true
			}
		}
		for _, name := range identifier.FindAllString(text, -1) {
			if value := valueAt(values[name], at); !followed[value] {
				followed[value] = true
				pending = append(pending, value)
			}
		}
	}

	visit := func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.Lit:
			addText(n.Value, n.Pos())
		case *syntax.SglQuoted:
			addText(n.Value, n.Pos())
		case *syntax.ParamExp: // the length or a part of a text may be a number
			isTrimmed := n.Exp != nil && slices.Contains(trimOperators, n.Exp.Op)
			if n.Repl != nil && n.Repl.With != nil {
				pending = append(pending, n.Repl.With)
			}
			return !n.Length && !isTrimmed && n.Slice == nil && n.Repl == nil
		case *syntax.CmdSubst:
			return false
		}
		return true
	}

	for len(pending) > 0 {
		node := pending[0]
		pending = pending[1:]
		if node != nil {
			syntax.Walk(node, visit)
		}
	}
	return numbers
}

// valueAt returns a variable's only value, or else the last one that is assigned before a position, or nil.
func valueAt(values []syntax.Node, at syntax.Pos) syntax.Node {
	for _, value := range slices.Backward(values) {
		if len(values) == 1 || at.After(value.End()) {
			return value
		}
	}
	return nil
}

// integerVariables are the variables whose new values bash evaluates as arithmetic without a declaration.
var integerVariables = strings.Fields("RANDOM SRANDOM OPTIND HISTCMD")

var (
	identifier    = lazyregexp.New(`[A-Za-z_]\w*`)
	trimOperators = []syntax.ParExpOperator{syntax.RemSmallPrefix, syntax.RemLargePrefix, syntax.RemSmallSuffix, syntax.RemLargeSuffix}
	numericTests  = []syntax.BinTestOperator{syntax.TsEql, syntax.TsNeq, syntax.TsLss, syntax.TsLeq, syntax.TsGtr, syntax.TsGeq}
)

// arithmeticExpressions returns the parts of f that bash evaluates as arithmetic. Omitted expressions are nil.
func arithmeticExpressions(f *syntax.File) (list []syntax.Node) {
	associative := declaredWith(f, "A")
	addIndex := func(array *syntax.Lit, index syntax.ArithmExpr) {
		if array == nil || !slices.Contains(associative, array.Value) {
			list = append(list, index)
		}
	}

	for node := range syntax.Preorder(f) {
		switch n := node.(type) {
		case *syntax.ArithmExp, *syntax.ArithmCmd, *syntax.CStyleLoop, *syntax.LetClause:
			list = append(list, n)
		case *syntax.BinaryTest:
			if slices.Contains(numericTests, n.Op) {
				list = append(list, n)
			}
		case *syntax.ParamExp:
			addIndex(n.Param, n.Index)
			if n.Slice != nil {
				list = append(list, n.Slice.Offset, n.Slice.Length)
			}
		case *syntax.Assign:
			addIndex(n.Name, n.Index)
			if n.Array != nil {
				for _, element := range n.Array.Elems {
					addIndex(n.Name, element.Index)
				}
			}
		}
	}
	return list
}

// assignedValues returns the values that the assignments and loops of f give to each variable.
func assignedValues(f *syntax.File) map[string][]syntax.Node {
	values := make(map[string][]syntax.Node)
	for node := range syntax.Preorder(f) {
		switch n := node.(type) {
		case *syntax.Assign:
			if n.Name != nil && n.Value != nil {
				values[n.Name.Value] = append(values[n.Name.Value], n.Value)
			}
		case *syntax.WordIter:
			values[n.Name.Value] = append(values[n.Name.Value], n)
		}
	}
	return values
}

// declaredWith returns the variables that f declares with an option, such as "i" for declare -i.
func declaredWith(f *syntax.File, option string) (names []string) {
	for node := range syntax.Preorder(f) {
		clause, ok := node.(*syntax.DeclClause)
		if !ok {
			continue
		}

		var options string
		for _, arg := range clause.Args {
			switch {
			case arg.Name == nil && strings.HasPrefix(arg.Value.Lit(), "-"):
				options += arg.Value.Lit()
			case arg.Name != nil && strings.Contains(options, option):
				names = append(names, arg.Name.Value)
			}
		}
	}
	return names
}
