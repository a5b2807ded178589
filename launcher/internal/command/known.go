package command

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// The programs that run a script named by one of their arguments.
var (
	interpreters = strings.Fields("sh bash dash ash ksh zsh fish csh tcsh Rscript R julia deno bun gnuplot runghc groovy guile racket")
	// versionedInterpreters may have a version after their name.
	versionedInterpreters = strings.Fields("python pypy lua php perl ruby node octave tclsh")
)

// IsInterpreter reports whether a path or name is that of an interpreter.
func IsInterpreter(path string) bool {
	name := programName(path)
	return slices.Contains(interpreters, name) || slices.Contains(versionedInterpreters, strings.TrimRight(name, "0123456789."))
}

// tools are the build and workflow tools that exist for every system. They may run the programs among their arguments.
var tools = []string{
	"java", "make", "gmake", "cmake", "ninja", "just", "cargo", "go", "gradle", "mvn", "ant", "scons", "bazel",
	"rye", "npm", "npx", "yarn", "pnpm", "bundle",
	"pytest", "tox", "nox", "ipython", "jupyter", "papermill", "torchrun", "accelerate", "deepspeed", "snakemake", "nextflow", "dvc", "quarto",
	"matlab", "stata", "sas", "maple", "mathematica", "wolframscript",
}

// isTool reports whether the named program is a common tool that starts other programs.
func isTool(name string) bool {
	isBuiltin := name == "exec" || name == "command"
	startsOthers := isWrapper(name) && !isBuiltin
	return slices.Contains(tools, name) || IsEnvironmentTool(name) || startsOthers
}

// fileless are the utilities that read no file unless an argument names it. Any other program may read its start
// directory.
var fileless = strings.Fields(`: date df echo exit false free hostname id lscpu nproc nvidia-smi printenv printf ps pwd seq sleep
	true uname uptime whoami yes`)

// isFileless reports whether a program, given by its name or path, is one of the [fileless] utilities.
func isFileless(program string) bool { return slices.Contains(fileless, programName(program)) }

// The programs that run a command given by their arguments.
var (
	// plainWrappers need no packages themselves.
	plainWrappers = strings.Fields("exec command env time nice ionice chrt nohup setsid timeout stdbuf taskset numactl flock xargs srun")
	// otherWrappers may come from packages.
	otherWrappers = strings.Fields("parallel perf strace valgrind xvfb-run")
	// mpiStarters start the processes of an MPI program.
	mpiStarters = strings.Fields("mpirun mpiexec mpiexec.hydra mpirun.openmpi mpiexec.openmpi mpirun.mpich mpiexec.mpich orterun prterun")
	// environmentTools choose the environment in which the command runs.
	environmentTools = strings.Fields("uv uvx poetry pipenv pdm hatch pixi conda mamba micromamba")
)

// isWrapper reports whether the named program runs a command in its own environment.
func isWrapper(name string) bool {
	return slices.Contains(plainWrappers, name) || slices.Contains(otherWrappers, name) || slices.Contains(mpiStarters, name)
}

// IsEnvironmentTool reports whether a program, given by its name or path, chooses the environment of the programs that
// it runs.
func IsEnvironmentTool(program string) bool {
	return slices.Contains(environmentTools, programName(program))
}

// programName returns the name of a program that is given by its name or path.
func programName(program string) string { return strings.TrimSuffix(filepath.Base(program), ".exe") }

// SiteName returns the name by which workers find a local program on their PATH. Windows finds a program without its
// extension too.
func SiteName(program string) string {
	if runtime.GOOS == "windows" {
		return programName(program)
	}
	return filepath.Base(program)
}

// IsCommon reports whether the named program is an interpreter or a tool that exists for every system.
func IsCommon(name string) bool { return IsInterpreter(name) || isTool(name) }

// utilities are the shell's commands and the standard programs that need no packages, and start no other program.
var utilities = strings.Fields(`: [ break cd continue echo exit false getopts kill ml module popd printf pushd pwd read return set shift
	shopt test true ulimit umask unset wait
	basename cat chmod cksum cmp cp cut date dd df diff dirname du expr free grep head hostname id ln ls lscpu md5sum mkdir mkfifo mktemp
	mv nproc nvidia-smi paste printenv ps readlink realpath rm rmdir sed seq sha1sum sha256sum sleep sort stat sync tail tee touch tr
	truncate uname uniq uptime wc whoami yes`)

// Packaged reports whether a project's packages may provide the named program. Python and JavaScript
// packages can provide programs, but not the interpreter of another language.
func Packaged(name string) bool {
	return !IsInterpreter(name) || packaged.MatchString(name)
}

var packaged = lazyregexp.New(`^(python|pypy|node)[0-9.]*$`)

// isSystem reports whether path is in a directory of system programs, such as /usr/bin. Each site has its
// own build of such a program.
func isSystem(path string) bool {
	return slices.Contains([]string{"/bin", "/sbin", "/usr/bin", "/usr/sbin"}, filepath.ToSlash(filepath.Dir(path)))
}

// isInstalled reports whether path is a program in a Python virtual environment or a conda environment. Such
// a program contains paths of this machine, so the sites get their own copy by installing the packages.
func isInstalled(path string) bool { return InVirtualEnvironment(path) || isCondaProgram(path) }

// InVirtualEnvironment reports whether path is in the directory with the programs of a Python virtual environment.
func InVirtualEnvironment(path string) bool {
	if dir := filepath.Base(filepath.Dir(path)); dir != "bin" && dir != "Scripts" {
		return false
	}
	_, err := os.Stat(filepath.Join(path, "..", "..", "pyvenv.cfg"))
	return err == nil
}

// interpreterByExtension maps a file extension to the interpreter for a script that does not name one.
var interpreterByExtension = map[string]string{
	".py": "python3", ".R": "Rscript", ".r": "Rscript", ".jl": "julia", ".js": "node", ".mjs": "node", ".pl": "perl", ".rb": "ruby",
	".lua": "lua", ".php": "php", ".tcl": "tclsh", ".sh": "bash", ".bash": "bash", ".zsh": "zsh",
}
