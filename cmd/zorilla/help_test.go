package main

import (
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
)

// The help of run has the most flags. It must remain short enough to read at once.
func TestRunHelpIsShort(t *testing.T) {
	run := newApp(os.Stdout, os.Stderr).Command("run")
	if short := help.Short("zorilla run", run, 80); strings.Count(short, "\n") > 40 {
		t.Errorf("run -h has more than 40 lines:\n%s", short)
	}
	text := help.Of("zorilla run", run, 80)
	if lines := strings.Count(text, "\n"); lines > 90 {
		t.Errorf("run --help has %d lines; move details to the guide:\n%s", lines, text)
	}
}

// TestHelp checks that the help of every command fits the terminal and gives the exit statuses, and that it
// has an example if the command has flags or takes a run.
func TestHelp(t *testing.T) {
	var check func(name string, c *cli.Command)
	check = func(name string, c *cli.Command) {
		for _, s := range c.Commands {
			check(name+" "+s.Name, s)
		}
		if c.Hidden || len(c.Commands) > 0 {
			return
		}
		for _, width := range []int{40, 80} {
			for line := range strings.Lines(help.Of(name, c, width)) {
				line = strings.TrimSuffix(line, "\n")
				verbatim := strings.HasPrefix(line, "   ")
				if n := utf8.RuneCountInString(line); n > width && (width == 80 || (!verbatim && strings.Contains(line, " "))) {
					t.Errorf("%s: at a width of %d, a line has %d columns: %s", name, width, n, line)
				}
			}
		}
		help := help.Of(name, c, 80)
		if !strings.Contains(help, "Exit status:") {
			t.Errorf("%s --help lacks the exit statuses", name)
		}
		if (len(c.Flags) > 0 || strings.Contains(c.UsageText, "RUN")) && !strings.Contains(help, "Examples:\n   "+name) {
			t.Errorf("%s --help has no example", name)
		}
	}
	for _, c := range newApp(os.Stdout, os.Stderr).Commands {
		check("zorilla "+c.Name, c)
	}
}
