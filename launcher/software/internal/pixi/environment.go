package pixi

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/condaenv"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// An Environment is one environment of a pixi workspace. Hosts install its locked packages once. If workers
// get pixi, the installation is linked into each worker's .pixi/envs, where pixi expects it.
type Environment struct {
	*condaenv.LockSource
	ws          *usedWorkspace
	environment string
}

// environment returns the source for the named environment.
func (ws *usedWorkspace) environment(name string) *Environment {
	label := filepath.Base(ws.manifest)
	if ws.locks != nil {
		label = lockName
	}
	if name != Default {
		label += " (environment " + name + ")"
	}
	locked := ws.o.conda.Locked(label, ws.path(), ws.locks[name], "run pixi workspace platform add PLATFORM")
	return &Environment{locked, ws, name}
}

// Sources returns the sources for all environments of the workspace that workers get, followed by pixi itself if they need it.
func (e *Environment) Sources() (list []source.Source) {
	ws := e.ws
	for _, name := range ws.needed {
		list = append(list, ws.environment(name))
	}
	if ws.needsProgram() {
		list = append(list, program{ws})
	}
	return list
}

// Extended implements [source.Extensible].
func (e *Environment) Extended(specs []string) source.Source {
	larger := *e
	larger.LockSource = e.LockSource.Extended(specs).(*condaenv.LockSource)
	return &larger
}

// prefixInWorker returns the path in a worker's directory at which pixi expects the named environment.
func (ws *usedWorkspace) prefixInWorker(name string) string {
	return ws.inWorker(".pixi", "envs", name)
}

// Installed implements [source.Installed].
func (e *Environment) Installed() (*source.Installation, error) {
	if !e.ws.usedInPlace(e.environment) {
		return nil, nil
	}

	prefix := e.ws.path(".pixi", "envs", e.environment)
	if e.environment == e.ws.active {
		prefix = e.ws.o.Getenv("CONDA_PREFIX")
	}
	here := &source.Installation{Dirs: []string{prefix}, Links: []wire.Link{{Path: e.ws.prefixInWorker(e.environment), Target: prefix}}}
	if !e.ws.needsProgram() {
		var err error
		if here, err = e.ws.o.conda.Environment(prefix).Installed(); err != nil {
			return nil, err
		}
	}

	env, err := pydist.Open(prefix)
	if err != nil {
		return here, nil //nolint:nilerr // the environment has no Python, or a plan has not installed it
	}
	redirect, err := e.ws.o.python.RedirectEditables(env)
	here.Env = append(here.Env, redirect...)
	return here, err
}

// Variables returns the names of the variables that the activation of the environment sets.
func (e *Environment) Variables() []string {
	names, scripts := e.ws.Activation(e.environment)
	for _, script := range scripts {
		for _, m := range condaenv.ExportLine.FindAllStringSubmatch(e.ws.o.ReadScript(e.ws.path(script)), -1) {
			names = append(names, m[1])
		}
	}
	names = append(names, "PIXI_PROJECT_ROOT", "PIXI_PROJECT_NAME", "PIXI_PROJECT_MANIFEST", "PIXI_PROJECT_VERSION", "PIXI_ENVIRONMENT_NAME")
	return append(names, e.ws.o.conda.Environment(e.ws.path(".pixi", "envs", e.environment)).Variables()...)
}

// Identify implements [source.Source].
func (e *Environment) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%v %q\n", e.ws.needsProgram(), e.ws.prefixInWorker(e.environment))
	return e.LockSource.Identify(w)
}

// Plan implements [source.Source].
func (e *Environment) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	if e.ws.locks[e.environment] == nil { // a run has created the lock file by now, unless the command forbids that
		w.Later(source.Size{}, func() error { return hint.Errorf(errors.New("the environment is not locked"), "run pixi lock") })
		return nil
	}
	if !e.Has(w.Host) && e.ws.guessed {
		w.Warn(fmt.Sprintf("the pixi environment %s is left out, because it has no packages for %s", e.environment, conda.Subdir(w.Host)))
		w.AddSteps(install.Step{Argv: []string{"sh", "-c", `mkdir -p "$0" && cp fail.sh "$0"`, install.Tree + "/etc/conda/activate.d"}})
		w.Link(e.ws.prefixInWorker(e.environment), install.Tree)
		return w.Write("fail.sh", []byte(failActivation))
	}

	if variant := e.ws.variants[e.environment]; variant != "" {
		w.Warn(fmt.Sprintf("the pixi environment %s has several variants of a platform, and other machines get the first one, %s", e.environment, variant))
	}
	if !e.ws.needsProgram() {
		return e.LockSource.Plan(w.Plan)
	}
	w.Link(e.ws.prefixInWorker(e.environment), conda.Prefix) // pixi activates the environment
	return e.AddPackages(w)
}
