package command

import (
	"debug/elf"
	"debug/macho"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Starter returns the program in the command that starts many processes itself, such as mpirun or srun, or
// "" if there is none. If several workers ran such a command, each would start all the processes.
func (c *Command) Starter() string {
	for _, program := range c.Calls().Unconditional().Programs() {
		if name := filepath.Base(program); name == "srun" || slices.Contains(mpiStarters, name) {
			return name
		}
	}
	return ""
}

// IsMPIRun reports whether the command itself is mpirun, possibly started through a program such as env or
// uv run.
func (c *Command) IsMPIRun() bool {
	return slices.ContainsFunc(c.Calls()[0].Programs(), func(program string) bool { return slices.Contains(mpiStarters, filepath.Base(program)) })
}

// MPIRun returns the name or path of the mpirun that the command needs, or "" if no use of MPI is
// detected.
func (c *Command) MPIRun() string {
	for _, call := range c.Calls().Unconditional() {
		for _, w := range call.Programs() {
			if slices.Contains(mpiStarters, filepath.Base(w)) {
				return w
			}
			if w == "srun" && slices.ContainsFunc(call.Words, c.usesMPI) {
				return "mpirun"
			}
		}
	}
	return ""
}

// MPIUser returns the program or script in the command that uses MPI, or "" if there is none. The
// processes of such a program find each other only if mpirun starts them.
func (c *Command) MPIUser() string {
	for _, program := range c.Calls().Unconditional().Programs() {
		if importsMPI.MatchString(program) || program == "mpi4py" || program == "mpi4py.futures" {
			return c.App
		}
		if c.usesMPI(program) {
			return program
		}
	}
	return ""
}

// usesMPI reports whether a word names a program or script that uses MPI.
func (c *Command) usesMPI(word string) bool {
	path := c.path(word)
	if found, err := exec.LookPath(word); err == nil && filepath.Base(word) == word {
		path = found
	}
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	return linksMPI(path) || importsMPI.MatchString(ScriptText(path))
}

// importsMPI matches scripts that always use MPI. It does not match an indented import, because a script
// that imports MPI in a branch can run without it.
var importsMPI = lazyregexp.New(`(?m)^((from|import) +mpi4py|(using|import) +MPI|library\("?(Rmpi|pbdMPI))\b`)

// linksMPI reports whether a program is linked to MPI.
func linksMPI(path string) bool {
	var libraries []string
	if f, err := elf.Open(path); err == nil {
		defer f.Close()
		libraries, _ = f.ImportedLibraries()
	} else if f, err := macho.Open(path); err == nil {
		defer f.Close()
		libraries, _ = f.ImportedLibraries()
	}
	return slices.ContainsFunc(libraries, func(name string) bool {
		name, _, _ = strings.Cut(filepath.Base(name), ".")
		return name == "libmpi" || name == "libmpich" || strings.HasPrefix(name, "libmpi_")
	})
}
