package packages

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pixi"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A pixiEnvironment is one environment of a pixi workspace. Hosts install its locked packages once. If workers
// get pixi, the installation is linked into each worker's .pixi/envs, where pixi expects it.
type pixiEnvironment struct {
	condaLockSource
	ws          *pixiWorkspace
	environment string
}

// environment returns the source for the named environment.
func (ws *pixiWorkspace) environment(name string) *pixiEnvironment {
	label := filepath.Base(ws.manifest)
	if ws.locks != nil {
		label = pixiLockName
	}
	if name != pixi.Default {
		label += " (environment " + name + ")"
	}
	locked := condaLockSource{
		o:           ws.o,
		name:        label,
		dir:         ws.path(),
		lock:        ws.locks[name],
		addPlatform: "run pixi workspace platform add PLATFORM",
	}
	return &pixiEnvironment{locked, ws, name}
}

// sources returns the sources for the environments that workers get, followed by pixi itself if they need it.
func (ws *pixiWorkspace) sources() (list []source) {
	for _, name := range ws.needed {
		list = append(list, ws.environment(name))
	}
	if ws.needsProgram() {
		list = append(list, pixiProgram{ws})
	}
	return list
}

// extended implements [extensibleSource].
func (s *pixiEnvironment) extended(specs []string) source {
	larger := *s
	larger.added = specs
	return &larger
}

// prefixInWorker returns the path in a worker's directory at which pixi expects the named environment.
func (ws *pixiWorkspace) prefixInWorker(name string) string {
	return ws.inWorker(".pixi", "envs", name)
}

// installed implements [installedSource].
func (s *pixiEnvironment) installed() (*installation, error) {
	if !s.ws.usedInPlace(s.environment) {
		return nil, nil
	}
	prefix := s.ws.path(".pixi", "envs", s.environment)
	if s.environment == s.ws.active {
		prefix = s.o.Getenv("CONDA_PREFIX")
	}
	here := &installation{Dirs: []string{prefix}, Links: []wire.Link{{Path: s.ws.prefixInWorker(s.environment), Target: prefix}}}
	if !s.ws.needsProgram() {
		var err error
		if here, err = s.o.condaEnvironment(prefix).installed(); err != nil {
			return nil, err
		}
	}
	env, err := pydist.Open(prefix)
	if err != nil {
		return here, nil //nolint:nilerr // the environment has no Python, or a plan has not installed it
	}
	redirect, err := s.o.redirectEditables(env)
	here.Env = append(here.Env, redirect...)
	return here, err
}

// variables returns the names of the variables that the activation of the environment sets.
func (s *pixiEnvironment) variables() []string {
	names, scripts := s.ws.Activation(s.environment)
	for _, script := range scripts {
		for _, m := range exportLine.FindAllStringSubmatch(readScript(s.ws.path(script)), -1) {
			names = append(names, m[1])
		}
	}
	names = append(names, "PIXI_PROJECT_ROOT", "PIXI_PROJECT_NAME", "PIXI_PROJECT_MANIFEST", "PIXI_PROJECT_VERSION", "PIXI_ENVIRONMENT_NAME")
	return append(names, s.o.condaEnvironment(s.ws.path(".pixi", "envs", s.environment)).sentVariables()...)
}

// identify implements [source].
func (s *pixiEnvironment) identify(w io.Writer) error {
	fmt.Fprintf(w, "%v %q\n", s.ws.needsProgram(), s.ws.prefixInWorker(s.environment))
	return s.condaLockSource.identify(w)
}

// prepare implements [source].
func (s *pixiEnvironment) prepare(w *preparation) error {
	if s.lock == nil && w.planOnly {
		return nil // the run creates the lock file
	}
	if s.lock == nil {
		return hint.Errorf(errors.New("the environment is not locked"), "run pixi lock")
	}
	if !s.has(w.platform) && s.ws.guessed {
		w.warn(fmt.Sprintf("the pixi environment %s is left out, because it has no packages for %s", s.environment, w.platform.conda()))
		w.recipe.Steps = []install.Step{{Argv: []string{"sh", "-c", `mkdir -p "$0" && cp fail.sh "$0"`, install.Tree + "/etc/conda/activate.d"}}}
		w.link(s.ws.prefixInWorker(s.environment), install.Tree)
		return w.write("fail.sh", []byte(failActivation))
	}
	if variant := s.ws.variants[s.environment]; variant != "" {
		w.warn(fmt.Sprintf("the pixi environment %s has several variants of a platform, and other machines get the first one, %s", s.environment, variant))
	}
	if !s.ws.needsProgram() {
		return s.condaLockSource.prepare(w)
	}
	w.link(s.ws.prefixInWorker(s.environment), condaPrefix) // pixi activates the environment
	return s.addPackages(w)
}
