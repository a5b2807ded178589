package command

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// runsValue matches a shell command line that only runs the value of a placeholder, and captures the placeholder's name.
var runsValue = lazyregexp.New(`^\s*(?:(?:eval\s+)?\{([^{}]*)\}|eval\s+["']\{([^{}]*)\}["'])\s*$`)

// LinePlaceholder returns the name of the placeholder whose value is the whole of a command, or of its shell command
// line, as in {}, eval {} and bash -c {}. HasShell reports whether the command names a shell.
func LinePlaceholder(words []string) (name string, hasShell, ok bool) {
	if len(words) == 0 {
		return "", false, false
	}

	c := Literal("", words, true)
	c.findLine()
	line := strings.Join(words, " ")
	if c.line > 0 {
		line = c.Args[c.line]
	}

	m := runsValue.FindStringSubmatch(line)
	if m == nil {
		return "", false, false
	}
	return m[1] + m[2], c.line > 0, true
}

// UseLines replaces the shell command line with a placeholder that stands for one of the given lines. The methods of c
// then examine all of those. UseLines does nothing if the command has no shell command line.
//
// Lines from a site must not choose files of this machine. If fromSite is set, the methods see none of their paths and
// arguments, and only the names of common programs such as python3.
func (c *Command) UseLines(placeholder string, lines []string, fromSite bool) {
	if c.line == 0 {
		return
	}
	c.Args[c.line] = placeholder
	c.Lines = make(map[string]string)

	seen := make(map[string]bool) // the results of programsOf
	for _, line := range lines {
		if _, ok := c.Lines[line]; ok {
			continue
		}
		c.Lines[line] = line

		var one Command
		if one.setLine(line) != nil {
			continue // the task's shell will report the syntax error
		}
		programs := programsOf(one.shell, line)
		if fromSite {
			names := slices.DeleteFunc(strings.Split(programs, "\n"), func(name string) bool { return name != filepath.Base(name) || !IsCommon(name) })
			line = strings.Join(append(names, `"$program"`), "\n")
		} else {
			c.parsable = append(c.parsable, line)
		}
		if !seen[programs] || len(c.samples) < maxSamples {
			seen[programs] = true
			c.samples = append(c.samples, line)
		}
		c.Reads = c.Reads || one.Reads
		if c.lineOnly && one.shell == "bash" {
			c.App, c.shell = one.App, one.shell
		}
	}
}

// maxSamples is the number of lines after which the analysis of a list skips those that run no new programs.
const maxSamples = 1000

// programsOf returns the programs and scripts that a valid line runs, as one text.
func programsOf(shell, line string) string {
	f, _ := parse(shell, line)
	var programs []string
	for node := range syntax.Preorder(f) {
		expr, ok := node.(*syntax.CallExpr)
		if !ok {
			continue
		}
		var call Call
		for _, w := range expr.Args {
			word, _ := textOf(w.Parts) // as in Call.Words, a word with an expansion is empty
			call.Words = append(call.Words, word)
		}
		programs = append(programs, call.Programs()...)
	}
	return strings.Join(programs, "\n")
}

// shellText returns the shell command line. For a list, it returns a script that runs each sample in a subshell.
func (c *Command) shellText() string {
	if c.Lines == nil {
		return c.Args[c.line]
	}

	var text strings.Builder
	for _, line := range c.samples {
		text.WriteString("( :\n" + cmp.Or(c.Lines[line], line) + "\n\n)\n") // the line may be a comment, or end with a backslash
	}
	return text.String()
}
