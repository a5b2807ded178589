package command

// This file has the part of [Command.UnsetReads] that finds shell code which [Command.Calls] leaves out. To examine too
// much is cheap here, and to miss a script may cost the user's files.

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// maxRepairs is the number of syntax errors after which the rest of a script is only searched as text.
const maxRepairs = 32

// unparsed examines shell text that the parser rejects. A shell runs such text up to the error, and accepts some of it.
// Each line with an error is replaced by the expansions that a text search finds in it.
func (f *unsetFinder) unparsed(s *scope, text string) {
	if s.isCsh { // its tests are not understood, and it stops at a variable that is not set
		return
	}

	lines := strings.Split(text, "\n")
	firstError := len(lines)
	for repairs := range maxRepairs + 2 {
		file, err := parse("bash", strings.Join(lines, "\n"))
		if err == nil {
			f.file(s, file)
			return
		}

		from := min(errorLine(err), len(lines)-1)
		to := from + 1
		firstError = min(firstError, from)
		switch repairs {
		case maxRepairs - 1: // keep only the lines before the first error
			from = firstError
			to = len(lines)
		case maxRepairs: // those lines end within a compound command
			from = 0
			to = len(lines)
		}
		for i := from; i < to; i++ {
			lines[i] = readsOfLine(lines[i])
		}
	}
}

// errorLine returns the index of the line that an error of the parser names, or 0 if it names none.
func errorLine(err error) int {
	var pos syntax.Pos
	if e, ok := errors.AsType[syntax.ParseError](err); ok {
		pos = e.Pos
	} else if e, ok := errors.AsType[syntax.LangError](err); ok {
		pos = e.Pos
	}
	return max(int(pos.Line())-1, 0)
}

// expansion matches $NAME and ${NAME. The second group is the operator of a default, if there is one.
var expansion = lazyregexp.New(`\$\{?([A-Za-z_]\w*)(:?[-=+])?`)

// readsOfLine returns a valid command that may read the same variables as a line with any syntax.
func readsOfLine(line string) string {
	if strings.HasPrefix(strings.TrimSpace(line), "#") {
		return ""
	}
	command := "true && :"
	for _, match := range expansion.FindAllStringSubmatch(line, -1) {
		hasDefault := strings.HasPrefix(match[0], "${") && match[2] != ""
		if !hasDefault {
			command += " $" + match[1]
		}
	}
	return command
}

// standardInput examines the script of a shell that reads its standard input.
func (f *unsetFinder) standardInput(s *scope) {
	input := f.input
	f.input = nil // the script's own commands do not read it again
	defer func() { f.input = input }()

	asShellText := func(w *syntax.Word) string { return strings.ReplaceAll(s.expand(w.Parts), unknown, "${_}") }
	switch {
	case input == nil: // probably a pipe
		f.unknownScript(s)
	case input.Op == syntax.RdrIn:
		f.analysis.runNamed(s, &Call{Dirs: s.dirs}, knownPart(s.expand(input.Word.Parts)))
	case input.Op == syntax.WordHdoc:
		f.analysis.addText(s, asShellText(input.Word))
	case input.Hdoc == nil: // the document is empty
	case input.Word.Lit() == "" || strings.Contains(input.Word.Lit(), `\`): // a quoted delimiter prevents expansions
		f.analysis.addText(s, input.Hdoc.Lit())
	default:
		f.analysis.addText(s, asShellText(input.Hdoc))
	}
}

// isInput reports whether a redirection replaces the standard input.
func isInput(r *syntax.Redirect) bool {
	operators := []syntax.RedirOperator{syntax.RdrIn, syntax.Hdoc, syntax.DashHdoc, syntax.WordHdoc}
	return slices.Contains(operators, r.Op) && (r.N == nil || r.N.Value == "0")
}

// note records words that may name the script of a later command, such as bash "$1".
func (f *unsetFinder) note(s *scope, words ...*syntax.Word) {
	for _, w := range words {
		if w == nil {
			continue
		}
		if text := knownPart(s.expand(w.Parts)); text != "" {
			f.named = append(f.named, pathIn(s.dirs[0], text))
		}
	}
}

// mayPassScript reports whether an argument of the named command may become the script of a later command.
func (f *unsetFinder) mayPassScript(name string) bool {
	submits := name == "sbatch" || name == "qsub" || name == "bsub"
	mayRunArgument := !submits && !slices.Contains(utilities, name)
	return f.isCaptured || name == "set" || mayRunArgument
}

// maxUnmarked is the number of files without the extension .sh that are opened for one pattern, to find scripts.
const maxUnmarked = 200

// unknownScript examines the local shell scripts that earlier words and patterns name. The caller has found a command
// whose script has a computed name.
func (f *unsetFinder) unknownScript(s *scope) {
	patterns := f.named
	f.named = nil
	for _, pattern := range patterns {
		paths := []string{pattern}
		if !isRegular(pattern) {
			paths, _ = filepath.Glob(pattern) // an invalid pattern names nothing
		}

		for i, path := range paths {
			hasExtension := filepath.Ext(path) == ".sh"
			if !hasExtension && i >= maxUnmarked {
				continue
			}
			if f.analysis.scriptPath(&Call{Dirs: s.dirs}, path) != "" && (hasExtension || startsShell(path)) {
				f.perhaps(s, func() { f.analysis.addScript(s.child(), path) })
			}
		}
	}
}

// startsShell reports whether the "#!" line of a file names a shell.
func startsShell(path string) bool {
	head, _ := readHead(path) // an unreadable file has no content
	words := interpreterOf(strings.Join(firstLine(string(head)), " "))
	return len(words) > 0 && slices.Contains(shells, words[0])
}
