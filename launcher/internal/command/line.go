package command

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// shells are the shells that accept a command line with -c.
var shells = []string{"sh", "bash", "dash", "ash", "ksh", "zsh"}

// findLine locates the shell command line in a command such as sh -c LINE.
func (c *Command) findLine() {
	call := Call{Words: append([]string{c.App}, c.Args...)}
	words := call.Command(func(name string) bool { return slices.Contains(shells, name) })
	if i := lineIndex(words); i > 0 {
		c.line = len(c.Args) - len(words) + i
		c.shell = filepath.Base(words[0])
	}
}

// lineIndex returns the index of LINE in words such as sh -c LINE, or 0 if the shell gets no command line.
// LINE is the first word after all options, which may also follow -c.
func lineIndex(words []string) int {
	hasLine := false
	inOptions := true
	values := 0 // the number of words that belong to the previous option
	for i := 1; i < len(words); i++ {
		w := words[i]
		isOption := inOptions && strings.IndexAny(w, "-+") == 0
		switch {
		case !isOption && values > 0:
			values--
		case !isOption && hasLine:
			return i
		case !isOption:
			return 0
		case w == "--" || w == "-":
			inOptions = false
		case slices.Contains([]string{"rcfile", "init-file", "emulate"}, strings.TrimLeft(w, "-")):
			values = 1
		case !strings.HasPrefix(w, "--"):
			hasLine = hasLine || strings.Contains(w, "c")
			values = strings.Count(strings.ToLower(w), "o")
		}
	}
	return 0
}

// shellStarters are not wrappers, but also pass their arguments to a shell unchanged.
var shellStarters = strings.Fields("busybox uv poetry conda mamba micromamba")

// lineWithValues returns the index in c.Args of the line that [Command.Separate] rewrites, or 0, and that line's shell.
func (c *Command) lineWithValues() (index int, shell string) {
	if c.line > 0 || !slices.Contains(shellStarters, programName(c.App)) {
		return c.line, c.shell
	}

	for at, word := range c.Args {
		i := lineIndex(c.Args[at:])
		isShell := i > 0 && slices.Contains(shells, programName(word))
		if isShell && !runsValue.MatchString(c.Args[at+i]) {
			return at + i, programName(word)
		}
	}
	return 0, ""
}

// parsers holds idle parsers. Each has large buffers, and a list may have very many lines.
var parsers = sync.Pool{New: func() any { return syntax.NewParser() }}

// parse parses line in the syntax of the given shell.
func parse(shell, line string) (*syntax.File, error) {
	variant := syntax.LangBash
	if shell == "sh" || shell == "dash" || shell == "ash" {
		variant = syntax.LangPOSIX
	}

	parser := parsers.Get().(*syntax.Parser)
	syntax.Variant(variant)(parser)
	f, err := parser.Parse(strings.NewReader(line), "")
	if err != nil {
		return nil, err
	}
	parsers.Put(parser)
	return f, nil
}

// A parsedLine is a command line in the syntax of the shell that it needs.
type parsedLine struct {
	*syntax.File
	shell string
	basic bool // see [isBasic]
}

// parseLine chooses bash for a command line that uses a feature of bash, and otherwise sh. Workers
// prefer bash in either case, so the choice only decides whether a host without bash may run the line.
func parseLine(line string) (parsedLine, error) {
	asBash, bashErr := parse("bash", line)
	if bashErr == nil && isBasic(asBash) {
		return parsedLine{File: asBash, shell: "sh", basic: true}, nil
	}

	asSh, shErr := parse("sh", line)
	if bashErr == nil && (shErr != nil || usesBash(asBash)) {
		return parsedLine{File: asBash, shell: "bash"}, nil
	}
	return parsedLine{File: asSh, shell: "sh"}, shErr
}

// A quoting is the quoting context of a piece of shell text.
type quoting int

const (
	plain      quoting = iota
	double             // in "quotes"
	single             // in 'quotes'
	ansi               // in $'quotes'
	document           // in a here-document
	literal            // in a here-document with a quoted delimiter, where nothing is expanded
	arithmetic         // in $((arithmetic))
)

// A leaf is a piece of literal text in a shell command line, given by its byte offsets.
type leaf struct {
	from, to int
	quoting
}

