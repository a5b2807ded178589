package command

import (
	"debug/elf"
	"debug/macho"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// mpiStarters start the processes of an MPI program.
var mpiStarters = []string{"mpirun", "mpiexec", "mpiexec.hydra", "mpirun.openmpi", "mpiexec.openmpi", "mpirun.mpich", "mpiexec.mpich", "orterun", "prterun"}

// Starter returns the program in the command that starts many processes itself, such as mpirun or
// srun, so that several workers with it would each start all of them; empty: there is none.
func (c *Command) Starter() string {
	for _, program := range c.programs() {
		if name := filepath.Base(program); name == "srun" || slices.Contains(mpiStarters, name) {
			return name
		}
	}
	return ""
}

// MPIUser returns the program or script in the command that uses MPI, whose processes find each
// other only when mpirun has started them; empty: there is none.
func (c *Command) MPIUser() string {
	for _, program := range c.programs() {
		path := program
		if found, err := exec.LookPath(program); err == nil {
			path = found
		}
		if importsMPI.MatchString(program) || program == "mpi4py" || program == "mpi4py.futures" {
			return c.App
		}
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && (linksMPI(path) || importsMPI.MatchString(scriptText(path))) {
			return program
		}
	}
	return ""
}

// importsMPI matches scripts that always use MPI. One that imports it in a branch can do without.
var importsMPI = regexp.MustCompile(`(?m)^((from|import) +mpi4py|(using|import) +MPI|library\("?(Rmpi|pbdMPI))\b`)

// scriptText returns the text of a file that may be a script.
func scriptText(path string) string {
	const most = 1 << 20
	if info, err := os.Stat(path); err != nil || info.Size() > most {
		return ""
	}
	text, _ := os.ReadFile(path)
	return string(text)
}

// programs returns the words that may be programs or scripts which the command starts, also in its
// line or its script for a shell.
func (c *Command) programs() []string {
	list := programsIn(append([]string{c.App}, c.Args...))
	text := ""
	if c.line > 0 {
		text = c.Args[c.line]
	} else if c.Script != "" {
		text = scriptText(c.Script)
	}
	f, err := parse("bash", text)
	if err != nil {
		return list
	}
	syntax.Walk(f, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.IfClause, *syntax.CaseClause: // it may be for one rank only
			return false
		case *syntax.CallExpr:
			words := make([]string, len(n.Args))
			for i, w := range n.Args {
				words[i], _ = textOf(w.Parts)
			}
			list = append(list, programsIn(words)...)
		}
		return true
	})
	return list
}

// programsIn returns the first word of a simple command, and what that is told to run.
func programsIn(words []string) (list []string) {
	for _, w := range words {
		if len(list) > 0 && notProgram.MatchString(w) {
			continue
		}
		list = append(list, w)
		if name := filepath.Base(w); !isInterpreter(name) && !readsDirectory(name) && name != "exec" {
			break
		}
	}
	return list
}

// notProgram matches what stands between a program such as env, timeout or uv and what it runs.
var notProgram = regexp.MustCompile(`^(-|\w+=|[0-9.]+[smhd]?$|run$)`)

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
