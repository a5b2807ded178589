package help

import (
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v3"
)

// WriteMan writes the manual page of the program, see man(7).
func WriteMan(out io.Writer, app *cli.Command, version string) error {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }

	line(`.TH ZORILLA 1 "" "zorilla %s"`, roff(version))
	line(".SH NAME\n%s \\- %s", app.Name, roff(app.Usage))
	line(".SH SYNOPSIS\n.B zorilla\n.I COMMAND\n[\\fIflags\\fR] [\\fIarguments\\fR]")
	line(".SH DESCRIPTION")
	manText(&b, manIntroduction)

	line(".SH COMMANDS")
	for _, c := range app.Commands {
		if c.Hidden {
			continue
		}
		if len(c.Commands) == 0 {
			manOf(&b, "zorilla "+c.Name, c)
		}
		for _, s := range c.Commands {
			if !s.Hidden {
				manOf(&b, "zorilla "+c.Name+" "+s.Name, s)
			}
		}
	}

	line(".SH SEE ALSO\n.BR ssh (1),\n.BR ssh_config (5),\n.BR sbatch (1),\n.BR qsub (1)")
	_, err := io.WriteString(out, b.String())
	return err
}

const manIntroduction = `Zorilla runs a command on every machine you can log in to. It starts a small agent,
the pilot, on each machine, sends your files, runs the command, returns the results,
and removes the pilots afterwards.

This page describes the commands. For the guide, run "zorilla help". Its topics
"environment" and "output" list the variables and files that Zorilla uses.`

// manOf writes the subsection for one command.
func manOf(b *strings.Builder, name string, c *cli.Command) {
	fmt.Fprintf(b, ".SS %s\n", strings.TrimSpace(roff(name+" "+c.UsageText)))
	manText(b, strings.ToUpper(c.Usage[:1])+c.Usage[1:]+".")

	for _, f := range c.VisibleFlags() {
		d, ok := f.(cli.DocGenerationFlag)
		if !ok || f.Names()[0] == "help" {
			continue
		}
		var heads []string
		value, _ := flagUsage(d)
		for _, n := range shownNames(f) {
			heads = append(heads, `\fB`+roff(dashed(n))+`\fR`)
		}
		head := strings.Join(heads, ", ")
		if value != "" {
			head += ` \fI` + roff(value) + `\fR`
		}
		fmt.Fprintf(b, ".TP\n%s\n%s\n", head, roff(flagText(d)))
	}

	if c.Description != "" {
		b.WriteString(".PP\n")
		manText(b, c.Description)
	}
}

// manText writes the paragraphs of text as roff. Indented lines are shown verbatim.
func manText(b *strings.Builder, text string) {
	verbatim := false
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		switch indented := strings.HasPrefix(line, "   "); {
		case line == "":
			if !verbatim {
				b.WriteString(".PP\n")
			} else {
				b.WriteString(".sp\n")
			}
			continue
		case indented && !verbatim:
			b.WriteString(".RS 4\n.nf\n")
			verbatim = true
		case !indented && verbatim:
			b.WriteString(".fi\n.RE\n.PP\n")
			verbatim = false
		}
		b.WriteString(roff(strings.TrimPrefix(line, "   ")) + "\n")
	}

	if verbatim {
		b.WriteString(".fi\n.RE\n")
	}
}

// roff escapes the characters of s that are special in roff.
func roff(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`).Replace(s)
	if strings.HasPrefix(s, ".") {
		s = `\&` + s
	}
	return s
}
