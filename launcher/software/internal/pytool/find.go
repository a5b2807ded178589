package pytool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/condaenv"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pixi"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/python"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// A Finder finds the packages of a command that uses one of the [Tools].
type Finder struct {
	*source.Query
	python *python.Finder
	conda  *condaenv.Finder
	run    *toolRun // nil if the command uses no tool
}

// NewFinder returns the finder for a query. It returns an error if the command is certain to use a feature of a tool
// that workers do not support.
func NewFinder(py *python.Finder, conda *condaenv.Finder) (o *Finder, err error) {
	o = &Finder{Query: py.Query, python: py, conda: conda}
	o.run, err = o.readToolRun()
	return o, err
}

// A toolRun describes how the command uses a tool.
type toolRun struct {
	*Tool
	dir      string // the project's directory
	manifest []byte // the content of the tool's manifest
	install  *Call  // the call that installs the packages first; nil if there is none
}

// readToolRun returns the command's use of "poetry run" or the like, or nil if there is none.
func (f *Finder) readToolRun() (run *toolRun, _ error) {
	var installCall *Call
	for _, c := range f.Calls {
		call := ReadCall(c.Dirs[0], c.Command(IsTool))
		if call != nil && call.Installs() && !c.Conditional {
			installCall = call
		}
		if call == nil || call.Subcommand != "run" {
			continue
		}

		next, err := f.toolRunOf(call, run)
		switch {
		case err == nil:
			run = next
		case c.Conditional:
			f.Warn(err.Error())
		default:
			return nil, err
		}
	}

	if run != nil {
		run.install = installCall
	}
	return run, nil
}

// toolRunOf returns the project of a call of "run". The result for the previous call may be nil.
func (f *Finder) toolRunOf(call *Call, previous *toolRun) (*toolRun, error) {
	file := f.NearestTo(call.Dir, call.Tool.Manifest)
	if file == "" {
		return nil, hint.Errorf(fmt.Errorf("%s run: the project has no %s in %s", call.Tool.Name, call.Tool.Manifest, call.Dir),
			"add --dir DIR, with the directory that contains %s", call.Tool.Manifest)
	}
	run, err := f.newToolRun(call.Tool, filepath.Dir(file))
	if err != nil {
		return nil, err
	}

	if part := call.Unsupported(run.manifest); part != "" {
		return nil, hint.Errorf(fmt.Errorf("%s run: workers do not support %s", run.Name, part),
			"run zorilla in the environment, and name the program: %s run zorilla run PROGRAM", run.Name)
	}
	if previous != nil && (previous.Tool != run.Tool || previous.dir != run.dir) {
		return nil, hint.Errorf(fmt.Errorf("the command uses two environments: %s in %s, and %s in %s", previous.Name, previous.dir, run.Name, run.dir),
			"start a separate zorilla run for each")
	}
	return run, nil
}

func (f *Finder) newToolRun(t *Tool, dir string) (*toolRun, error) {
	manifest, err := f.ReadText(filepath.Join(dir, t.Manifest))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return &toolRun{Tool: t, dir: dir, manifest: manifest}, err
}

// exported returns the source for a tool's lock file, with the groups that the command would install.
func (f *Finder) exported(run *toolRun, file string) source.Source {
	var args []string
	if run.install != nil {
		args = run.install.Args
	}

	e := run.export(run.manifest, args)
	e.Program = run.Name
	e.Manifest = filepath.Join(run.dir, run.Manifest)
	installs := run.install != nil && run.install.Subcommand == "install"
	if installs && e.Verify != nil {
		e.Relocks = !slices.Contains(args, "--ignore-pipfile")
	}
	return f.python.Exported(file, e)
}

// Called returns the source for a command that uses a tool, or nil for another command. The tool's
// environment decides. The lock file decides if that environment is missing or empty, or if the command itself
// installs the packages.
func (f *Finder) Called() (source.Source, error) {
	run := f.run
	if run == nil {
		return nil, nil
	}
	if err := f.checkDotEnv(run); err != nil {
		return nil, err
	}

	lockFile := filepath.Join(run.dir, run.LockFile)
	if run.install != nil && localfs.IsFile(lockFile) {
		return f.exported(run, lockFile), nil
	}

	lock, _ := f.ReadText(lockFile) // a missing file lists no packages
	prefix, err := f.environmentOf(run)
	switch {
	case err != nil:
		return nil, err
	case prefix != "" && localfs.IsDir(filepath.Join(prefix, "conda-meta")):
		return f.conda.Environment(prefix), nil
	case prefix != "" && (hasPackages(prefix) || !listsPackages.MatchString(string(lock))):
		return f.python.VirtualEnvironment(prefix), nil
	case localfs.IsFile(lockFile):
		return f.exported(run, lockFile), nil
	}
	return nil, hint.Errorf(fmt.Errorf("%s run: the project in %s has neither an environment nor a lock file", run.Name, run.dir), "run %s", run.Install)
}

// dotEnvLine matches an assignment in a .env file, and captures the name. It consumes a quoted value, so that a line of
// a secret key is not printed as a name.
var dotEnvLine = lazyregexp.New(`(?m)^[ \t]*(?:export +)?(\w+) *= *(?:"[^"]*"|'[^']*')?`)

