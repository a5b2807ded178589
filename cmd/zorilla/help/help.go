// Package help formats --help, the manual page, and the hints for a mistyped command or flag.
package help

import (
	"os"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
)

const (
	helpWidth = 80 // maximum width of the help text, in columns
	flagWidth = 24 // width of the column for a flag and its value
)

// Set installs the help text of c and its subcommands, wrapped to the width of stdout. The argument above
// is the full name of the parent command.
func Set(c *cli.Command, above string, stdout *os.File) {
	name := above + " " + c.Name
	width := helpWidth
	if w := terminal.WidthOf(stdout); w > 0 {
		width = max(min(w, helpWidth), 20)
	}
	// The cli library requires a template, so use one that is a single string constant.
	c.CustomHelpTemplate = "{{" + strconv.Quote(Of(name, c, width)) + "}}"
	for _, s := range c.Subcommands {
		Set(s, name, stdout)
	}
}

// Of returns the --help text of a command. Lines are wrapped at width columns where possible.
func Of(name string, c *cli.Command, width int) string {
	var b strings.Builder
	Wrap(&b, name+" - "+c.Usage, "", "   ", width)
	b.WriteString("\nUsage:\n")
	Wrap(&b, strings.TrimSpace(name+" "+c.UsageText), "   ", "      ", width)
	b.WriteString("\nFlags:\n")
	for _, f := range c.VisibleFlags() {
		if d, ok := f.(cli.DocGenerationFlag); ok && f.Names()[0] != "help" {
			writeFlag(&b, flagHead(f.Names(), d), flagText(d), width)
		}
	}
	writeFlag(&b, "--help, -h", "show this", width)
	if c.Description != "" {
		b.WriteString("\n")
		writeText(&b, c.Description, width)
	}
	return b.String()
}

// flagHead returns the names of a flag followed by the placeholder for its value.
func flagHead(names []string, d cli.DocGenerationFlag) string {
	var heads []string
	for _, n := range names {
		heads = append(heads, dashed(n))
	}
	head := strings.Join(heads, ", ")
	if value, _ := flagWords(d); value != "" {
		head += " " + value
	}
	return head
}

// dashed returns the name of a flag with its leading dashes.
func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// flagText returns the description of a flag, including its default value.
func flagText(d cli.DocGenerationFlag) string {
	_, text := flagWords(d)
	if def := strings.Trim(d.GetDefaultText(), `"`); def != "" && d.TakesValue() {
		text += " (default: " + def + ")"
	}
	return text
}

// flagWords returns the placeholder for a flag's value, and the flag's description.
func flagWords(d cli.DocGenerationFlag) (value, text string) {
	text = d.GetUsage()
	if before, rest, ok := strings.Cut(text, "`"); ok {
		if word, after, ok := strings.Cut(rest, "`"); ok {
			value, text = word, before+word+after
		}
	}
	if value == "" && d.TakesValue() {
		value = "VALUE"
	}
	return value, text
}

// writeFlag writes a flag and its description. The description gets a separate column if width allows it.
func writeFlag(b *strings.Builder, head, text string, width int) {
	const margin = "   "
	column := margin + strings.Repeat(" ", flagWidth)
	switch {
	case width < helpWidth*3/4:
		Wrap(b, head, margin, margin, width)
		Wrap(b, text, margin+margin, margin+margin, width)
	case len(head)+2 > flagWidth:
		b.WriteString(margin + head + "\n")
		Wrap(b, text, column, column, width)
	default:
		Wrap(b, text, margin+head+strings.Repeat(" ", flagWidth-len(head)), column, width)
	}
}

// writeText rewraps the paragraphs of text to width columns. Indented lines are copied unchanged.
func writeText(b *strings.Builder, text string, width int) {
	var paragraph []string
	end := func() {
		if len(paragraph) > 0 {
			Wrap(b, strings.Join(paragraph, " "), "", "", width)
			paragraph = nil
		}
	}
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		if line == "" || strings.HasPrefix(line, "   ") {
			end()
			b.WriteString(line + "\n")
			continue
		}
		paragraph = append(paragraph, line)
	}
	end()
}

// Wrap writes text in lines of at most width columns, breaking only between words. The first line has the
// prefix first, and all other lines have the prefix others.
func Wrap(b *strings.Builder, text, first, others string, width int) {
	line, n := first, utf8.RuneCountInString(first)
	fresh := true
	for _, w := range strings.Fields(text) {
		k := utf8.RuneCountInString(w)
		if !fresh && n+1+k > width {
			b.WriteString(line + "\n")
			line, n, fresh = others, utf8.RuneCountInString(others), true
		}
		if !fresh {
			line += " "
			n++
		}
		line, n, fresh = line+w, n+k, false
	}
	b.WriteString(line + "\n")
}
