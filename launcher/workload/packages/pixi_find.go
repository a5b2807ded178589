package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/condafile"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pixi"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
)

const pixiLockName = "pixi.lock"

// A pixiWorkspace is a pixi workspace, together with the way in which a command uses it.
type pixiWorkspace struct {
	*pixi.Workspace
	o        *Options
	manifest string     // path of the pixi.toml or pyproject.toml
	tool     *pixi.Tool // nil if this machine has no pixi

	calls     []pixi.Call // the command's calls of pixi
	active    string      // the environment that is active on this machine, or ""
	activated string      // the environment in which workers start the command, or "" if only pixi uses environments
	needed    []string    // the environments that workers get
	guessed   bool        // needed has all environments, because the command chooses one only in the worker

	locks    map[string]condafile.Lock // by the name of the environment; nil if there is no lock file yet
	variants map[string]string         // see [condafile.ParsePixiLock]
}

// pixiCommand is the rule for a command that calls pixi.
func (o *Options) pixiCommand() (source, error) {
	var manifests []string
	for _, c := range o.pixiCalls() {
		if c.Workspace != "" && !c.Possible {
			return nil, hint.Errorf(errors.New("pixi's flag --workspace names a workspace that is registered only on this machine"), "replace the flag by --manifest-path DIR/pixi.toml")
		}
		manifests = append(manifests, c.Manifest)
	}
	slices.Sort(manifests)
	manifests = slices.Compact(manifests)
	switch {
	case len(manifests) == 0:
		return nil, o.checkPixiExec()
	case len(manifests) > 1:
		return nil, hint.Errorf(errors.New("the command uses several pixi workspaces"), "start a run for each workspace")
	case manifests[0] == "":
		return nil, hint.Errorf(errors.New("the command calls pixi, but no pixi.toml or pyproject.toml with a workspace was found"),
			"add --packages DIR/pixi.toml, or add --packages none to use a workspace at the site")
	}
	return o.pixiSource(manifests[0])
}

// pixiCalls returns the calls of pixi that use a workspace, in the command and in its scripts. The Manifest of
// each is the path of the manifest, or "" if that was not found.
func (o *Options) pixiCalls() (calls []pixi.Call) {
	for _, call := range o.Calls {
		if call.Plain {
			continue
		}
		for _, c := range pixi.CallsIn(call.Words) {
			c.Manifest = o.pixiManifestOf(c, call.Dirs[0])
			c.Possible = call.Conditional
			if !c.Exec && (c.Manifest != "" || !c.Possible) {
				calls = append(calls, c)
			}
		}
	}
	return calls
}

// checkPixiExec returns an error if the command is "pixi exec", which downloads packages, and some site is
// another machine.
func (o *Options) checkPixiExec() error {
	c, ok := pixi.ParseCall(o.Command)
	if !ok || !c.Exec || !o.hasOtherMachines() {
		return nil
	}
	var words []string
	for _, spec := range c.Specs {
		words = append(words, "--with", shellquote.Readable(spec))
	}
	return hint.Errorf(errors.New("pixi exec would download its packages at each site"), "replace pixi exec and its flags by %s", strings.Join(words, " "))
}

// activePixi is the rule for a pixi environment that is active, as after "pixi shell". If its workspace is not
// in the project, the rule for conda environments applies instead.
func (o *Options) activePixi() (source, error) {
	manifest, prefix := o.Getenv("PIXI_PROJECT_MANIFEST"), o.Getenv("CONDA_PREFIX")
	if o.activePixiEnvironment(manifest) == "" || !o.isInProject(manifest) {
		return nil, nil
	}
	if !slices.ContainsFunc(o.conda.active, func(s *condaEnvSource) bool { return s.prefix == filepath.Clean(prefix) }) {
		return nil, nil // the command would not use the environment
	}
	return o.pixiSource(manifest)
}

// isInProject reports whether a file is below the project's root.
func (o *Options) isInProject(file string) bool {
	_, ok := pydist.Below(o.Root, file)
	return ok
}

// activePixiEnvironment returns the name of the active environment if it belongs to manifest, and "" otherwise.
func (o *Options) activePixiEnvironment(manifest string) string {
	name := o.Getenv("PIXI_ENVIRONMENT_NAME")
	// The user may have activated a conda environment since.
	if !isSameFile(o.Getenv("PIXI_PROJECT_MANIFEST"), manifest) || filepath.Base(o.Getenv("CONDA_PREFIX")) != name {
		return ""
	}
	return name
}

