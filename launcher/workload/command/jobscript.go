package command

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ScriptText returns the text of the file that a command begins with, mended as by [Mend]. It is
// empty for anything that can be no script.
func ScriptText(path string) string {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxScript {
		return ""
	}
	if head, err := beginning(path); err != nil || isProgram(head) || bytes.Contains(head, []byte{0}) {
		return ""
	}
	data, _ := os.ReadFile(path) // Read tells what is wrong with it
	return string(Mend(data))
}

// JobScript is [Read] for a command that begins with a job script, whose text is given. As for
// sbatch and qsub it need not be executable. It is run by shell if that is not empty, else by what
// its first line or the ending of its name says, else by sh.
func JobScript(dir string, words []string, text, shell string) *Command {
	c := &Command{Script: words[0], Args: slices.Clone(words[1:]), Reads: true, dir: dir}
	c.look()
	first, _, _ := strings.Cut(text, "\n")
	var interpreter []string
	if line, ok := strings.CutPrefix(first, "#!"); ok {
		line, _, _ = strings.Cut(line, " #")
		interpreter = interpreterOf(line)
	}
	if named := interpreterOf(shell); len(named) > 0 && (len(interpreter) == 0 || interpreter[0] != named[0]) {
		interpreter = named
	}
	if len(interpreter) == 0 {
		interpreter = []string{cmp.Or(byEnding[filepath.Ext(c.Script)], "sh")}
	}
	c.through(interpreter)
	return c
}

// InShell reports whether the program is sh, or a shell with its syntax.
func (c *Command) InShell() bool { return slices.Contains(shells, c.App) }
