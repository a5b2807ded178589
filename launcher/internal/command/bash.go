package command

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// The commands and variables that bash has, and a POSIX shell may lack.
var (
	bashBuiltins  = strings.Fields("source shopt pushd popd dirs mapfile readarray disown builtin")
	bashVariables = strings.Fields("RANDOM SRANDOM SECONDS EPOCHSECONDS EPOCHREALTIME PIPESTATUS HOSTNAME OSTYPE UID EUID BASHPID")
)

// usesBash reports whether a line uses a feature of bash that sh accepts with another meaning, or reports only when
// it reaches that command. The line must have been parsed as bash.
func usesBash(f *syntax.File) bool {
	for node := range syntax.Preorder(f) {
		if isBashOnly(node) {
			return true
		}
	}
	return false
}

// isBasic reports whether a line that was parsed as bash has only the most common syntax, which every shell reads in the
// same way.
func isBasic(f *syntax.File) bool {
	basic := true
	syntax.Walk(f, func(node syntax.Node) bool {
		basic = basic && (node == nil || (isBasicNode(node) && !isBashOnly(node)))
		return basic
	})
	return basic
}

func isBasicNode(node syntax.Node) bool {
	switch n := node.(type) {
	case *syntax.File, *syntax.Stmt, *syntax.CallExpr, *syntax.Word, *syntax.Lit, *syntax.SglQuoted:
		return true
	case *syntax.DblQuoted:
		return !n.Dollar
	case *syntax.ParamExp:
		return variableOf(n) != ""
	case *syntax.Assign:
		return n.Index == nil && n.Array == nil
	case *syntax.BinaryCmd:
		return n.Op != syntax.PipeAll
	case *syntax.Redirect:
		return n.Op != syntax.WordHdoc && (n.N == nil || len(n.N.Value) == 1)
	}
	return false
}

// isBashOnly reports whether a node, without its children, is such a feature.
func isBashOnly(node syntax.Node) bool {
	switch n := node.(type) {
	case *syntax.TestClause, *syntax.ArithmCmd, *syntax.LetClause:
		return true
	case *syntax.DeclClause:
		return n.Variant.Value == "declare" || n.Variant.Value == "typeset"
	case *syntax.Assign:
		return n.Append
	case *syntax.Redirect:
		return n.Op == syntax.RdrAll || n.Op == syntax.AppAll
	case *syntax.SglQuoted:
		return n.Dollar
	case *syntax.ParamExp:
		return n.Param != nil && slices.Contains(bashVariables, n.Param.Value)
	case *syntax.Word:
		if text := n.Lit(); text != "" && !strings.Contains(text, "{") {
			return false
		}
		word := *n // SplitBraces changes its argument
		syntax.SplitBraces(&word)
		return slices.ContainsFunc(word.Parts, func(part syntax.WordPart) bool {
			_, ok := part.(*syntax.BraceExp)
			return ok
		})
	case *syntax.CallExpr:
		return len(n.Args) > 0 && isBashCall(n.Args[0].Lit(), n.Args[1:])
	}
	return false
}

// isBashCall reports whether a simple command is a builtin of bash, or has an argument that only bash accepts.
func isBashCall(name string, args []*syntax.Word) bool {
	has := func(text string) bool {
		return slices.ContainsFunc(args, func(w *syntax.Word) bool { return w.Lit() == text })
	}
	switch name {
	case "echo":
		return has("-e") || has("-ne") || has("-en")
	case "set":
		return has("pipefail")
	case "[", "test":
		return has("==")
	case "conda", "mamba", "micromamba": // workers define these as functions of bash
		return has("activate")
	}
	return slices.Contains(bashBuiltins, name)
}
