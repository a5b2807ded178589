package packages

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/workload/packages/renv"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// R and Julia get layers of their own, in addition to the project's other environment. A job script may
// call both Python and R, and a conda environment may provide Julia but none of its packages.

// An interpreterSource is a source that installs an interpreter together with its packages.
type interpreterSource interface {
	extensibleSource
	// claims reports whether the source installs the named conda package if --with adds it. The layer of --with
	// would otherwise contain a second interpreter, which cannot load the source's packages.
	claims(name string) bool
}

// findInterpreters returns the sources for R and Julia. It must be called after o.project is set.
func (o *Options) findInterpreters() (sources []interpreterSource, err error) {
	for _, find := range []func() (interpreterSource, error){o.findRenv, o.findJulia} {
		s, err := find()
		if err != nil {
			return nil, err
		}
		if s != nil {
			sources = append(sources, s)
		}
	}
	return sources, nil
}

// interpreterLayers returns the layers for R and Julia.
func (o *Options) interpreterLayers() (List, error) {
	var sources []source
	for _, s := range o.interpreters {
		sources = append(sources, s)
	}
	return o.layersOf(sources...)
}

// hasCondaProject reports whether the project's own environment may contain R or Julia.
func (o *Options) hasCondaProject() bool {
	return o.project != nil && o.project.programs() == AnyProgram
}

// chosen returns the file of --packages if isOwn reports true for its name, and "" otherwise.
func (o *Options) chosen(isOwn func(name string) bool) string {
	if !isOwn(filepath.Base(o.Choice)) {
		return ""
	}
	return absolute(o.Dir, o.Choice)
}

// An invocation is a simple command that runs R or Julia, without wrappers such as srun.
type invocation struct {
	dir     string // the directory in which the command runs on this machine
	program string
	args    []string
}

// invocationsOf returns the simple commands that run the interpreter of a language.
func (o *Options) invocationsOf(l language) (list []invocation) {
	for _, call := range o.Calls {
		i := slices.IndexFunc(call.Words, l.hasProgram)
		if i < 0 || !call.Starts(i) || call.Plain {
			continue
		}

		dir := call.Dirs[0]
		if !isInside(o.Root, dir) { // workers do not get that directory
			dir = o.Dir
		}
		list = append(list, invocation{dir: dir, program: call.Words[i], args: call.Words[i+1:]})
	}
	return list
}

// code returns the text of the arguments, and of the files with the given extension that they name.
func (call invocation) code(extension string) string {
	var text strings.Builder
	for _, word := range call.args {
		text.WriteString(word + "\n")
		if strings.EqualFold(filepath.Ext(word), extension) {
			data, _ := readSmall(absolute(call.dir, word)) // the argument may name an output file
			text.Write(append(data, '\n'))
		}
	}
	return text.String()
}

// lookPath returns the path of a program on this machine, or "". The project's conda environment comes before
// the PATH. If the program is in that environment, prefix is the environment's directory. The path is empty if
// this process must not run the program.
func (o *Options) lookPath(program string) (path, prefix string) {
	path, prefix = o.locate(program)
	if !o.mayRun(path) {
		return "", prefix
	}
	return path, prefix
}

// locate implements [Options.lookPath] for a trusted project.
func (o *Options) locate(program string) (path, prefix string) {
	path, _ = exec.LookPath(filepath.Base(program)) // the path is empty if the program is missing
	named := filepath.Base(program) != program && isFile(absolute(o.Dir, program))
	if named {
		path = absolute(o.Dir, program)
	}
	s, ok := o.project.(installedSource)
	if !ok || !o.hasCondaProject() {
		return path, ""
	}
	in, err := s.installed()
	if err != nil || in == nil { // the project's own layer reports the error
		return path, ""
	}
	for _, prefix := range in.Dirs {
		if own := filepath.Join(prefix, "bin", filepath.Base(program)); isFile(own) && (!named || own == path) {
			return own, prefix
		}
	}
	return path, ""
}

// whichInR defines Sys.which on hosts without /usr/bin/which. Conda's R has that path built in, and cannot
// load its package utils without the program.
const whichInR = `
if (!file.exists("/usr/bin/which")) Sys.which <- function(names) vapply(names, function(name) {
    dirs <- strsplit(Sys.getenv("PATH"), ":", fixed = TRUE)[[1]]
    files <- if (grepl("/", name, fixed = TRUE)) name else file.path(dirs, name)
    c(files[file.access(files, 1) == 0 & !dir.exists(files)], "")[1]
}, "")
`

// adaptInterpreters extends the recipe so that Python, R and Julia in the conda environment at prefix work on
// any host, and prefer their own packages to the site's. It does nothing if the list has none of them.
func (w *preparation) adaptInterpreters(list []condaPackage, prefix string) {
	appendTo := func(path, text string) {
		w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"sh", "-c", `printf '%s\n' "$2" >>"$1"`, "sh", path, text}})
	}
	for _, p := range list {
		switch p.Name {
		case "python":
			w.recipe.Steps = append(w.recipe.Steps, pythonHookStep(prefix))
		case renv.Base:
			library := prefix + "/lib/R/library"
			appendTo(library+"/base/R/Rprofile", whichInR)
			// R prefers these libraries to its own. At a site, they hold packages for another build of R.
			w.recipe.Env = append(w.recipe.Env, "R_LIBS_USER="+library, "R_LIBS_SITE="+library, "R_HOME=")
		case "julia":
			// Conda's activation script makes the environment Julia's first depot, but that depot must be writable.
			appendTo(prefix+"/etc/conda/activate.d/zz-zorilla.sh", `export JULIA_DEPOT_PATH="`+writableDepot+`:$CONDA_PREFIX/share/julia"`)
		}
	}
}
