package packages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pytool"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// A toolRun describes how the command uses Poetry or a similar tool; see [pytool].
type toolRun struct {
	*pytool.Tool
	dir      string       // the project's directory
	manifest []byte       // the content of the tool's manifest
	install  *pytool.Call // the call that installs the packages first; nil if there is none
}

// readToolRun returns the command's use of "poetry run" or the like, or nil if there is none. It returns an
// error if the command is certain to use a feature of the tool that workers do not support.
func (o *Options) readToolRun() (run *toolRun, _ error) {
	var installCall *pytool.Call
	for _, c := range o.Calls {
		call := pytool.ReadCall(c.Dirs[0], c.Command(pytool.IsTool))
		if call != nil && call.Installs() && !c.Conditional {
			installCall = call
		}
		if call == nil || call.Subcommand != "run" {
			continue
		}

		next, err := o.toolRunOf(call, run)
		switch {
		case err == nil:
			run = next
		case c.Conditional:
			o.Warn(err.Error())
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
func (o *Options) toolRunOf(call *pytool.Call, previous *toolRun) (*toolRun, error) {
	file := o.nearestTo(call.Dir, call.Tool.Manifest)
	if file == "" {
		return nil, hint.Errorf(fmt.Errorf("%s run: the project has no %s in %s", call.Tool.Name, call.Tool.Manifest, call.Dir),
			"add --dir DIR, with the directory that contains %s", call.Tool.Manifest)
	}
	run, err := newToolRun(call.Tool, filepath.Dir(file))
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

func newToolRun(tool *pytool.Tool, dir string) (*toolRun, error) {
	manifest, err := readIfExists(filepath.Join(dir, tool.Manifest))
	return &toolRun{Tool: tool, dir: dir, manifest: manifest}, err
}

// toolProject returns the source for a command that uses a tool, or nil for another command. The tool's
// environment decides. The lock file decides if that environment is missing or empty, or if the command itself
// installs the packages.
func (o *Options) toolProject() (source, error) {
	run := o.tool
	if run == nil {
		return nil, nil
	}
	if run.Name == "pipenv" && isFile(filepath.Join(run.dir, ".env")) {
		o.Warn(hint.Add("workers do not get the variables that pipenv run reads from .env", "run pipenv run zorilla run --env NAME PROGRAM"))
	}
	lockFile := filepath.Join(run.dir, run.LockFile)
	if run.install != nil && isFile(lockFile) {
		return o.lockOfTool(run, lockFile)
	}
	prefix, err := o.environmentOf(run)
	switch {
	case err != nil:
		return nil, err
	case prefix != "" && isDir(filepath.Join(prefix, "conda-meta")):
		return o.condaEnvironment(prefix), nil
	case prefix != "" && (hasPackages(prefix) || !listsPackages(run, lockFile)):
		return o.virtualEnvironment(prefix), nil
	case isFile(lockFile):
		return o.lockOfTool(run, lockFile)
	}
	return nil, hint.Errorf(fmt.Errorf("%s run: the project in %s has neither an environment nor a lock file", run.Name, run.dir), "run %s", run.Install)
}

// environmentOf returns the directory of the environment that a tool would use, or "" if there is none.
func (o *Options) environmentOf(run *toolRun) (string, error) {
	prefix, err := "", exec.ErrNotFound
	if !o.Untrusted.IsSet() { // the tool would run the project's plugins and interpreter
		prefix, err = run.Environment(context.Background(), run.dir)
	}
	if _, failed := errors.AsType[*exec.ExitError](err); failed {
		text := fmt.Sprintf("the project's environment was not found, so it is not sent: %v", err)
		o.Warn(hint.Add(text, "if the project has one, try again, or run "+run.Name+" run zorilla run PROGRAM"))
		return "", nil
	}

	candidates := []string{prefix}
	if errors.Is(err, exec.ErrNotFound) { // all tools use these by default
		candidates = []string{o.Getenv("VIRTUAL_ENV"), filepath.Join(run.dir, ".venv")}
	} else if err != nil {
		return "", err
	}
	for _, dir := range candidates {
		if dir != "" && envdir.IsPrefix(envdir.Entries(dir)) {
			return dir, nil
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

// listsPackages reports whether a tool's lock file exists, and has at least one package.
func listsPackages(run *toolRun, file string) bool {
	if !isFile(file) {
		return false
	}
	lock, err := run.readLock(file)
	return err != nil || len(lock.Packages) > 0
}

// namedToolLock returns the source for a tool's lock file that the user named or the project has. Any program
// other than Python may call the tool in ways that [Options.readToolRun] does not find, so it is assumed to do so.
func (o *Options) namedToolLock(file string) (source, error) {
	run, err := newToolRun(pytool.ForLockFile(filepath.Base(file)), filepath.Dir(file))
	if err != nil {
		return nil, err
	}
	if o.Choice == "" && !inPython.hasWord(o.Command[0]) {
		o.tool = run
		return o.toolProject()
	}
	return o.lockOfTool(run, file)
}

// A standInSource adds the script of [pytool.Tool.StandIn] to the packages of another source.
type standInSource struct {
	source
	o      *Options
	name   string
	script []byte
}

// withStandIn returns s, extended by the script that replaces the command's tool, if the command has one.
func (o *Options) withStandIn(s source) source {
	if _, isPixi := s.(*pixiEnvironment); o.tool == nil || s == nil || isPixi { // a pixi environment has the real tool
		return s
	}
	return &standInSource{source: s, o: o, name: o.tool.Name, script: o.tool.StandIn(o.tool.manifest)}
}

// identify implements [source].
func (s *standInSource) identify(w io.Writer) error {
	fmt.Fprintln(w, sumOf(s.script))
	return s.source.identify(w)
}

// installed implements [installedSource].
func (s *standInSource) installed() (*installation, error) {
	inner, ok := s.source.(installedSource)
	if !ok {
		return nil, nil
	}
	in, err := inner.installed()
	if in == nil || err != nil {
		return nil, err
	}
	dir, err := s.o.storeScript(s.name, s.script)
	in.Env = append(in.Env, "PATH="+dir+string(os.PathListSeparator)+"{PATH}")
	return in, err
}

// storeScript writes a script with the given file name to its own directory in the cache, and returns that
// directory.
func (o *Options) storeScript(name string, script []byte) (string, error) {
	return o.storeScripts(name, map[string]string{name: string(script)})
}

// storeScripts is like storeScript for several files, whose keys are slash-separated paths. The name of the
// directory starts with name.
func (o *Options) storeScripts(name string, files map[string]string) (string, error) {
	cache, err := OpenCache(o.Cache)
	if err != nil {
		return "", err
	}
	dir := cache.join(toolsName, fmt.Sprintf("%s-%.16s", name, sumOf(fmt.Append(nil, files))))
	if isDir(dir) {
		return dir, nil
	}
	temp, err := os.MkdirTemp(cache.join(toolsName), "new-")
	if err != nil {
		return "", err
	}
	defer removeDir(temp)
	for name, text := range files {
		file := filepath.Join(temp, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return "", err
		}
		if err := os.WriteFile(file, []byte(text), 0o700); err != nil {
			return "", err
		}
	}
	if err := os.Rename(temp, dir); err != nil && !isDir(dir) { // another run may have stored it first
		return "", err
	}
	return dir, nil
}

// prepare implements [source].
func (s *standInSource) prepare(w *preparation) error {
	if err := s.source.prepare(w); err != nil {
		return err
	}
	const dir = install.Tree + "/stand-in"
	w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"sh", "-ec", `mkdir "$0"; chmod +x "$1"; cp "$1" "$0"`, dir, s.name}})
	w.recipe.Env = append(w.recipe.Env, "PATH="+dir+":{PATH}")
	return w.write(s.name, s.script)
}
