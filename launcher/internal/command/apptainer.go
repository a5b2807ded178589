package command

import (
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// IsApptainer reports whether name is one of the two names of Apptainer's program.
func IsApptainer(name string) bool { return name == "apptainer" || name == "singularity" }

// Apptainer reports whether the call starts a container with Apptainer or Singularity. If so, it returns the
// program as the call names it, and the words after the subcommand. Otherwise program is "".
func (c *Call) Apptainer() (program string, args []string) {
	i := slices.IndexFunc(c.Words, func(word string) bool { return IsApptainer(filepath.Base(word)) })
	if i < 0 || !c.Starts(i) {
		return "", nil
	}
	for k := i + 1; k < len(c.Words); k++ {
		switch word := c.Words[k]; {
		case word == "exec" || word == "run" || word == "instance":
			return c.Words[i], c.Words[k+1:]
		case word != "" && word[0] != '-': // not a global option, such as --silent
			return "", nil
		}
	}
	return "", nil
}

// addStored adds the call of Apptainer that an assignment stores in a variable, as in RUN="singularity exec a.sif".
// Scripts often choose among several such values.
func (a *analysis) addStored(s *scope, assignment *syntax.Assign) {
	if assignment.Value == nil {
		return
	}

	text := strings.ReplaceAll(s.expand(assignment.Value.Parts), unknown, "-") // an expansion may stand for options
	call := Call{Words: strings.Fields(text), Dirs: s.dirs, Script: s.script, Conditional: true}
	if program, _ := call.Apptainer(); program != "" {
		a.calls = append(a.calls, call)
	}
}
