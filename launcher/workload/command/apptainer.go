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
func (f *callFinder) addStored(state Call, a *syntax.Assign) {
	if a.Value == nil || len(a.Value.Parts) == 0 {
		return
	}
	parts := a.Value.Parts
	if quoted, ok := parts[0].(*syntax.DblQuoted); ok {
		parts = quoted.Parts
	}
	var text strings.Builder
	for i := range parts {
		known, ok := textOf(parts[i : i+1])
		if !ok {
			known = "-" // an expansion, which may stand for options
		}
		text.WriteString(known)
	}
	call := Call{Words: strings.Fields(text.String()), Dirs: state.Dirs, Conditional: true}
	if program, _ := call.Apptainer(); program != "" {
		f.calls = append(f.calls, call)
	}
}
