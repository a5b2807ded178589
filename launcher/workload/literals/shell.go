package literals

import (
	"path/filepath"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// isShell reports whether a program, given by its name or path, reads the language of sh.
func isShell(program string) bool {
	switch filepath.Base(program) {
	case "sh", "bash", "dash", "ash", "ksh", "zsh":
		return true
	}
	return false
}

// readShell parses shell code, and adds its variables and the files that it writes.
func (s *search) readShell(text, source string) *syntax.File {
	file, _ := command.ParseScript(text) // the shell reports an error
	s.variables.addShell(file, source)
	s.writes.addShell(file)
	s.addParents(text, source)
	s.addHome(text)
	s.addRemovals(text)
	return file
}

// addShell adds a shell script with its paths. The calls have the programs that it starts.
func (s *search) addShell(text, source string) {
	file := s.readShell(text, source)
	add := func(words ...*syntax.Word) {
		for _, word := range words {
			if word != nil {
				s.add(patternOf(word.Parts), source)
			}
		}
	}

	for node := range syntax.Preorder(file) {
		switch n := node.(type) {
		case *syntax.Word:
			s.addPlace(patternOf(n.Parts), source)
		case *syntax.CallExpr:
			var words []string
			for _, word := range n.Args {
				words = append(words, patternOf(word.Parts))
			}
			if len(words) > 0 {
				s.addArguments(words, source)
			}
		case *syntax.Assign:
			add(n.Value)
		case *syntax.ArrayElem:
			add(n.Value)
		case *syntax.WordIter:
			add(n.Items...)
		case *syntax.ParamExp:
			if n.Exp != nil && strings.ContainsAny(n.Exp.Op.String(), "-=") { // a default value
				add(n.Exp.Word)
			}
		case *syntax.Redirect:
			if n.Op == syntax.RdrIn {
				add(n.Word)
			}
		}
	}
}

// patternOf returns a shell word without its quotes, and with a * for each expansion. $HOME becomes "~".
func patternOf(parts []syntax.WordPart) string {
	var text strings.Builder
	for _, part := range parts {
		value := "*"
		switch p := part.(type) {
		case *syntax.Lit:
			value = p.Value
		case *syntax.SglQuoted:
			value = p.Value
		case *syntax.DblQuoted:
			value = patternOf(p.Parts)
		case *syntax.ParamExp:
			if p.Param != nil && p.Param.Value == "HOME" {
				value = "~"
			}
		}
		text.WriteString(value)
	}
	return text.String()
}
