package command

import (
	"cmp"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"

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
	c.Lines = make(map[string]string, len(lines))
	c.lineReads = false

	list := make([]listLine, 0, len(lines))
	for _, line := range lines {
		if _, ok := c.Lines[line]; !ok {
			c.Lines[line] = line
			list = append(list, listLine{typed: line})
		}
	}
	examineLines(list)

	seen := make(map[string]bool) // the results of programsOf
	for i, one := range list {
		if one.shell == "" {
			continue // the task's shell will report the syntax error
		}
		line := one.typed
		programs := one.programs
		if fromSite {
			names := slices.DeleteFunc(strings.Split(programs, "\n"), func(name string) bool { return name != filepath.Base(name) || !IsCommon(name) })
			line = strings.Join(append(names, `"$program"`), "\n")
		} else {
			c.parsable = append(c.parsable, &list[i])
		}
		if !seen[programs] || len(c.samples) < maxSamples {
			seen[programs] = true
			c.samples = append(c.samples, line)
		}
		c.lineReads = c.lineReads || one.reads
		if c.lineOnly && one.shell == "bash" {
			c.App = one.shell
			c.shell = one.shell
		}
	}
}

// maxSamples is the number of lines after which the analysis of a list skips those that run no new programs.
const maxSamples = 1000

// A listLine holds the facts about one line of a list, so that the line need not be parsed again.
type listLine struct {
	typed    string
	shell    string // the shell that the line needs; empty if its syntax is not valid
	programs string // see [programsOf]
	reads    bool   // see [Command.MayReadDirectory]

	paths pathLine // the form on the workers
}

// examineLines completes the lines of a list, on all processors.
func examineLines(list []listLine) {
	var examining sync.WaitGroup
	for part := range slices.Chunk(list, len(list)/runtime.GOMAXPROCS(0)+1) {
		examining.Go(func() {
			for i := range part {
				part[i].examine()
			}
		})
	}
	examining.Wait()
}

func (l *listLine) examine() {
	parsed, err := parseLine(l.typed)
	if err != nil {
		return
	}

	l.shell = parsed.shell
	l.programs, l.reads = programsOf(parsed.File)
	l.paths.text = l.typed
	if parsed.basic { // otherwise the words depend on the shell of the whole list
		l.paths.words = pathWords(parsed.File)
	}
}

// programsOf returns the programs and scripts that a line runs, as one text, and whether one of them may read
// its start directory.
func programsOf(f *syntax.File) (_ string, reads bool) {
	var programs []string
	syntax.Walk(f, func(node syntax.Node) bool {
		switch node.(type) {
		case *syntax.TestClause, *syntax.WordIter: // [[ -e FILE ]] and a loop over files run no program
			reads = true
		}

		expr, ok := node.(*syntax.CallExpr)
		if !ok || len(expr.Args) == 0 {
			return true
		}

		call := Call{Words: make([]string, len(expr.Args))}
		for i, w := range expr.Args {
			call.Words[i], _ = textOf(w.Parts) // as in Call.Words, a word with an expansion is empty
		}
		programs = append(programs, call.Programs()...)
		reads = reads || !isFileless(call.Words[0])
		return true
	})
	return strings.Join(programs, "\n"), reads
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