// pixiProject returns the source for the default environment of the project's workspace. It returns nil if
// there is none.
func (o *Options) pixiProject() (source, error) {
	manifest := o.nearestPixiManifest(o.Dir)
	if manifest == "" {
		return nil, nil
	}
	return o.pixiSource(manifest)
}

// namedPixiProject returns the source for a manifest or lock file that the user chose.
func (o *Options) namedPixiProject(file string) (source, error) {
	if filepath.Base(file) == pixiLockName {
		file = pixiManifestIn(filepath.Dir(file))
	}
	if file == "" {
		return nil, hint.Errorf(fmt.Errorf("--packages %s: the lock file has no pixi.toml or pyproject.toml beside it", o.Choice), "copy the workspace's manifest there")
	}
	return o.pixiSource(file)
}

// pixiManifestOf returns the path of the manifest that a call in dir uses, or "" if there is none.
func (o *Options) pixiManifestOf(c pixi.Call, dir string) string {
	if c.Manifest == "" || c.Manifest == pixi.Unknown {
		return o.nearestPixiManifest(dir)
	}
	file := absolute(dir, c.Manifest)
	if isFile(file) {
		return filepath.Clean(file)
	}
	return pixiManifestIn(file)
}

// nearestPixiManifest is like [Options.nearestTo] for the manifest of a pixi workspace.
func (o *Options) nearestPixiManifest(start string) string {
	for dir := range o.upFrom(start) {
		if manifest := pixiManifestIn(dir); manifest != "" {
			return manifest
		}
	}
	return ""
}

// pixiManifestIn returns the path of the workspace's manifest in dir, or "" if there is none.
func pixiManifestIn(dir string) string {
	for _, name := range []string{"pixi.toml", "pyproject.toml"} {
		if file := filepath.Join(dir, name); isPixiManifest(file) {
			return file
		}
	}
	return ""
}

// isPixiManifest reports whether a file is meant to define a pixi workspace. The file may have errors.
func isPixiManifest(file string) bool {
	data, err := readSmall(file)
	if err != nil || filepath.Base(file) == "pyproject.toml" && !strings.Contains(string(data), "tool.pixi") {
		return false
	}
	_, err = pixi.ParseWorkspace(filepath.Base(file), data)
	return !errors.Is(err, pixi.ErrNoWorkspace)
}

// readPixiWorkspace reads a manifest.
func (o *Options) readPixiWorkspace(manifest string) (*pixiWorkspace, error) {
	data, err := readSmall(manifest)
	if err != nil {
		return nil, err
	}
	parsed, err := pixi.ParseWorkspace(filepath.Base(manifest), data)
	if err != nil {
		return nil, unreadable(manifest, err)
	}
	return &pixiWorkspace{Workspace: parsed, o: o, manifest: manifest}, nil
}

// pixiSource returns the source for the environments of a workspace that the command needs.
func (o *Options) pixiSource(manifest string) (source, error) {
	ws, err := o.readPixiWorkspace(manifest)
	if err != nil {
		return nil, err
	}
	ws.tool = pixi.FindTool(context.Background(), o.Getenv)
	for _, step := range []func() error{ws.chooseEnvironments, ws.checkSettings, ws.updateLock, ws.install, ws.checkProgram} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	// The workspace replaces the layer for its active environment.
	o.conda.active = slices.DeleteFunc(o.conda.active, func(s *condaEnvSource) bool {
		return ws.active != "" && s.prefix == filepath.Clean(o.Getenv("CONDA_PREFIX"))
	})
	return ws.environment(ws.needed[0]), nil
}

// path returns the local path of a file in the workspace.
func (ws *pixiWorkspace) path(names ...string) string {
	return filepath.Join(filepath.Dir(ws.manifest), filepath.Join(names...))
}

// inWorker returns the slash-separated path of a file of the workspace, relative to a worker's directory.
func (ws *pixiWorkspace) inWorker(names ...string) string {
	manifest, _ := pydist.Below(ws.o.Root, ws.manifest) // checkSettings reports a workspace outside the project
	return path.Join(path.Dir(manifest), path.Join(names...))
}

