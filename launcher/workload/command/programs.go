package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// scriptText returns the text of a file that may be a script.
func scriptText(path string) string {
	const maxSize = 1 << 20
	if info, err := os.Stat(path); err != nil || info.Size() > maxSize {
		return ""
	}
	text, _ := os.ReadFile(path)
	return string(FixEncoding(text))
}

// Programs returns the arguments that may name programs or scripts which the command starts.
func (c *Command) Programs() (list []string) {
	for _, words := range c.Calls() {
		list = append(list, programsIn(words)...)
	}
	for _, path := range c.condaPrograms {
		list = append(slices.DeleteFunc(list, func(name string) bool { return name == filepath.Base(path) }), path)
	}
	return list
}

// Calls returns the command itself, followed by the simple commands in its shell command line or shell
// script. An argument that contains a shell expansion is returned as "".
func (c *Command) Calls() [][]string {
	list := [][]string{append([]string{c.App}, c.Args...)}
	text := ""
	if c.line > 0 {
		text = c.Args[c.line]
	} else if c.Script != "" {
		text = scriptText(c.path(c.Script))
		if line, _, _ := strings.Cut(text, "\n"); strings.HasPrefix(line, "#!") {
			list = append(list, append(strings.Fields(line[2:]), c.Script))
		}
	}
	f, err := parse("bash", text)
	if err != nil {
		return list
	}
	return append(list, callsOf(f)...)
}

// callsOf returns the simple commands of a script; see [Command.Calls].
func callsOf(f *syntax.File) (list [][]string) {
	syntax.Walk(f, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.IfClause, *syntax.CaseClause: // skip conditional commands, which may run in only one of the workers
			return false
		case *syntax.CallExpr:
			words := make([]string, len(n.Args))
			for i, w := range n.Args {
				words[i], _ = textOf(w.Parts)
			}
			list = append(list, words)
		}
		return true
	})
	return list
}

// programsIn returns the first word of a simple command. If that is an interpreter or a wrapper such as
// env, the programs that it runs follow.
func programsIn(words []string) (list []string) {
	for _, w := range words {
		if len(list) > 0 && notProgram.MatchString(w) {
			continue
		}
		list = append(list, w)
		if name := filepath.Base(w); !isInterpreter(name) && !readsDirectory(name) && name != "exec" {
			break
		}
	}
	return list
}

// notProgram matches the arguments between a program such as env, timeout or uv and the program that it
// runs.
var notProgram = lazyregexp.New(`^(-|\w+=|[0-9.]+[smhd]?$|run$)`)
