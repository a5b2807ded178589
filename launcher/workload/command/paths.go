package command

import (
	"os"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
)

// Paths gives each word that may name a file to a function, and puts what that returns in its
// place. In a line for the shell these are its words, but for the names of commands.
func (c *Command) Paths(change func(word string) string) {
	for i, a := range c.Args {
		if i != c.line || c.line == 0 {
			c.Args[i] = change(a)
		}
	}
	if c.line == 0 {
		return
	}
	line := c.Args[c.line]
	f, err := parse(c.shell, line)
	if err != nil {
		return // its shell will tell
	}
	for _, w := range lastFirst(f) {
		text, ok := pathOf(w)
		if !ok {
			continue
		}
		if to := change(text); to != text {
			to = shellquote.Word(to)
			if isPattern(w) {
				to = wildcards.ReplaceAllString(to, "'$0'")
			}
			line = line[:w.Pos().Offset()] + to + line[w.End().Offset():]
		}
	}
	c.Args[c.line] = line
}

// textOf returns a word without its quotes; ok is false when a shell puts something in.
func textOf(parts []syntax.WordPart) (text string, ok bool) {
	for _, part := range parts {
		switch p := part.(type) {
		case *syntax.Lit:
			text += escaped.ReplaceAllString(p.Value, "$1")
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

// wildcards are the parts of a pattern that must not be in quotes.
var wildcards = lazyregexp.New(`[*?]+|\[[!^]?[\w.:-]+\]|\{[\w.-]*,[\w.,-]*\}`)

// isPattern reports whether the shell puts names of files in the place of a word.
func isPattern(w *syntax.Word) bool {
	return slices.ContainsFunc(w.Parts, func(part syntax.WordPart) bool {
		l, ok := part.(*syntax.Lit)
		return ok && wildcards.MatchString(escaped.ReplaceAllString(l.Value, ""))
	})
}

// pathOf is textOf for a path, which may begin with $HOME.
func pathOf(w *syntax.Word) (text string, ok bool) {
	parts := w.Parts
	if q, ok := parts[0].(*syntax.DblQuoted); ok && len(q.Parts) > 0 {
		parts = slices.Concat(q.Parts, parts[1:])
	}
	if p, ok := parts[0].(*syntax.ParamExp); ok && p.Param != nil && p.Param.Value == "HOME" && int(p.End().Offset()-p.Pos().Offset()) <= len("${HOME}") {
		text, ok = textOf(parts[1:])
		return "~" + text, ok && strings.HasPrefix(text, "/")
	}
	return textOf(w.Parts)
}

// lastFirst returns the words of a line in the order in which they can be replaced.
func lastFirst(f *syntax.File) []*syntax.Word {
	_, words := leaves(f)
	slices.SortFunc(words, func(a, b *syntax.Word) int { return int(b.Pos().Offset()) - int(a.Pos().Offset()) })
	return words
}

// wholePaths makes one place of each path that has a place in it, such as /data/{}.csv: as an
// argument of its own it is looked at for each task, as in a command without a shell. The line has
// a mark for each of names.
func wholePaths(f *syntax.File, line string, names []string) (string, []string) {
	var pairs []string
	for i, name := range names {
		pairs = append(pairs, string(firstMark+rune(i)), name)
	}
	unmark := strings.NewReplacer(pairs...)
	for _, w := range lastFirst(f) {
		text, ok := pathOf(w)
		if !ok || !isPathWithPlace(w, text) || strings.ContainsAny(line[w.Pos().Offset():w.End().Offset()], `\*?[{`) || len(names) >= maxPlaces {
			continue
		}
		line = line[:w.Pos().Offset()] + string(firstMark+rune(len(names))) + line[w.End().Offset():]
		names = append(names, unmark.Replace(text))
	}
	return line, names
}

// plainName matches a file name of letters, digits and marks.
var plainName = lazyregexp.New(`^[\w\x{E000}-\x{E3E7}-]{2,}$`)

// isPathWithPlace reports whether a word, whose text is given, may be a path with a mark in it
// and needs no shell.
func isPathWithPlace(w *syntax.Word, text string) bool {
	slash := strings.LastIndex(text, "/")
	if !strings.ContainsAny(text, "/.") && !plainName.MatchString(w.Lit()) || !strings.ContainsFunc(text, isMark) {
		return false
	}
	if strings.HasPrefix(text, "~/") { // what is not here is below the site's home directory
		home, _ := os.UserHomeDir()
		_, err := os.Stat(home + text[1:slash])
		return err == nil
	}
	return !strings.Contains(text, "~")
}

func isMark(r rune) bool { return r >= firstMark && r < firstMark+maxPlaces }
