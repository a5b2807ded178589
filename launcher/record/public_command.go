package record

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// PublicCommand returns a command line for records, reports and the process list. It is like [MaskSecrets], but also
// removes:
//
//   - the logins and queries of URLs;
//   - the command of --on-end, and the values of sbatch's --export;
//   - the values of the variables before the program, after env, and in shell command lines.
//
// A command of one word is a shell command line. Arguments such as lr=0.1 remain.
func PublicCommand(command []string) []string {
	if len(command) == 1 {
		return []string{PublicLine(command[0])}
	}
	return publicTexts(maskWords(command))
}

// PublicLine is like [PublicCommand] for a shell command line.
func PublicLine(line string) string { return PublicText(maskLine(line)) }

// maskWords removes the secrets from a program and its arguments, except those in URLs.
func maskWords(words []string) []string {
	masked := maskFlags(MaskSecrets(words), func(flag, value string) string {
		switch flag {
		case "--on-end", "-on-end":
			return hidden
		case "--export":
			return maskValue(value)
		case "--wrap":
			return maskLine(value)
		}
		return value
	})

	setsVariables := true // the word precedes a program
	hasShell := false
	previous := ""
	for i, word := range masked {
		isOption := strings.HasPrefix(word, "-") || envOptionWithValue.MatchString(previous)
		switch {
		case hasShell && shellLineOption.MatchString(previous):
			masked[i] = maskLine(word)
		case setsVariables && assignment.MatchString(word):
			masked[i] = maskAssignment(word)
		case !isOption:
			setsVariables = path.Base(word) == "env"
		}
		hasShell = hasShell || shellName.MatchString(word)
		previous = word
	}
	return masked
}

var (
	assignment         = lazyregexp.New(`^[A-Za-z_]\w*=`)
	placeholderOnly    = lazyregexp.New(`^\w+=\{[\w./#]*\}$`)
	envOptionWithValue = lazyregexp.New(`^(-u|--unset|-C|--chdir)$`)
	shellName          = lazyregexp.New(`(^|/)(ba|da|a|k|z)?sh$`)
	shellLineOption    = lazyregexp.New(`^-[a-z]*c[a-z]*$`)
)

// maskAssignment removes the value of NAME=VALUE, unless that is the placeholder of a sweep.
func maskAssignment(word string) string {
	if placeholderOnly.MatchString(word) {
		return word
	}
	return maskValue(word)
}

// An edit replaces a part of a shell command line.
type edit struct {
	span
	text string
}

// A span is a range of bytes in a shell command line.
type span struct{ start, end uint }

func spanOf(n syntax.Node) span { return span{n.Pos().Offset(), n.End().Offset()} }

func (s span) of(line string) string { return line[s.start:s.end] }

// maskLine is like [maskWords] for a shell command line.
func maskLine(line string) string {
	if !strings.Contains(line, "=") {
		return line
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(line), "")
	if err != nil { // any later word may be a value
		return maskValue(line)
	}

	var edits []edit
	for node := range syntax.Preorder(file) {
		switch n := node.(type) {
		case *syntax.Assign:
			if n.Value != nil && !isComputed(n.Value) {
				edits = append(edits, edit{spanOf(n), maskAssignment(spanOf(n).of(line))})
			}
		case *syntax.CallExpr:
			edits = append(edits, editsOfWords(line, n.Args)...)
		}
	}
	slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Compare(a.start, b.start) })

	var masked strings.Builder
	var done uint
	for _, e := range edits {
		if e.start >= done { // otherwise it is inside a value that has been removed
			masked.WriteString(line[done:e.start] + e.text)
			done = e.end
		}
	}
	return masked.String() + line[done:]
}

// isComputed reports whether a word has only expansions, such as $HOME or $(date).
func isComputed(word *syntax.Word) bool {
	return !slices.ContainsFunc(word.Parts, func(part syntax.WordPart) bool {
		switch part.(type) {
		case *syntax.ParamExp, *syntax.CmdSubst, *syntax.ArithmExp:
			return false
		}
		return true
	})
}

// editsOfWords applies [maskWords] to one command of a shell command line.
func editsOfWords(line string, words []*syntax.Word) (edits []edit) {
	var spans []span
	var texts []string
	for _, word := range words {
		s := spanOf(word)
		text := s.of(line)
		isQuoted := len(word.Parts) == 1 && (text[0] == '"' || text[0] == '\'')
		if isQuoted {
			s = span{s.start + 1, s.end - 1}
		}
		spans = append(spans, s)
		texts = append(texts, s.of(line))
	}

	for i, masked := range maskWords(texts) {
		if masked != texts[i] {
			edits = append(edits, edit{spans[i], masked})
		}
	}
	return edits
}