// checkDotEnv reports the variables that "pipenv run" would read from .env. Workers do not get that file, because it
// usually has secrets.
func (f *Finder) checkDotEnv(run *toolRun) error {
	if run.Name != "pipenv" || f.Getenv("PIPENV_DONT_LOAD_ENV") != "" {
		return nil
	}
	var names []string
	for _, m := range dotEnvLine.FindAllStringSubmatch(f.ReadScript(filepath.Join(run.dir, ".env")), -1) {
		if !slices.Contains(f.Variables, m[1]) {
			names = append(names, m[1])
		}
	}
	const advice = "put pipenv run before zorilla: pipenv run zorilla run PROGRAM; or add --env NAME=VALUE"
	return f.Check(source.UnsentVariables("workers do not get the variables that pipenv run reads from .env", advice, names...))
}

// environmentOf returns the directory of the environment that a tool would use, or "" if there is none.
func (f *Finder) environmentOf(run *toolRun) (string, error) {
	prefix := ""
	err := exec.ErrNotFound
	if !f.Untrusted.IsSet() { // in a sandbox, the tool would not find the user's environments
		prefix, err = run.Environment(context.Background(), run.dir)
	}
	if _, failed := errors.AsType[*tool.Error](err); failed {
		text := fmt.Sprintf("the project's environment was not found, so it is not sent: %v", err)
		f.Warn(hint.Add(text, "if the project has one, try again, or run "+run.Name+" run zorilla run PROGRAM"))
		return "", nil
	}

	candidates := []string{prefix}
	if errors.Is(err, exec.ErrNotFound) { // all tools use these by default
		candidates = []string{f.Getenv("VIRTUAL_ENV"), filepath.Join(run.dir, ".venv")}
	} else if err != nil {
		return "", err
	}
	for _, dir := range candidates {
		if dir != "" && envdir.IsPrefix(envdir.Entries(dir)) {
			return dir, f.CheckEnvironment(dir)
		}
	}
	return "", nil
}

// hasPackages reports whether something was installed in a virtual environment. Commands such as "poetry lock"
// create an environment without packages.
func hasPackages(prefix string) bool {
	env, err := pydist.Open(prefix)
	return err != nil || slices.ContainsFunc(env.Dists, func(d *pydist.Dist) bool {
		return !slices.Contains([]string{"pip", "setuptools", "wheel"}, d.Name)
	})
}

// listsPackages matches a lock file that has at least one package.
var listsPackages = lazyregexp.New(`\[\[package\]\]|"(version|git|path|file)":`)

// LockFile returns the source for a tool's lock file that the user named or the project has. Any program
// other than Python may call the tool in ways that [Finder.readToolRun] does not find, so it is assumed to do so.
func (f *Finder) LockFile(file string) (source.Source, error) {
	t := ForLockFile(filepath.Base(file))
	if t == nil {
		return nil, nil
	}

	run, err := f.newToolRun(t, filepath.Dir(file))
	if err != nil {
		return nil, err
	}
	if f.Choice == "" && !source.Python.HasWord(f.Command[0]) {
		f.run = run
		return f.Called()
	}
	return f.exported(run, file), nil
}

// A standInSource adds the script of [Tool.StandIn] to the packages of another source.
type standInSource struct {
	source.Source
	o      *Finder
	name   string
	script []byte
}

// WithStandIn returns s, extended by the script that replaces the command's tool, if the command has one.
func (f *Finder) WithStandIn(s source.Source) source.Source {
	if _, isPixi := s.(*pixi.Environment); f.run == nil || s == nil || isPixi { // a pixi environment has the real tool
		return s
	}
	return &standInSource{Source: s, o: f, name: f.run.Name, script: f.run.StandIn(f.run.manifest)}
}

// Identify implements [source.Source].
func (s *standInSource) Identify(w io.Writer) error {
	fmt.Fprintln(w, localfs.Sum(s.script))
	return s.Source.Identify(w)
}

// Installed implements [source.Installed].
func (s *standInSource) Installed() (*source.Installation, error) {
	inner, ok := s.Source.(source.Installed)
	if !ok {
		return nil, nil
	}
	in, err := inner.Installed()
	if in == nil || err != nil {
		return nil, err
	}
	dir, err := s.o.StoreScript(s.name, s.script)
	in.Env = append(in.Env, "PATH="+dir+string(os.PathListSeparator)+"{PATH}")
	return in, err
}

// Plan implements [source.Source].
func (s *standInSource) Plan(w *source.Plan) error {
	if err := s.Source.Plan(w); err != nil {
		return err
	}
	const dir = install.Tree + "/stand-in"
	w.AddSteps(install.Step{Argv: []string{"sh", "-ec", `mkdir "$0"; chmod +x "$1"; cp "$1" "$0"`, dir, s.name}})
	w.Recipe.Env = append(w.Recipe.Env, "PATH="+dir+":{PATH}")
	return w.Write(s.name, s.script)
}

// IsUsers implements [source.UserChosen].
func (s *standInSource) IsUsers() bool {
	inner, ok := s.Source.(source.UserChosen)
	return ok && inner.IsUsers()
}
