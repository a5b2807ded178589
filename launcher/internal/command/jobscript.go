package command

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
)

// ScriptText returns the text of the file at path, fixed as by [FixEncoding]. It returns "" if the file cannot be
// a script.
func ScriptText(path string) string { return string(FixEncoding(readScript(path))) }

// JobScript is like [Read], for a command that begins with a job script whose text is given. As with
// sbatch and qsub, the script need not be executable. The interpreter is shell if that is not empty.
// Otherwise it comes from the script's first line or file extension, and the default is sh.
func JobScript(dir string, words []string, text, shell string) *Command {
	c := &Command{Script: words[0], Args: slices.Clone(words[1:]), dir: dir}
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
		interpreter = []string{cmp.Or(interpreterByExtension[filepath.Ext(c.Script)], "sh")}
	}
	c.useInterpreter(interpreter)
	return c
}

// InShell reports whether the program is sh, or a shell with its syntax.
func (c *Command) InShell() bool { return slices.Contains(shells, c.App) }
