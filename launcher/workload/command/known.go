package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// interpreters matches the names of programs that run a script named by one of their arguments.
var interpreters = lazyregexp.New(`^(python|pypy|lua|php|perl|ruby|node|octave|tclsh)[0-9.]*$|^(sh|bash|dash|ash|ksh|zsh|fish|csh|tcsh|Rscript|R|julia|deno|bun|gnuplot|runghc|groovy|guile|racket)$`)

// isInterpreter reports whether a path or name is that of an interpreter.
func isInterpreter(path string) bool {
	return interpreters.MatchString(strings.TrimSuffix(filepath.Base(path), ".exe"))
}

// RunsROrJulia reports whether a simple command may run R or Julia, directly or through a wrapper.
func RunsROrJulia(words []string) bool {
	return slices.ContainsFunc(words, func(word string) bool {
		return slices.Contains([]string{"R", "Rscript", "julia"}, filepath.Base(word))
	})
}

// readers are the programs that read files in their start directory even if no argument names those files.
var readers = []string{
	"java", "make", "gmake", "cmake", "ninja", "just", "cargo", "go", "gradle", "mvn", "ant", "scons", "bazel",
	"uv", "uvx", "poetry", "pipenv", "pdm", "hatch", "rye", "pixi", "conda", "mamba", "micromamba", "npm", "npx", "yarn", "pnpm", "bundle",
	"pytest", "tox", "nox", "ipython", "jupyter", "papermill", "torchrun", "accelerate", "deepspeed", "snakemake", "nextflow", "dvc", "quarto",
	"matlab", "stata", "sas", "maple", "mathematica", "wolframscript",
	"env", "time", "nice", "nohup", "timeout", "stdbuf", "xargs", "mpirun", "mpiexec", // wrappers: the programs that they start may read files
}

func readsDirectory(name string) bool { return slices.Contains(readers, name) }

// Packaged reports whether a project's packages may provide the named program. Python and JavaScript
// packages can provide programs, but not the interpreter of another language.
func Packaged(name string) bool {
	return !isInterpreter(name) || packaged.MatchString(name)
}

var packaged = lazyregexp.New(`^(python|pypy|node)[0-9.]*$`)

// isSystem reports whether path is in a directory of system programs, such as /usr/bin. Each site has its
// own build of such a program.
func isSystem(path string) bool {
	return slices.Contains([]string{"/bin", "/sbin", "/usr/bin", "/usr/sbin"}, filepath.Dir(path))
}

// isInstalled reports whether path is a program in a Python virtual environment or a conda environment. Such
// a program contains paths of this machine, so the sites get their own copy by installing the packages.
func isInstalled(path string) bool { return InVirtualEnvironment(path) || isCondaProgram(path) }

// InVirtualEnvironment reports whether path is in the bin directory of a Python virtual environment.
func InVirtualEnvironment(path string) bool {
	if filepath.Base(filepath.Dir(path)) != "bin" {
		return false
	}
	_, err := os.Stat(filepath.Join(path, "..", "..", "pyvenv.cfg"))
	return err == nil
}

// RunsUV reports whether a simple command contains "uv run".
func RunsUV(words []string) bool {
	i := slices.IndexFunc(words, func(word string) bool { return filepath.Base(word) == "uv" })
	return i >= 0 && slices.Contains(words[i:], "run")
}

// interpreterByExtension maps a file extension to the interpreter for a script that does not name one.
var interpreterByExtension = map[string]string{
	".py": "python3", ".R": "Rscript", ".r": "Rscript", ".jl": "julia", ".js": "node", ".mjs": "node", ".pl": "perl", ".rb": "ruby",
	".lua": "lua", ".php": "php", ".tcl": "tclsh", ".sh": "bash", ".bash": "bash", ".zsh": "zsh",
}
