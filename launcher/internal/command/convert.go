package command

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// Convert returns a copy of a command in which convert has replaced the words of each simple command. That includes the
// commands in a shell command line. IsFile says whether the first word names a file, and so is not such a line.
//
// The function convert gets the words of a line without their quotes, but with their backslashes. Its result may be
// shorter than its argument, if the first word replaces several.
func Convert(words []string, isFile bool, convert func(words []string) []string) []string {
	if !isFile && isLine(words) {
		return []string{convertLine(words[0], convert)}
	}

	call := Call{Words: words}
	shell := call.Command(func(name string) bool { return slices.Contains(shells, name) })
	i := lineIndex(shell)
	if i == 0 {
		return convert(words)
	}

	i += len(words) - len(shell)
	converted := convert(slices.Concat(words[:i], []string{""}, words[i+1:]))
	converted[i-len(words)+len(converted)] = convertLine(words[i], convert)
	return converted
}

// isLine reports whether a command is a shell command line, unless it names a file.
func isLine(words []string) bool {
	return len(words) == 1 && strings.ContainsAny(words[0], " \t\n|;&<>")
}

// An edit replaces a part of a line, which is given by byte offsets.
type edit struct {
	from, to int
	text     string
}

// convertLine applies the function of [Convert] to a shell command line.
func convertLine(line string, convert func([]string) []string) string {
	f, err := parse("bash", line)
	if err != nil {
		return line // [Read] reports the error
	}

	var edits []edit
	// The words of a redirection, an assignment or a loop are converted like the arguments of the command ":".
	add := func(words []*syntax.Word, isCommand bool) {
		var texts []string
		for _, w := range words {
			texts = append(texts, typedText(line, w.Parts))
		}
		var converted []string
		if isCommand {
			converted = Convert(texts, true, convert)
		} else {
			converted = convert(append([]string{":"}, texts...))[1:]
		}

		if dropped := len(texts) - len(converted); dropped > 0 {
			edits = append(edits, edit{int(words[0].End().Offset()), int(words[dropped].End().Offset()), ""})
			words = slices.Concat(words[:1], words[dropped+1:])
			texts = slices.Concat(texts[:1], texts[dropped+1:])
		}
		for i, w := range words {
			if converted[i] != texts[i] {
				edits = append(edits, replacement(line, w, texts[i], converted[i]))
			}
		}
	}

	for node := range syntax.Preorder(f) {
		switch n := node.(type) {
		case *syntax.CallExpr:
			add(n.Args, len(n.Args) > 0)
		case *syntax.WordIter:
			add(n.Items, false)
		case *syntax.Redirect:
			if n.Hdoc == nil && n.Op != syntax.WordHdoc {
				add([]*syntax.Word{n.Word}, false)
			}
		case *syntax.Assign:
			if n.Value != nil {
				add([]*syntax.Word{n.Value}, false)
			}
		}
	}

	slices.SortFunc(edits, func(a, b edit) int { return b.from - a.from })
	for _, e := range edits {
		line = line[:e.from] + e.text + line[e.to:]
	}
	return line
}

// typedText returns a word of a line without its quotes. Backslashes and variables remain as they were typed. The result
// is empty for a word with any other expansion.
func typedText(line string, parts []syntax.WordPart) (text string) {
	for _, part := range parts {
		value := ""
		switch p := part.(type) {
		case *syntax.Lit:
			value = line[p.Pos().Offset():p.End().Offset()]
		case *syntax.ParamExp:
			if variableOf(p) != "" {
				value = line[p.Pos().Offset():p.End().Offset()]
			}
		case *syntax.SglQuoted:
			if !p.Dollar {
				value = p.Value
			}
		case *syntax.DblQuoted:
			value = typedText(line, p.Parts)
		}

		if value == "" {
			return ""
		}
		text += value
	}
	return text
}

// replacement returns the edit that changes the [typedText] of a word from old to text. It keeps the word's quotes if it
// can, because they decide about wildcards and variables.
func replacement(line string, w *syntax.Word, old, text string) edit {
	e := edit{from: int(w.Pos().Offset()), to: int(w.End().Offset())}
	switch typed := line[e.from:e.to]; {
	case strings.Contains(typed, old):
		e.text = strings.Replace(typed, old, text, 1)
	case strings.ReplaceAll(old, `\`, "/") == text, strings.ContainsAny(old, "$*?"):
		e.text = strings.ReplaceAll(typed, `\`, "/")
	default:
		e.text = shellquote.Word(text)
	}
	return e
}
