package jobscript

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/pilot/compat/getopt"
)

// A dialect is how one scheduler's lines are read.
type dialect struct {
	scheduler string
	title     string
	prefix    string
	indented  bool // lines may begin with blanks
	anywhere  bool // lines after the first command count
	options   *getopt.Table
	handlers  map[string]handler // by the first name of the option
	finish    func(*reader)      // applies the scheduler's defaults when all lines are read
}

// A handler takes the value of an option.
type handler func(r *reader, value string)

// with gives a dialect its options, which are written as for [getopt.New].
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

// dialects makes each dialect when it is needed: every run looks for directives, few have any.
var dialects = map[string]func() *dialect{"#SBATCH": slurm, "#PBS": pbs, "#$": gridEngine, "#BSUB": lsf}

// maxDirectives is how many options are read for each scheduler.
const maxDirectives = 1000

// Read reads a script. It returns one [Script] for each scheduler that the text has lines
// for, in the order of their first lines, and none for a text that is no job script.
func Read(text string, flags Flags) []*Script {
	var scripts []*Script
	for _, r := range readLines(text, flags) {
		scripts = append(scripts, r.script())
	}
	return scripts
}

// readLines gives each directive to the reader for its scheduler, and adds the readers that are missing.
func readLines(text string, flags Flags, readers ...*reader) []*reader {
	number, commands := 0, false
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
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
			i, readers = len(readers), append(readers, &reader{dialect: dialects[prefix](), flags: flags})
		}
		r := readers[i]
		r.line, r.text = number, rest
		switch {
		case len(r.Directives) >= maxDirectives:
		case commands && !r.anywhere:
			r.ignore(fmt.Sprintf("%s after the first command does not count, as for %s; move it up", prefix, r.title))
		case line[0] != '#' && !r.indented:
			r.ignore(fmt.Sprintf("%s after blanks does not count, as for %s; remove them", prefix, r.title))
		default:
			r.readLine(rest)
		}
	}
	return readers
}

// script returns what all options together ask for.
func (r *reader) script() *Script {
	r.Scheduler, r.Prefix = r.scheduler, r.prefix
	if len(r.Directives) >= maxDirectives {
		r.refuse("the script has more than %d directives", maxDirectives)
	}
	r.finish(r)
	r.total()
	return &r.Script
}

// typographic has the characters that web pages and word processors make of dashes, quotes and spaces.
var typographic = strings.NewReplacer("\u2010", "-", "\u2011", "-", "\u2012", "-", "\u2013", "-", "\u2014", "-", "\u2212", "-",
	"\u201c", `"`, "\u201d", `"`, "\u2018", "'", "\u2019", "'", "\u00a0", " ")

// directiveOf returns the prefix of a comment that is a directive, and what follows it.
func directiveOf(line string) (string, string) {
	for prefix := range dialects {
		rest, ok := strings.CutPrefix(line, prefix)
		if !ok {
			continue
		}
		// Comments begin so, too: "#$HOME/bin/sim", "#PBS settings", "#$ ----".
		plain := strings.TrimSpace(typographic.Replace(rest))
		if strings.HasPrefix(plain, "-") && strings.Trim(plain, "- ") != "" || prefix == "#SBATCH" && plain != "" && plain != rest || strings.HasPrefix(plain, "{{") {
			return prefix, strings.TrimSpace(rest)
		}
	}
	return "", ""
}

// A reader reads the lines for one scheduler.
type reader struct {
	*dialect
	Script
	request
	flags Flags

	line int      // that is being read
	text string   // of the option that is being read
	rest []string // words of the line that follow it
}

// Patterns for what somebody or something was to replace.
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
		r.refuse("%s", unfilled(found))
		return
	}
	if slices.ContainsFunc(r.rest, func(w string) bool { return typographic.Replace(w) != w }) {
		r.refuse("it has a typographic dash, quote or space, as web pages do, which %s does not read; type the line anew, with - or -- before the option", r.title)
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

// operands takes the words up to the next option.
func (r *reader) operands() string {
	n := slices.IndexFunc(r.rest, getopt.IsOption)
	if n < 0 {
		n = len(r.rest)
	}
	text := strings.Join(r.rest[:n], " ")
	r.rest = r.rest[n:]
	return text
}

// stray takes words that belong to no option.
func (r *reader) stray() {
	r.text = r.operands()
	if r.text == "hetjob" || r.text == "packjob" {
		r.refuse("it asks for a job of several parts; %s", alike)
		return
	}
	r.ignore(fmt.Sprintf("%q is no option and is left out; a value with spaces needs quotes, a comment a #", r.text))
}

// unknown takes an option that a cluster may have added.
func (r *reader) unknown() {
	r.text = strings.TrimSpace(r.text + " " + r.operands())
	r.addName(gat.OptionName, r.text)
	if long, ok := strings.CutPrefix(r.text, "--"); ok {
		name := long[:strings.IndexAny(long+"=", "= ")]
		if near := format.Nearest(name, slices.Sorted(maps.Keys(r.handlers))); near != "" {
			r.last().Warning = fmt.Sprintf("%s has no --%s, unless a cluster has added it; did you mean --%s?", r.title, name, near)
		}
	}
}

// split parts a line into words, with quotes and backslashes as for a shell. A # outside of
// quotes begins a comment.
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
		return nil, errors.New("a quote is not closed")
	}
	if inWord {
		words = append(words, word.String())
	}
	return words, nil
}

// unfilled tells of a variable or of a template's placeholder in a value; empty when it has none.
func unfilled(value string) string {
	if found := variable.FindString(value); found != "" {
		return fmt.Sprintf("no scheduler replaces %s in a directive; write its value", found)
	}
	for _, pattern := range []*lazyregexp.Regexp{template, placeholder} {
		if found := pattern.FindString(value); found != "" {
			return fmt.Sprintf("%s is a placeholder of a template; write a value in its place", found)
		}
	}
	return ""
}