// chooseEnvironments determines the environments that workers get.
func (ws *pixiWorkspace) chooseEnvironments() (err error) {
	ws.calls = ws.o.pixiCalls()
	ws.active = ws.o.activePixiEnvironment(ws.manifest)
	var uses []pixi.Call
	for _, c := range ws.calls {
		if ws.active != pixi.Default {
			c.Environment = cmp.Or(c.Environment, ws.active)
		}
		uses = append(uses, c)
		ws.guessed = ws.guessed || c.Environment == pixi.Unknown || c.Environment == "" && c.Program == pixi.Unknown
	}
	if ws.active != "" || len(ws.calls) == 0 {
		ws.activated = cmp.Or(ws.active, pixi.Default)
		uses = append(uses, pixi.Call{Environment: ws.activated})
	}
	ws.needed, err = ws.Needs(uses)
	return err
}

// needsProgram reports whether workers need pixi itself.
func (ws *pixiWorkspace) needsProgram() bool {
	return len(ws.calls) > 0 || ws.active != "" || ws.Activates
}

// checkSettings returns an error if pixi could not use the workspace in a worker's directory.
func (ws *pixiWorkspace) checkSettings() error {
	if !ws.needsProgram() {
		return nil
	}
	if !ws.o.isInProject(ws.manifest) {
		return hint.Errorf(fmt.Errorf("the pixi workspace %s is outside the project", filepath.Dir(ws.manifest)),
			"add --dir DIR, with a directory that contains both the project and the workspace")
	}
	if text, _ := readSmall(ws.manifest); conda.Redact(string(text)) != string(text) {
		ws.o.Warn(hint.Add(fmt.Sprintf("%s contains a token or password, and is sent to the sites", filepath.Base(ws.manifest)),
			"remove the secret from the URL, and store it with pixi auth login"))
	}
	return nil
}

// flags returns the flags of the calls that restrict what pixi may change.
func (ws *pixiWorkspace) flags() pixi.Call {
	all := func(has func(pixi.Call) bool) bool {
		return len(ws.calls) > 0 && !slices.ContainsFunc(ws.calls, func(c pixi.Call) bool { return !has(c) })
	}
	return pixi.Call{
		Manifest:    ws.manifest,
		Environment: ws.needed[0],
		Frozen:      ws.o.Getenv("PIXI_FROZEN") == "true" || all(func(c pixi.Call) bool { return c.Frozen }),
		Locked:      ws.o.Getenv("PIXI_LOCKED") == "true" || slices.ContainsFunc(ws.calls, func(c pixi.Call) bool { return c.Locked }),
		NoInstall:   ws.o.Getenv("PIXI_NO_INSTALL") == "true" || all(func(c pixi.Call) bool { return c.NoInstall }),
	}
}

// updateLock updates the lock file as "pixi run" would, and reads it. A command that does not call pixi uses an
// existing lock file as it is.
func (ws *pixiWorkspace) updateLock() error {
	flags := ws.flags()
	exists := isFile(ws.path(pixiLockName))
	switch {
	case ws.isUntrusted() && !exists:
		return errNeedsTrust("creating " + pixiLockName)
	case ws.isUntrusted():
		if !flags.Frozen {
			ws.o.Warn(hint.Add("in a sandbox, "+pixiLockName+" is used as it is, even if it is out of date", "set PIXI_FROZEN=true to hide this warning"))
		}
		return ws.readLock()
	case ws.tool == nil && !exists:
		return hint.Errorf(fmt.Errorf("%s has no lock file, and this machine has no pixi to create one", filepath.Base(ws.manifest)), "install pixi: %s", pixi.InstallCommand)
	case ws.tool == nil || flags.Frozen && exists:
		return ws.readLock()
	}
	if err := ws.readLock(); err != nil || ws.lockIsCurrent() {
		return err
	}
	problem := pixiLockName + " is missing"
	if exists {
		problem = pixiLockName + " does not match " + filepath.Base(ws.manifest)
	}
	switch {
	case flags.Locked:
		return hint.Errorf(errors.New(problem), "run pixi lock")
	case exists && len(ws.calls) == 0:
		ws.o.Warn(hint.Add(problem+", and is used as it is", "run pixi lock"))
		return nil
	case ws.o.Updating == nil:
		ws.o.Warn(hint.Add(problem+", so a run will update it first", "run pixi lock"))
		return nil
	}
	ws.o.Updating("updating " + pixiLockName + ", as pixi run would")
	flags.NoInstall = true
	flags.Frozen = false
	if err := ws.tool.Update(context.Background(), flags); err != nil {
		return fmt.Errorf("update %s: %w", pixiLockName, err)
	}
	return ws.readLock()
}

