package jobscript

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/pilot/compat/getopt"
)

// A dialect describes how the directives of one scheduler are parsed.
type dialect struct {
	scheduler string
	title     string
	prefix    string
	indented  bool // directives may be indented
	anywhere  bool // directives after the first command are valid
	options   *getopt.Table
	handlers  map[string]handler // by the first name of the option
	finish    func(*reader)      // applies the scheduler's defaults after all lines are read
}

// A handler processes the value of an option.
type handler func(r *reader, value string)

// with returns a copy of d with the given options. The keys of options use the syntax of [getopt.New].
func (d dialect) with(singleDash bool, options map[string]handler) *dialect {
	var all []string
	d.handlers = make(map[string]handler)
	for group, h := range options {
		all = append(all, group)
		for option := range strings.FieldsSeq(group) {
			d.handlers[getopt.Name(option)] = h
		}
	}
	d.options = getopt.New(strings.Join(all, " "))
	d.options.SingleDash = singleDash
	return &d
}

// dialects maps each directive prefix to a function that builds its dialect. Dialects are built on demand,
// because every run checks for directives but few runs have any.
var dialects = map[string]func() *dialect{"#SBATCH": slurm, "#PBS": pbs, "#$": gridEngine, "#BSUB": lsf}

// maxDirectives is the maximum number of options that are read for each scheduler.
const maxDirectives = 1000

// Read parses the directives in the text of a script. It returns one [Script] for each scheduler that has
// directives there, in the order of their first lines. It returns nil if the text is not a job script.
func Read(text string, flags Flags) []*Script {
	var scripts []*Script
	for _, r := range readLines(text, flags) {
		scripts = append(scripts, r.script())
	}
	return scripts
}

// readLines passes each directive in text to the reader for its scheduler. It returns the given readers,
// plus a new one for each further scheduler that has directives in text.
func readLines(text string, flags Flags, readers ...*reader) []*reader {
	number := 0
	commands := false
	for line := range strings.Lines(text) {
		number++
		trimmed := strings.TrimSpace(line)
		if !strings.HasPrefix(trimmed, "#") {
			commands = commands || trimmed != ""
			continue
		}

		prefix, rest := directiveOf(trimmed)
		if prefix == "" {
			continue
		}

		i := slices.IndexFunc(readers, func(r *reader) bool { return r.prefix == prefix })
		if i < 0 {
			i = len(readers)
			readers = append(readers, &reader{dialect: dialects[prefix](), flags: flags})
		}
		r := readers[i]
		r.line = number
		r.text = rest

		switch {
		case len(r.Directives) >= maxDirectives: // ignore the directives beyond the limit
		case commands && !r.anywhere:
			r.ignore(fmt.Sprintf(hint.Add("%s lines after the first command are ignored, as in %s",
				"move them above the first command"), prefix, r.title))
		case line[0] != '#' && !r.indented:
			r.ignore(fmt.Sprintf(hint.Add("indented %s lines are ignored, as in %s", "remove the indentation"), prefix, r.title))
		default:
			r.readLine(rest)
		}
	}
	return readers
}

// script returns the combined request of all options that were read.
func (r *reader) script() *Script {
	r.Scheduler = r.scheduler
	r.Prefix = r.prefix
	if len(r.Directives) >= maxDirectives {
		r.refuse("the script has more than %d directives", maxDirectives)
	}
	r.finish(r)
	r.total()
	return &r.Script
}

// typographic replaces the typographic dashes, quotes and spaces of web pages and word processors with
// their ASCII forms.
var typographic = strings.NewReplacer("\u2010", "-", "\u2011", "-", "\u2012", "-", "\u2013", "-", "\u2014", "-", "\u2212", "-",
	"\u201c", `"`, "\u201d", `"`, "\u2018", "'", "\u2019", "'", "\u00a0", " ")

// directiveOf splits a directive line into its prefix and the rest. It returns empty strings if the line
// is an ordinary comment.
func directiveOf(line string) (string, string) {
	for prefix := range dialects {
		rest, ok := strings.CutPrefix(line, prefix)
		if !ok {
			continue
		}
		// Ordinary comments can start with a prefix too: "#$HOME/bin/sim", "#PBS settings", "#$ ----".
		plain := strings.TrimSpace(typographic.Replace(rest))
		isOption := strings.HasPrefix(plain, "-") && strings.Trim(plain, "- ") != ""
		isMistyped := prefix == "#SBATCH" && plain != "" && plain != rest
		isTemplate := strings.HasPrefix(plain, "{{")
		if isOption || isMistyped || isTemplate {
			return prefix, strings.TrimSpace(rest)
		}
	}
	return "", ""
}

