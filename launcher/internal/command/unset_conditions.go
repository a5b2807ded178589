package command

// This file has the part of [Command.UnsetReads] that decides tests such as [ -n "$NAME" ].

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// An operand is what is known about a word in a test.
type operand struct {
	word *syntax.Word
	text string // its value, in which [unknown] stands for the value of each variable that is set

	isKnown   bool // it has only text, and variables whose presence is known
	isEmptied bool // it has a variable that is unset

	group []operand // instead of a word, an expression in parentheses
}

func (f *unsetFinder) operandOf(s *scope, w *syntax.Word) operand {
	o := operand{word: w, isKnown: true}
	for _, part := range unquoted(w) {
		p, isParameter := part.(*syntax.ParamExp)
		if !isParameter || p.Param == nil {
			text, isText := textOf([]syntax.WordPart{part})
			o.text += text
			o.isKnown = o.isKnown && isText
			continue
		}

		_, presence := f.lookup(s, p.Param.Value)
		kind := fallbackOf(p)
		o.isEmptied = o.isEmptied || presence == Unset
		isComputed := kind == assigned || (kind == noFallback && variableOf(p) == "")
		switch {
		case presence == MaybeSet || isComputed:
			o.isKnown = false
		case kind != noFallback && (presence == Set) == (kind == ifSet):
			word := f.operandOf(s, p.Exp.Word)
			o.text += word.text
			o.isKnown = o.isKnown && word.isKnown
		case presence == Set:
			o.text += unknown
		}
	}
	return o
}

func statusOf(isTrue bool) exitStatus {
	if isTrue {
		return succeeds
	}
	return fails
}

// testCommand examines the words of "[ ... ]" or "test ...".
func (f *unsetFinder) testCommand(s *scope, words []*syntax.Word) exitStatus {
	args := words[1:]
	if words[0].Lit() == "[" && len(args) > 0 {
		args = args[:len(args)-1]
	}

	// The shell removes an empty word without quotes, so [ -n $NAME ] is true even if the variable is unset.
	var operands []operand
	for _, w := range args {
		o := f.operandOf(s, w)
		_, isUnquoted := w.Parts[0].(*syntax.ParamExp)
		disappears := isUnquoted && o.isKnown && o.text == ""
		if !disappears || len(args) > 2 {
			operands = append(operands, o)
		}
	}
	return f.testOperands(s, operands)
}

// testOperands examines the arguments of test.
func (f *unsetFinder) testOperands(s *scope, list []operand) exitStatus {
	for _, connective := range []string{"-o", "-a"} {
		if i := slices.IndexFunc(list, func(o operand) bool { return o.text == connective }); i > 0 {
			second := func() exitStatus { return f.testOperands(s, list[i+1:]) }
			return f.shortCircuit(s, f.testOperands(s, list[:i]), connective == "-a", second)
		}
	}

	switch {
	case len(list) == 0:
		return fails
	case list[0].text == "!":
		return f.testOperands(s, list[1:]).not()
	case list[0].group != nil:
		return f.testOperands(s, list[0].group)
	case len(list) == 1:
		return f.unaryTest(s, "-n", list[0])
	case len(list) == 2:
		return f.unaryTest(s, list[0].text, list[1])
	case len(list) == 3:
		return f.binaryTest(s, list[0], list[1].text, list[2])
	}
	return f.undecided(s, list...)
}

// operandsOf converts the expression of "[[ ... ]]" to the arguments of test. The parser's tree has their order, but not
// the precedence of the operators.
func (f *unsetFinder) operandsOf(s *scope, expr syntax.TestExpr) []operand {
	switch e := expr.(type) {
	case *syntax.Word:
		return []operand{f.operandOf(s, e)}
	case *syntax.ParenTest:
		return []operand{{group: f.operandsOf(s, e.X)}}
	case *syntax.UnaryTest:
		return append([]operand{{text: e.Op.String()}}, f.operandsOf(s, e.X)...)
	case *syntax.BinaryTest:
		operator := strings.NewReplacer("&&", "-a", "||", "-o").Replace(e.Op.String())
		return slices.Concat(f.operandsOf(s, e.X), []operand{{text: operator}}, f.operandsOf(s, e.Y))
	}
	return nil
}

func (f *unsetFinder) unaryTest(s *scope, operator string, o operand) exitStatus {
	switch {
	case !o.isKnown: // the result is not known either
	case operator == "-n":
		return statusOf(o.text != "")
	case operator == "-z":
		return statusOf(o.text == "")
	case operator == "-v":
		if _, p := f.lookup(s, o.text); p != MaybeSet {
			return statusOf(p == Set)
		}
	case o.text == "": // no file has that name
		return fails
	}
	return f.undecided(s, o)
}

// binaryTest examines a comparison. If one side is empty, as in [ "$NAME" = "" ] or [ x$NAME = x ], that is a test
// whether the variable is set. Any other comparison needs the value.
func (f *unsetFinder) binaryTest(s *scope, left operand, operator string, right operand) exitStatus {
	comparesText := operator == "=" || operator == "==" || operator == "!="
	isSameIfUnset := strings.ReplaceAll(left.text, unknown, "") == strings.ReplaceAll(right.text, unknown, "")
	isOneVariable := strings.Count(left.text+right.text, unknown) <= 1
	testsPresence := comparesText && isSameIfUnset && isOneVariable
	if !testsPresence || !left.isKnown || !right.isKnown {
		return f.undecided(s, left, right)
	}
	return statusOf((left.text == right.text) == (operator != "!="))
}

// undecided examines the operands of a test whose result is not known. Their reads are conditional, because the script
// may expect the test to fail outside a job.
func (f *unsetFinder) undecided(s *scope, list ...operand) exitStatus {
	wasConditional := s.conditional
	s.conditional = true
	for _, o := range list {
		f.word(s, o.word, asText)
	}
	s.conditional = wasConditional
	return anyStatus
}
