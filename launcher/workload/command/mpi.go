package command

import (
	"debug/elf"
	"debug/macho"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// mpiStarters start the processes of an MPI program.
var mpiStarters = []string{"mpirun", "mpiexec", "mpiexec.hydra", "mpirun.openmpi", "mpiexec.openmpi", "mpirun.mpich", "mpiexec.mpich", "orterun", "prterun"}

// Starter returns the program in the command that starts many processes itself, such as mpirun or
// srun, so that several workers with it would each start all of them; empty: there is none.
func (c *Command) Starter() string {
	for _, program := range c.Programs() {
		if name := filepath.Base(program); name == "srun" || slices.Contains(mpiStarters, name) {
			return name
		}
	}
	return ""
}

// IsMPIRun reports whether the command itself is mpirun, also behind a program such as env or uv run.
func (c *Command) IsMPIRun() bool {
	return slices.ContainsFunc(programsIn(c.Calls()[0]), func(program string) bool { return slices.Contains(mpiStarters, filepath.Base(program)) })
}

// MPIRun returns the mpirun that the command needs; empty when it is not seen to use MPI.
func (c *Command) MPIRun() string {
	for _, words := range c.Calls() {
		for _, w := range programsIn(words) {
			if slices.Contains(mpiStarters, filepath.Base(w)) {
				return w
			}
			if w == "srun" && slices.ContainsFunc(words, c.usesMPI) {
				return "mpirun"
			}
		}
	}
	return ""
}

// MPIUser returns the program or script in the command that uses MPI, whose processes find each
// other only when mpirun has started them; empty: there is none.
func (c *Command) MPIUser() string {
	for _, program := range c.Programs() {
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
	return err == nil && info.Mode().IsRegular() && (linksMPI(path) || importsMPI.MatchString(scriptText(path)))
}

// importsMPI matches scripts that always use MPI. One that imports it in a branch can do without.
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
