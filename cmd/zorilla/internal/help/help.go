// Package help formats --help, the pages of the guide, the manual page, and the hints for a mistyped command
// or flag.
package help

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

const (
	helpWidth = 80 // maximum width of the help text, in columns
	flagWidth = 21 // width of the column for a flag and its value
)

// OtherFlags is the last group of flags. It contains --help, and the flags without a category.
const OtherFlags = "Other flags"

// Width returns the width of help text on stdout, in columns.
func Width(stdout *os.File) int {
	if w := terminal.WidthOf(stdout); w > 0 {
		return max(min(w, helpWidth), 20)
	}
	return helpWidth
}

// Set installs the help text of c and its subcommands, wrapped to the width of stdout. The argument parent
// is the full name of the parent command.
func Set(c *cli.Command, parent string, stdout *os.File) {
	name := parent + " " + c.Name
	// The cli library requires a template. It calls a function, because formatting all texts would delay every command.
	c.Metadata = map[string]any{"help": func() string { return Of(name, c, Width(stdout)) }}
	c.CustomHelpTemplate = "{{call .Metadata.help}}"
	for _, s := range c.Commands {
		Set(s, name, stdout)
	}
}

// Of returns the --help text of a command: its usage, examples, flags and description, in that order. The
// examples are the paragraph of c.Description that starts with "Examples:". Lines are wrapped at width
// columns where possible.
func Of(name string, c *cli.Command, width int) string {
	var b strings.Builder
	format.Wrap(&b, name+" - "+c.Usage, "", "   ", width)
	b.WriteString("\nUsage:\n")
	format.Wrap(&b, strings.TrimSpace(name+" "+c.UsageText), "   ", "      ", width)
	examples, text := splitExamples(c.Description)
	if examples != "" {
		b.WriteString("\n" + examples + "\n")
	}
	writeFlags(&b, c, width)
	if text != "" {
		b.WriteString("\n")
		writeText(&b, text, width)
	}
	return b.String()
}

// commonFlags are the flags that -h shows, for the commands that have too many for one screen.
var commonFlags = map[string][]string{
	"run": {"site", "set", "array", "each", "grid", "workers", "cores", "memory", "gpus", "walltime", "input", "return", "out", "detach", "dry-run"},
}

// Short returns the -h text of a command. For a command with many flags, it has only the usage, the examples and
// the common flags. Otherwise it is the same as [Of].
func Short(name string, c *cli.Command, width int) string {
	common, ok := commonFlags[c.Name]
	if !ok {
		return Of(name, c, width)
	}
	short := *c
	short.Flags = slices.DeleteFunc(slices.Clone(c.Flags), func(f cli.Flag) bool { return !slices.Contains(common, f.Names()[0]) })
	examples, _ := splitExamples(c.Description)
	short.Description = examples + "\n\nThese are the common flags. \"" + name + " --help\" shows all."
	return Of(name, &short, width)
}

// splitExamples returns the paragraph of a description that starts with "Examples:", and the other paragraphs.
func splitExamples(description string) (examples, rest string) {
	paragraphs := strings.Split(description, "\n\n")
	if i := slices.IndexFunc(paragraphs, func(p string) bool { return strings.HasPrefix(p, "Examples:\n") }); i >= 0 {
		examples = paragraphs[i]
		paragraphs = slices.Delete(paragraphs, i, i+1)
	}
	return examples, strings.Join(paragraphs, "\n\n")
}

// A documentedFlag is a flag that has a description.
type documentedFlag interface {
	cli.Flag
	cli.DocGenerationFlag
}

// writeFlags writes the flags of a command, grouped by their categories in the order of first appearance.
func writeFlags(b *strings.Builder, c *cli.Command, width int) {
	var groups []string
	flags := make(map[string][]documentedFlag)
	for _, f := range c.VisibleFlags() {
		d, ok := f.(documentedFlag)
		if !ok || f.Names()[0] == "help" {
			continue
		}
		group := OtherFlags
		if c, ok := f.(cli.CategorizableFlag); ok && c.GetCategory() != "" {
			group = c.GetCategory()
		}
		if group != OtherFlags && flags[group] == nil {
			groups = append(groups, group)
		}
		flags[group] = append(flags[group], d)
	}

	for _, group := range append(groups, OtherFlags) {
		heading := group
		if len(groups) == 0 {
			heading = "Flags"
		}
		b.WriteString("\n" + heading + ":\n")
		for _, d := range flags[group] {
			writeFlag(b, flagHead(shownNames(d), d), flagText(d), width)
		}
	}
	if commonFlags[c.Name] != nil {
		writeFlag(b, "--help, -h", "show all flags; -h shows the common ones", width)
	} else {
		writeFlag(b, "--help, -h", "show this help", width)
	}
}

// HiddenAlias is the alias of --return. It is not shown, because users confuse it with --out and with sbatch's flag.
const HiddenAlias = "output"

// shownNames returns the name of a flag and its aliases, except for [HiddenAlias].
func shownNames(f cli.Flag) []string {
	names := f.Names()
	if slices.Contains(names[1:], HiddenAlias) {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == HiddenAlias })
	}
	return names
}

// flagHead returns the names of a flag followed by the placeholder for its value.
func flagHead(names []string, d cli.DocGenerationFlag) string {
	var heads []string
	for _, n := range names {
		heads = append(heads, dashed(n))
	}
	head := strings.Join(heads, ", ")
	if value, _ := flagUsage(d); value != "" {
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

// flagText returns the description of a flag. It includes the default value, unless that is zero or the first
// of a list of choices in the description.
func flagText(d cli.DocGenerationFlag) string {
	_, text := flagUsage(d)
	def := strings.Trim(cmp.Or(d.GetDefaultText(), d.GetValue()), `"`)
	hasDefault := d.TakesValue() && def != "" && def != "0"
	if hasDefault && !strings.Contains(text, ": "+def+",") {
		text += " (default: " + def + ")"
	}
	return text
}

// flagUsage returns the placeholder for a flag's value, and the flag's description.
func flagUsage(d cli.DocGenerationFlag) (value, text string) {
	text = d.GetUsage()
	if before, rest, ok := strings.Cut(text, "`"); ok {
		if word, after, ok := strings.Cut(rest, "`"); ok {
			value = word
			text = before + word + after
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
		format.Wrap(b, head, margin, margin, width)
		format.Wrap(b, text, margin+margin, margin+margin, width)
	case len(head)+2 > flagWidth:
		b.WriteString(margin + head + "\n")
		format.Wrap(b, text, column, column, width)
	default:
		format.Wrap(b, text, margin+head+strings.Repeat(" ", flagWidth-len(head)), column, width)
	}
}

// writeText rewraps the paragraphs of text to width columns. Indented lines are copied unchanged.
func writeText(b *strings.Builder, text string, width int) {
	var paragraph []string
	end := func() {
		if len(paragraph) > 0 {
			format.Wrap(b, strings.Join(paragraph, " "), "", "", width)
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