// A reader parses the directives of one scheduler in a job script.
type reader struct {
	*dialect
	Script
	request
	flags Flags

	line int      // number of the current line
	text string   // text of the current option
	rest []string // words of the line after the current option
}

// Patterns for template placeholders and variables that should have been replaced before the script was
// submitted.
var (
	template    = lazyregexp.New(`\{\{.*?\}\}|\{%.*?%\}|<%.*?%>`)
	placeholder = lazyregexp.New(`<[A-Za-z][^<>=]*>|\{[A-Za-z_]\w*\}`)
	variable    = lazyregexp.New(`\$(\{\w+\}|\w+|\(.*?\))`)
)

// readLine reads the options of one line.
func (r *reader) readLine(line string) {
	var err error
	if r.rest, err = split(line); err != nil {
		r.refuse("%v", err)
		return
	}

	if found := template.FindString(strings.Join(r.rest, " ")); found != "" {
		r.refuse("%s", placeholderWarning(found))
		return
	}
	if slices.ContainsFunc(r.rest, func(w string) bool { return typographic.Replace(w) != w }) {
		r.refuse(hint.Add("the line contains a typographic dash, quote or space, which %s does not accept",
			"retype the line instead of pasting it, with - or -- before the option"), r.title)
		return
	}

	for len(r.rest) > 0 && len(r.Directives) < maxDirectives {
		if !getopt.IsOption(r.rest[0]) {
			r.stray()
			continue
		}
		var o getopt.Option
		o, r.rest, err = r.options.Next(r.rest)
		r.text = o.Text
		switch {
		case err != nil:
			r.refuse("%v", err)
		case o.Name == "":
			r.unknown()
		default:
			r.handlers[o.Name](r, o.Value)
		}
	}
}

// operands consumes the words up to the next option, and returns them joined by spaces.
func (r *reader) operands() string {
	n := slices.IndexFunc(r.rest, getopt.IsOption)
	if n < 0 {
		n = len(r.rest)
	}
	text := strings.Join(r.rest[:n], " ")
	r.rest = r.rest[n:]
	return text
}

// stray handles words that belong to no option.
func (r *reader) stray() {
	r.text = r.operands()
	if r.text == "hetjob" || r.text == "packjob" {
		r.refuse("heterogeneous jobs are not supported: %s", uniformWorkers)
		return
	}
	r.ignore(fmt.Sprintf(hint.Add("%q is not an option and is ignored",
		"quote a value that contains spaces, or start a comment with #"), r.text))
}

// unknown handles an unknown option, which a cluster may have added.
func (r *reader) unknown() {
	r.text = strings.TrimSpace(r.text + " " + r.operands())
	r.addName(gat.OptionName, r.text)
	if long, ok := strings.CutPrefix(r.text, "--"); ok {
		name := long[:strings.IndexAny(long+"=", "= ")]
		if near := format.Nearest(name, slices.Sorted(maps.Keys(r.handlers))); near != "" {
			r.last().Warning = fmt.Sprintf(hint.Add("%s has no standard option --%s", "did you mean --%s?"), r.title, name, near)
		}
	}
}

// split splits a line into words, treating quotes and backslashes as a shell does. A # outside quotes
// starts a comment.
func split(line string) (words []string, err error) {
	var word strings.Builder
	var quote byte
	inWord := false

	for i := 0; i < len(line) && (line[i] != '#' || quote != 0); i++ {
		switch c := line[i]; {
		case c == '\\' && i+1 < len(line):
			i++
			word.WriteByte(line[i])
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && (c == ' ' || c == '\t'):
			if inWord {
				words = append(words, word.String())
			}
			word.Reset()
			inWord = false
			continue
		default:
			word.WriteByte(c)
		}
		inWord = true
	}

	if quote != 0 {
		return nil, errors.New("a closing quote is missing")
	}
	if inWord {
		words = append(words, word.String())
	}
	return words, nil
}

// placeholderWarning returns a message for the user if value contains a variable or a template placeholder.
// Otherwise it returns "".
func placeholderWarning(value string) string {
	if found := variable.FindString(value); found != "" {
		return fmt.Sprintf(hint.Add("variables such as %s are not expanded in directives",
			"replace the variable with its value"), found)
	}
	for _, pattern := range []*lazyregexp.Regexp{template, placeholder} {
		if found := pattern.FindString(value); found != "" {
			return fmt.Sprintf(hint.Add("%s is an unfilled template placeholder", "replace the placeholder with a value"), found)
		}
	}
	return ""
}