// leaves returns the pieces of literal text in f, in order.
func leaves(f *syntax.File) (list []leaf) {
	documents := make(map[*syntax.Word]quoting)
	var stack []quoting

	now := func() quoting {
		if len(stack) == 0 {
			return plain
		}
		return stack[len(stack)-1]
	}

	syntax.Walk(f, func(node syntax.Node) bool {
		if node == nil {
			stack = stack[:len(stack)-1]
			return true
		}

		in := now()
		switch n := node.(type) {
		case *syntax.Redirect:
			if n.Hdoc != nil {
				documents[n.Hdoc] = document
				for _, part := range n.Word.Parts {
					if l, ok := part.(*syntax.Lit); !ok || strings.Contains(l.Value, `\`) {
						documents[n.Hdoc] = literal
					}
				}
			}
		case *syntax.Word:
			if kind, ok := documents[n]; ok {
				in = kind
			}
		case *syntax.DblQuoted:
			if in == plain {
				in = double
			}
		case *syntax.ArithmExp, *syntax.ArithmCmd:
			in = arithmetic
		case *syntax.CmdSubst, *syntax.ProcSubst:
			in = plain
		case *syntax.SglQuoted:
			kind := single
			if n.Dollar {
				kind = ansi
			}
			list = append(list, leaf{int(n.Pos().Offset()), int(n.End().Offset()), kind})
		case *syntax.Lit:
			list = append(list, leaf{int(n.Pos().Offset()), int(n.End().Offset()), in})
		}

		stack = append(stack, in)
		return true
	})
	return list
}

// pathWithBraces matches a path that contains a possible placeholder.
var pathWithBraces = lazyregexp.New(`^[\w./-]*\{[^{}]*\}[\w./-]*$`)

// PlainText returns the pieces of literal text in the shell command line that are unlikely to be the text of another
// program: those outside any quotes, and paths in double quotes.
func (c *Command) PlainText() (texts []string) {
	if c.line == 0 {
		return nil
	}
	line := c.Args[c.line]
	f, err := parse(c.shell, line)
	if err != nil {
		return nil // the shell will report the syntax error
	}

	for _, l := range leaves(f) {
		text := line[l.from:l.to]
		isDescriptor := strings.IndexAny(line[l.to:], "<>") == 0 // as in exec {fd}>file
		if (l.quoting == plain && !isDescriptor) || (l.quoting == double && pathWithBraces.MatchString(text)) {
			texts = append(texts, text)
		}
	}
	return texts
}

// placeholderPattern matches possible placeholders, such as {} or {seed}. It also matches a shell's ${NAME}, so that
// the caller can skip it.
var placeholderPattern = lazyregexp.New(`\$?\{[^{}]*\}`)

// variablePrefix is the name prefix of the shell variables that pass a task's values to a shell command
// line.
const variablePrefix = "zorilla_"

// firstMark replaces the first placeholder while a line is parsed, and the following code points replace
// the others. They are Unicode private-use characters, which a shell treats as plain text in every
// context.
const firstMark = '\uE000'

// maxPlaceholders is the maximum number of distinct placeholders in a command line.
const maxPlaceholders = 1000

// Separate turns each placeholder in the shell command line, such as {} or {seed}, into a separate
// argument, which the line reads through a variable. A value is therefore not parsed as shell code,
// unless the line passes it to a command such as eval. This also works inside "{}" and '{}'.
//
// The function isPlaceholder reports which names are placeholders. If appendValue is set and the line was
// the user's only argument, a line without placeholders gets {} appended. Separate does nothing if the
// command has no shell command line, or a list of them.
func (c *Command) Separate(isPlaceholder func(name string) bool, appendValue bool) error {
	index, shell := c.lineWithValues()
	if index == 0 || c.Lines != nil {
		return nil
	}

	line := c.Args[index]
	var names []string
	find := func(line string) string {
		return placeholderPattern.ReplaceAllStringFunc(line, func(text string) string {
			name := strings.Trim(text, "{}")
			if text[0] == '$' || !isPlaceholder(name) {
				return text
			}
			i := slices.Index(names, text)
			if i < 0 {
				i = len(names)
				names = append(names, text)
			}
			return string(firstMark + rune(i))
		})
	}

	marked := find(line)
	if len(names) == 0 && appendValue && c.lineOnly {
		marked = find(line + " {}")
	}
	if len(names) == 0 {
		return nil
	}
	if len(names) > maxPlaceholders || strings.ContainsFunc(line, isMark) {
		return fmt.Errorf("the shell command has more than %d placeholders, or contains Unicode private-use characters", maxPlaceholders)
	}

	f, err := parse(shell, marked)
	if err != nil {
		return err
	}
	if mark, ok := markInRange(f, marked); ok {
		name := names[mark-firstMark]
		return hint.Errorf(fmt.Errorf("the shell cannot expand a range that contains %s", name), "write the range with seq, as in $(seq 1 %s)", name)
	}
	if duplicatesToMark(f, marked) {
		return hint.Errorf(errors.New("bash would run the value of a placeholder after >& as code"), "write > FILE 2>&1")
	}

	marked, names = mergePathPlaceholders(f, marked, names)
	if f, err = parse(shell, marked); err != nil {
		return err
	}

	texts := leaves(f)
	var b strings.Builder
	for at, r := range marked {
		i := int(r - firstMark)
		if i < 0 || i >= len(names) {
			b.WriteRune(r)
			continue
		}

		value := "${" + variablePrefix + fmt.Sprint(i+1) + "}"
		j := slices.IndexFunc(texts, func(l leaf) bool { return at >= l.from && at < l.to })
		if j < 0 { // the placeholder is in a shell comment, which a value with a line break would end
			b.WriteString(value)
			continue
		}
		switch texts[j].quoting {
		case plain:
			b.WriteString(`"` + value + `"`)
		case single:
			b.WriteString(`'"` + value + `"'`)
		case ansi:
			b.WriteString(`'"` + value + `"$'`)
		case literal:
			return hint.Errorf(fmt.Errorf("%s cannot be replaced in a here-document with a quoted delimiter", names[i]), "remove the quotes from the delimiter, as in <<END")
		default:
			b.WriteString(value)
		}
	}

	if asBash, err := parse("bash", marked); err == nil { // a host's sh may be bash
		f = asBash
	}
	c.Args[index] = prologue(len(names), numericPlaceholders(f)) + b.String()
	if index+1 == len(c.Args) {
		c.Args = append(c.Args, shell)
	}
	c.Args = slices.Insert(c.Args, index+2, names...)
	return nil
}

// rangePattern matches a range of bash, such as {1..9} or {1..9..2}, whose numbers may contain marks.
var rangePattern = lazyregexp.New(`\{[\w\p{Co}+-]+(\.\.[\w\p{Co}+-]+){1,2}\}`)

// markInRange returns the first mark in an unquoted range of the line f, whose text is marked.
func markInRange(f *syntax.File, marked string) (mark rune, ok bool) {
	for _, l := range leaves(f) {
		if l.quoting != plain {
			continue
		}
		for _, r := range strings.Join(rangePattern.FindAllString(marked[l.from:l.to], -1), "") {
			if isMark(r) {
				return r, true
			}
		}
	}
	return 0, false
}

// duplicatesToMark reports whether the marked line f has a mark in the word after >&, which bash expands twice.
func duplicatesToMark(f *syntax.File, marked string) bool {
	for node := range syntax.Preorder(f) {
		r, ok := node.(*syntax.Redirect)
		if !ok || r.Op != syntax.DplOut {
			continue
		}
		if strings.ContainsFunc(marked[r.Word.Pos().Offset():r.Word.End().Offset()], isMark) {
			return true
		}
	}
	return false
}

// prologue returns the shell code that moves the first n arguments into variables. It also checks that
// each value in numbers is numeric, because a shell would execute commands in an array index in an
// arithmetic expression.
func prologue(n int, numbers map[int]bool) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "%s%d=${%d} ", variablePrefix, i+1, i+1)
	}
	fmt.Fprintf(&b, "&& shift %d; ", n)
	for i := range n {
		if numbers[i] {
			fmt.Fprintf(&b, `case $%s%d in ""|*[!0-9.+-]*) echo "not a number: $%[1]s%[2]d" >&2; exit 2;; esac; `, variablePrefix, i+1)
		}
	}
	return b.String()
}

// Separated returns a typed command in the form that [Command.Separate] gives it, for [Text]. IsLine means that the
// command is only a shell command line. It reads no files.
func Separated(typed []string, isLine bool, isPlaceholder func(name string) bool, appendValue bool) []string {
	if len(typed) == 0 { // an image has its own command
		return nil
	}

	c := Literal("", typed, true)
	c.findLine()
	if isLine && c.setLine(typed[0]) != nil {
		return typed
	}
	if c.Separate(isPlaceholder, appendValue) != nil {
		return typed
	}
	return append([]string{c.App}, c.Args...)
}

// Text formats a command for display. A shell command line produced by [Command.Separate] is shown with
// its values substituted.
func Text(argv []string) string {
	for i, line := range argv[:max(0, len(argv)-2)] {
		m := prologuePattern.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		line = line[len(m[0]):]
		n, _ := strconv.Atoi(m[1])
		values := argv[i+2:]
		if n > len(values) {
			continue
		}
		line = referencePattern.ReplaceAllStringFunc(line, func(text string) string {
			k, _ := strconv.Atoi(strings.Join(referencePattern.FindStringSubmatch(text)[1:], ""))
			if k < 1 || k > n {
				return text
			}
			return quoteInPlaceOf(text, values[k-1])
		})
		argv = slices.Concat(argv[:i], []string{line}, argv[i+1:i+2], values[n:])
		isPlainShell := i == 2 && len(argv) == 4 && argv[1] == "-c"
		if isPlainShell && argv[3] == argv[0] {
			return line
		}
		break
	}
	return shellquote.JoinReadable(argv)
}

// quoteInPlaceOf returns a value with the quotes that it needs in place of a match of [referencePattern].
func quoteInPlaceOf(reference, value string) string {
	switch {
	case strings.HasPrefix(reference, `''`), strings.HasPrefix(reference, `"`): // a word of its own
		return shellquote.Readable(value)
	case strings.HasPrefix(reference, `'`): // within single quotes
		return strings.ReplaceAll(value, `'`, `'\''`)
	}
	return strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`").Replace(value)
}

var (
	prologuePattern  = regexp.MustCompile(`^` + variablePrefix + `1=\$\{1\} .*?&& shift (\d+); (?:case .*? esac; )*`)
	referencePattern = regexp.MustCompile(strings.ReplaceAll(`''"V"\$?''|'"V"\$?'|"V"|V`, "V", `\$\{`+variablePrefix+`(\d+)\}`))
)
