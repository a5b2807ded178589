package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// interpreters run a script that one of their arguments names.
var interpreters = lazyregexp.New(`^(python|pypy|lua|php|perl|ruby|node|octave|tclsh)[0-9.]*$|^(sh|bash|dash|ash|ksh|zsh|fish|csh|tcsh|Rscript|R|julia|deno|bun|gnuplot|runghc|groovy|guile|racket)$`)

// isInterpreter reports whether a path or name is that of an interpreter.
func isInterpreter(path string) bool {
	return interpreters.MatchString(strings.TrimSuffix(filepath.Base(path), ".exe"))
}

// readers are programs that read files of the directory which they are started in, though
// nobody names these.
var readers = []string{
	"java", "make", "gmake", "cmake", "ninja", "just", "cargo", "go", "gradle", "mvn", "ant", "scons", "bazel",
	"uv", "uvx", "poetry", "pipenv", "pdm", "hatch", "rye", "pixi", "conda", "mamba", "micromamba", "npm", "npx", "yarn", "pnpm", "bundle",
	"pytest", "tox", "nox", "ipython", "jupyter", "papermill", "torchrun", "accelerate", "deepspeed", "snakemake", "nextflow", "dvc", "quarto",
	"matlab", "stata", "sas", "maple", "mathematica", "wolframscript",
	"env", "time", "nice", "nohup", "timeout", "stdbuf", "xargs", "mpirun", "mpiexec", // whatever these start
}

func readsDirectory(name string) bool { return slices.Contains(readers, name) }

// Packaged reports whether a program may come with the packages of a project: those for Python
// and JavaScript bring programs, but no interpreter of another language.
func Packaged(name string) bool {
	return !isInterpreter(name) || packaged.MatchString(name)
}

var packaged = lazyregexp.New(`^(python|pypy|node)[0-9.]*$`)

// isSystem reports whether a path is that of a program that comes with the system, which
// each site has as its own system needs it.
func isSystem(path string) bool {
	return slices.Contains([]string{"/bin", "/sbin", "/usr/bin", "/usr/sbin"}, filepath.Dir(path))
}

// isInstalled reports whether a path is that of a program in a virtual environment. It holds paths
// of this machine; the sites get their own with the packages.
func isInstalled(path string) bool {
	_, err := os.Stat(filepath.Join(path, "..", "..", "pyvenv.cfg"))
	return err == nil && filepath.Base(filepath.Dir(path)) == "bin"
}

// byEnding has the interpreter of a script that does not name it.
var byEnding = map[string]string{
	".py": "python3", ".R": "Rscript", ".r": "Rscript", ".jl": "julia", ".js": "node", ".mjs": "node", ".pl": "perl", ".rb": "ruby",
	".lua": "lua", ".php": "php", ".tcl": "tclsh", ".sh": "bash", ".bash": "bash", ".zsh": "zsh",
}
