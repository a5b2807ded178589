package command

import (
	"os"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// Paths calls change for each argument that may name a file, and replaces the argument with the result. In
// a shell command line it does this for each shell word except the command names.
func (c *Command) Paths(change func(word string) string) {
	c.PathsAndPrefixes(change, func(dir string) string { return dir })
}

// leadingDir matches the start of a shell word that is a directory. It captures an opening quote and the
// directory.
var leadingDir = lazyregexp.New(`^(?:(")?((?:\$HOME/|\$\{HOME\}/|[\w./+-])[\w./+-]*)|(~/[\w./+-]+))/`)

// homeVariable replaces the spellings of the home directory with the one that [Command.Paths] uses.
var homeVariable = strings.NewReplacer("${HOME}", "~", "$HOME", "~")

// PathsAndPrefixes is like [Command.Paths]. It also replaces the directory at the start of a shell word that only
// the shell can compute, such as /data/$name, with the result of changeDir.
func (c *Command) PathsAndPrefixes(change, changeDir func(string) string) {
	for i, a := range c.Args {
		if i != c.line || c.line == 0 {
			c.Args[i] = change(a)
		}
	}
	if c.line > 0 && c.Lines == nil {
		line := pathLine{text: c.Args[c.line]}
		line.change(c.shell, change, changeDir)
		c.Args[c.line] = line.text
	}
	for _, line := range c.parsable {
		if line.paths.change(c.shell, change, changeDir) {
			c.Lines[line.typed] = line.paths.text
		}
	}
}

// A pathLine is a shell command line whose paths can be replaced.
type pathLine struct {
	text  string
	words []pathWord // nil until text is parsed
}

// A pathWord is a shell word that may name a file.
type pathWord struct {
	from, to  uint   // byte offsets in the line
	text      string // see [pathOf]
	isLiteral bool   // otherwise only the shell can compute the text
	isPattern bool
}

// pathWords describes the results of [wordsInReverse]. It never returns nil.
func pathWords(f *syntax.File) []pathWord {
	words := wordsInReverse(f)
	list := make([]pathWord, len(words))
	for i, w := range words {
		list[i] = pathWord{from: w.Pos().Offset(), to: w.End().Offset(), isPattern: isPattern(w)}
		list[i].text, list[i].isLiteral = pathOf(w)
	}
	return list
}

// change applies the functions of [Command.PathsAndPrefixes] to the line, and reports whether its text has changed.
func (l *pathLine) change(shell string, change, changeDir func(string) string) bool {
	if l.words == nil {
		f, err := parse(shell, l.text)
		if err != nil {
			return false // the shell will report the syntax error
		}
		l.words = pathWords(f)
	}

	line := l.text
	for _, w := range l.words {
		if !w.isLiteral {
			line = line[:w.from] + changeLeadingDir(line[w.from:], changeDir)
			continue
		}
		if to := change(w.text); to != w.text {
			to = shellquote.Word(to)
			if typed := line[w.from:w.to]; typed[0] == '~' || homeVariable.Replace(typed) != typed {
				to = remainingHome.ReplaceAllString(to, `$1'"$$HOME"'/`)
			}
			if w.isPattern {
				to = wildcards.ReplaceAllString(to, "'$0'")
			}
			line = line[:w.from] + to + line[w.to:]
		}
	}

	if line == l.text {
		return false
	}
	*l = pathLine{text: line}
	return true
}

// remainingHome matches a part of a quoted word that starts in the home directory, and captures the separator before it.
var remainingHome = lazyregexp.New(`(^'|[=,:@])~/`)

// changeLeadingDir replaces the directory at the start of shell text, if there is one.
func changeLeadingDir(text string, change func(dir string) string) string {
	m := leadingDir.FindStringSubmatch(text)
	if m == nil {
		return text
	}

	quote := m[1]
	dir := homeVariable.Replace(m[2] + m[3])
	to := change(dir)
	if to == dir {
		return text
	}
	return shellquote.Word(to) + quote + "/" + text[len(m[0]):]
}

// Redirected returns the files to which a shell command line redirects output, in the form that [Command.Paths]
// uses. A placeholder of a sweep becomes "*", so call Redirected before [Command.Separate].
func (c *Command) Redirected() (patterns []string) {
	if c.line == 0 {
		return nil
	}
	f, err := parse(c.shell, c.shellText())
	if err != nil {
		return nil // the shell will report the syntax error
	}

	writes := []syntax.RedirOperator{syntax.RdrOut, syntax.AppOut, syntax.RdrAll, syntax.AppAll}
	for node := range syntax.Preorder(f) {
		r, ok := node.(*syntax.Redirect)
		if !ok || !slices.Contains(writes, r.Op) {
			continue
		}
		if text, ok := pathOf(r.Word); ok {
			patterns = append(patterns, placeholderPattern.ReplaceAllString(text, "*"))
		}
	}
	return patterns
}

// textOf returns the text of a shell word without its quotes. The result ok is false if the word contains
// an expansion.
func textOf(parts []syntax.WordPart) (text string, ok bool) {
	for _, part := range parts {
		switch p := part.(type) {
		case *syntax.Lit:
			text += unescape(p.Value)
		case *syntax.SglQuoted:
			text += p.Value
		case *syntax.DblQuoted:
			inside, ok := textOf(p.Parts)
			if !ok {
				return "", false
			}
			text += inside
		default:
			return "", false
		}
	}
	return text, true
}

var escaped = lazyregexp.New(`\\(.)`)

func unescape(text string) string {
	if !strings.Contains(text, `\`) {
		return text
	}
	return escaped.ReplaceAllString(text, "$1")
}

// wildcards matches the parts of a glob that must remain unquoted.
var wildcards = lazyregexp.New(`[*?]+|\[[!^]?[\w.:-]+\]|\{[\w.-]*,[\w.,-]*\}`)

// isPattern reports whether w is a glob that the shell expands to file names.
func isPattern(w *syntax.Word) bool {
	return slices.ContainsFunc(w.Parts, func(part syntax.WordPart) bool {
		l, ok := part.(*syntax.Lit)
		return ok && strings.ContainsAny(l.Value, "*?[{") && wildcards.MatchString(escaped.ReplaceAllString(l.Value, ""))
	})
}

// pathOf is like textOf, but also accepts $HOME at the start of a path, which it returns as "~".
func pathOf(w *syntax.Word) (text string, ok bool) {
	var parts []syntax.WordPart
	for _, part := range w.Parts {
		if q, ok := part.(*syntax.DblQuoted); ok {
			parts = append(parts, q.Parts...)
		} else {
			parts = append(parts, part)
		}
	}

	for i, part := range parts {
		next, ok := textOf(parts[i : i+1])
		if p, isVariable := part.(*syntax.ParamExp); isVariable && isPlainHome(p) {
			rest, _ := textOf(parts[i+1 : min(i+2, len(parts))])
			startsPath := text == "" || strings.ContainsAny(text[len(text)-1:], "=,:@")
			next = "~"
			ok = startsPath && strings.HasPrefix(rest, "/")
		}
		if !ok {
			return "", false
		}
		text += next
	}
	return text, true
}

// isPlainHome reports whether p is $HOME or ${HOME}, without an operator.
func isPlainHome(p *syntax.ParamExp) bool {
	return p.Param != nil && p.Param.Value == "HOME" && int(p.End().Offset()-p.Pos().Offset()) <= len("${HOME}")
}

// wordsInReverse returns the words of a line that may name files. They are in reverse order, so that replacing one
// does not change the offsets of the remaining ones.
func wordsInReverse(f *syntax.File) []*syntax.Word {
	var words []*syntax.Word
	syntax.Walk(f, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.Redirect:
			if n.Hdoc == nil && n.Word != nil {
				words = append(words, n.Word)
			}
		case *syntax.CallExpr:
			args := n.Args
			if len(args) > 0 && !strings.Contains(args[0].Lit(), "/") {
				args = args[1:]
			}
			words = append(words, args...)
		case *syntax.Assign:
			if n.Value != nil {
				words = append(words, n.Value)
			}
		case *syntax.WordIter:
			words = append(words, n.Items...)
		}
		return true
	})

	slices.SortFunc(words, func(a, b *syntax.Word) int { return int(b.Pos().Offset()) - int(a.Pos().Offset()) })
	return words
}

// mergePathPlaceholders replaces each path that contains a placeholder, such as /data/{}.csv, with a single
// placeholder. The path then becomes a separate argument that is examined for each task, as in a command
// without a shell. The line contains a mark (see firstMark) for each element of names. The results are the
// new line and names.
func mergePathPlaceholders(f *syntax.File, line string, names []string) (string, []string) {
	var pairs []string
	for i, name := range names {
		pairs = append(pairs, string(firstMark+rune(i)), name)
	}
	unmark := strings.NewReplacer(pairs...)

	for _, w := range wordsInReverse(f) {
		text, ok := pathOf(w)
		if !ok || !isPathWithPlaceholder(w, text) {
			continue
		}
		isExpanded := strings.ContainsAny(line[w.Pos().Offset():w.End().Offset()], `\*?[{`)
		if isExpanded || len(names) >= maxPlaceholders {
			continue
		}

		line = line[:w.Pos().Offset()] + string(firstMark+rune(len(names))) + line[w.End().Offset():]
		names = append(names, unmark.Replace(text))
	}
	return dropUnusedMarks(line, names)
}

// dropUnusedMarks removes the names whose marks are not in the line. An argument such as {//} would send a directory.
func dropUnusedMarks(line string, names []string) (_ string, used []string) {
	var pairs []string
	for i, name := range names {
		if mark := firstMark + rune(i); strings.ContainsRune(line, mark) {
			pairs = append(pairs, string(mark), string(firstMark+rune(len(used))))
			used = append(used, name)
		}
	}
	return strings.NewReplacer(pairs...).Replace(line), used
}

// plainName matches a file name that consists of letters, digits and placeholder marks.
var plainName = lazyregexp.New(`^[\w\x{E000}-\x{E3E7}-]{2,}$`)

// isPathWithPlaceholder reports whether the word w, whose unquoted text is given, may be a path that contains a
// placeholder mark and needs no expansion by the shell.
func isPathWithPlaceholder(w *syntax.Word, text string) bool {
	slash := strings.LastIndex(text, "/")
	if (!strings.ContainsAny(text, "/.") && !plainName.MatchString(w.Lit())) || !strings.ContainsFunc(text, isMark) {
		return false
	}
	if strings.HasPrefix(text, "~/") { // a path that does not exist here refers to the site's home directory
		home, _ := os.UserHomeDir()
		_, err := os.Stat(home + text[1:slash])
		return err == nil
	}
	return !strings.Contains(text, "~")
}

func isMark(r rune) bool { return r >= firstMark && r < firstMark+maxPlaceholders }