// isUntrusted reports whether pixi must not run for the workspace, because it may run the workspace's build
// backends and activation scripts.
func (ws *pixiWorkspace) isUntrusted() bool { return ws.o.Untrusted.IsSet() && ws.active == "" }

// lockIsCurrent reports whether the lock file exists and matches the manifest.
func (ws *pixiWorkspace) lockIsCurrent() bool {
	for _, name := range ws.Environments() {
		for platform, list := range ws.locks[name] {
			if len(list) > 0 { // pixi checks the whole file
				return ws.tool.CheckLock(context.Background(), ws.manifest, name, platform) == nil
			}
		}
	}
	return false
}

// readLock reads the lock file, if there is one.
func (ws *pixiWorkspace) readLock() error {
	data, err := readIfExists(ws.path(pixiLockName))
	if err != nil || data == nil {
		return err
	}
	if ws.locks, ws.variants, err = condafile.ParsePixiLock(data); err != nil {
		return hint.Errorf(fmt.Errorf("%s: %w", pixiLockName, err), "remove the file, and run pixi lock")
	}
	return nil
}

// install lets pixi install or update the environments that workers on this machine use in place.
func (ws *pixiWorkspace) install() error {
	flags := ws.flags()
	if ws.o.Updating == nil || flags.NoInstall {
		return nil
	}
	flags.Locked = false
	flags.Frozen = true
	for _, name := range ws.needed {
		if name == ws.active || !ws.usedInPlace(name) {
			continue
		}
		if !ws.isInstalled(name) {
			ws.o.Updating(fmt.Sprintf("installing the pixi environment %s, as pixi run would", name))
		}
		flags.Environment = name
		if err := ws.tool.Update(context.Background(), flags); err != nil {
			return fmt.Errorf("install the pixi environment %s: %w", name, err)
		}
	}
	return nil
}

// usedInPlace reports whether workers on this machine use the workspace's own installation of an environment.
// Only a command that calls pixi may create that installation.
func (ws *pixiWorkspace) usedInPlace(name string) bool {
	here, err := parsePlatform(LocalPlatform())
	_, supported := ws.locks[name][here.conda()]
	switch {
	case name == ws.active:
		return true
	case err != nil || !ws.o.hasLocalSite() || ws.o.Untrusted.IsSet():
		return false
	case ws.tool == nil || ws.locks != nil && !supported:
		return false
	}
	return ws.isInstalled(name) || len(ws.calls) > 0 && !ws.flags().NoInstall
}

// isInstalled reports whether the workspace on this machine has an installation of the named environment.
func (ws *pixiWorkspace) isInstalled(name string) bool {
	return isDir(ws.path(".pixi", "envs", name, "conda-meta"))
}

// checkProgram returns an error if the command is "pixi run NAME", and NAME is neither a task nor a program. It
// can check that only if the environment is installed on this machine.
func (ws *pixiWorkspace) checkProgram() error {
	c, ok := pixi.ParseCall(ws.o.Command)
	tasks := ws.Tasks()
	if !ok || c.Executable || len(tasks) == 0 || slices.Contains(tasks, c.Program) {
		return nil
	}
	bin := ws.path(".pixi", "envs", ws.needed[0], "bin")
	mayBeAdded := ws.Activates || len(ws.o.With) > 0 || slices.ContainsFunc(ws.o.Sites, func(s Site) bool { return len(s.With) > 0 })
	mayBeInstalled := !ws.isInstalled(ws.needed[0]) || isFile(filepath.Join(bin, c.Program)) || slices.Contains(ws.locks[ws.needed[0]].Names(), c.Program)
	if mayBeAdded || mayBeInstalled || c.Program == "" || c.Program == pixi.Unknown || !ws.o.isMissing(c.Program) {
		return nil
	}
	return hint.Errorf(fmt.Errorf("%s is neither a task of %s nor a program on this machine", c.Program, filepath.Base(ws.manifest)),
		"use one of the tasks %s; for a program that only the sites have, use pixi run -x %s", strings.Join(tasks, ", "), c.Program)
}
