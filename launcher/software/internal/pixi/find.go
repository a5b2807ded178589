package pixi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/condaenv"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/condafile"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/python"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

const lockName = "pixi.lock"

// A Finder finds the pixi workspace of one command. Its exported methods are rules, which return nil if they do not
// apply.
type Finder struct {
	*source.Query
	python *python.Finder
	conda  *condaenv.Finder
}

// NewFinder returns the finder for the query of the other finders.
func NewFinder(py *python.Finder, conda *condaenv.Finder) *Finder {
	return &Finder{py.Query, py, conda}
}

// A usedWorkspace is a pixi workspace, together with the way in which a command uses it.
type usedWorkspace struct {
	*Workspace
	o        *Finder
	manifest string // path of the pixi.toml or pyproject.toml
	tool     *Tool  // nil if this machine has no pixi

	calls     []Call   // the command's calls of pixi
	active    string   // the environment that is active on this machine, or ""
	activated string   // the environment in which workers start the command, or "" if only pixi uses environments
	needed    []string // the environments that workers get
	guessed   bool     // needed has all environments, because the command chooses one only in the worker

	locks    map[string]condafile.Lock // by the name of the environment; nil if there is no lock file yet
	variants map[string]string         // see [condafile.ParsePixiLock]
}

// Called is the rule for a command that calls pixi.
func (f *Finder) Called() (source.Source, error) {
	var manifests []string
	for _, c := range f.pixiCalls() {
		if c.Workspace != "" && !c.Possible {
			return nil, hint.Errorf(errors.New("pixi's flag --workspace names a workspace that is registered only on this machine"), "replace the flag by --manifest-path DIR/pixi.toml")
		}
		manifests = append(manifests, c.Manifest)
	}

	slices.Sort(manifests)
	manifests = slices.Compact(manifests)
	switch {
	case len(manifests) == 0:
		return nil, f.checkPixiExec()
	case len(manifests) > 1:
		return nil, hint.Errorf(errors.New("the command uses several pixi workspaces"), "start a run for each workspace")
	case manifests[0] == "":
		return nil, hint.Errorf(errors.New("the command calls pixi, but no pixi.toml or pyproject.toml with a workspace was found"),
			"add --packages DIR/pixi.toml, or add --packages none to use a workspace at the site")
	}
	return f.pixiSource(manifests[0])
}

// pixiCalls returns the calls of pixi that use a workspace, in the command and in its scripts. The Manifest of
// each is the path of the manifest, or "" if that was not found.
func (f *Finder) pixiCalls() (calls []Call) {
	for _, call := range f.Calls {
		if call.Plain {
			continue
		}
		for _, c := range CallsIn(call.Words) {
			c.Manifest = f.pixiManifestOf(c, call.Dirs[0])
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
func (f *Finder) checkPixiExec() error {
	c, ok := ParseCall(f.Command)
	if !ok || !c.Exec || !f.HasOtherMachines() {
		return nil
	}
	var words []string
	for _, spec := range c.Specs {
		words = append(words, "--with", usershell.Quote(spec))
	}
	return hint.Errorf(errors.New("pixi exec would download its packages at each site"), "replace pixi exec and its flags by %s", strings.Join(words, " "))
}

// Active is the rule for a pixi environment that is active, as after "pixi shell". If its workspace is not
// in the project, the rule for conda environments applies instead.
func (f *Finder) Active() (source.Source, error) {
	manifest := f.Getenv("PIXI_PROJECT_MANIFEST")
	prefix := f.Getenv("CONDA_PREFIX")
	if f.activePixiEnvironment(manifest) == "" || !f.isInProject(manifest) {
		return nil, nil
	}
	if !f.conda.Uses(prefix) {
		return nil, nil // the command would not use the environment
	}
	return f.pixiSource(manifest)
}

// isInProject reports whether a file is below the project's root.
func (f *Finder) isInProject(file string) bool {
	_, ok := pydist.Below(f.Root, file)
	return ok
}

// activePixiEnvironment returns the name of the active environment if it belongs to manifest, and "" otherwise.
func (f *Finder) activePixiEnvironment(manifest string) string {
	name := f.Getenv("PIXI_ENVIRONMENT_NAME")
	// The user may have activated a conda environment since.
	if !localfs.IsSameFile(f.Getenv("PIXI_PROJECT_MANIFEST"), manifest) || filepath.Base(f.Getenv("CONDA_PREFIX")) != name {
		return ""
	}
	return name
}

// Workspace returns the source for the default environment of the project's workspace. It returns nil if
// there is none.
func (f *Finder) Workspace() (source.Source, error) {
	manifest := f.nearestPixiManifest(f.Dir)
	if manifest == "" {
		return nil, nil
	}
	return f.pixiSource(manifest)
}

// File is the rule for a manifest or lock file that the user chose.
func (f *Finder) File(file string) (source.Source, error) {
	base := filepath.Base(file)
	hasPixiName := base == lockName || base == "pixi.toml"
	if !hasPixiName && (base != "pyproject.toml" || !f.isManifest(file)) {
		return nil, nil
	}

	if filepath.Base(file) == lockName {
		file = f.manifestIn(filepath.Dir(file))
	}
	if file == "" {
		return nil, hint.Errorf(fmt.Errorf("--packages %s: the lock file has no pixi.toml or pyproject.toml beside it", f.Choice), "copy the workspace's manifest there")
	}
	return f.pixiSource(file)
}

// pixiManifestOf returns the path of the manifest that a call in dir uses, or "" if there is none.
func (f *Finder) pixiManifestOf(c Call, dir string) string {
	if c.Manifest == "" || c.Manifest == Unknown {
		return f.nearestPixiManifest(dir)
	}
	file := localfs.Absolute(dir, c.Manifest)
	if localfs.IsFile(file) {
		return filepath.Clean(file)
	}
	return f.manifestIn(file)
}

// nearestPixiManifest is like [source.Query.NearestTo] for the manifest of a pixi workspace.
func (f *Finder) nearestPixiManifest(start string) string {
	for dir := range f.UpFrom(start) {
		if manifest := f.manifestIn(dir); manifest != "" {
			return manifest
		}
	}
	return ""
}

// manifestIn returns the path of the workspace's manifest in dir, or "" if there is none.
func (f *Finder) manifestIn(dir string) string {
	for _, name := range []string{"pixi.toml", "pyproject.toml"} {
		if file := filepath.Join(dir, name); f.isManifest(file) {
			return file
		}
	}
	return ""
}

// isManifest reports whether a file is meant to define a pixi workspace. The file may have errors.
func (f *Finder) isManifest(file string) bool {
	data, err := f.ReadText(file)
	if err != nil || (filepath.Base(file) == "pyproject.toml" && !strings.Contains(string(data), "tool.pixi")) {
		return false
	}
	_, err = ParseWorkspace(filepath.Base(file), data)
	return !errors.Is(err, ErrNoWorkspace)
}

// readPixiWorkspace reads a manifest.
func (f *Finder) readPixiWorkspace(manifest string) (*usedWorkspace, error) {
	data, err := f.ReadText(manifest)
	if err != nil {
		return nil, err
	}
	parsed, err := ParseWorkspace(filepath.Base(manifest), data)
	if err != nil {
		return nil, condaenv.Unreadable(manifest, err)
	}
	return &usedWorkspace{Workspace: parsed, o: f, manifest: manifest}, nil
}

// pixiSource returns the source for the environments of a workspace that the command needs.
func (f *Finder) pixiSource(manifest string) (source.Source, error) {
	ws, err := f.readPixiWorkspace(manifest)
	if err != nil {
		return nil, err
	}
	ws.tool = FindTool(context.Background(), f.Tools, f.Getenv)
	for _, step := range []func() error{ws.chooseEnvironments, ws.checkSettings, ws.updateLock, ws.install, ws.checkProgram} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	// The workspace replaces the layer for its active environment.
	if ws.active != "" {
		f.conda.Omit(f.Getenv("CONDA_PREFIX"))
	}
	return ws.environment(ws.needed[0]), nil
}

// path returns the local path of a file in the workspace.
func (ws *usedWorkspace) path(names ...string) string {
	return filepath.Join(filepath.Dir(ws.manifest), filepath.Join(names...))
}

// inWorker returns the slash-separated path of a file of the workspace, relative to a worker's directory.
func (ws *usedWorkspace) inWorker(names ...string) string {
	manifest, _ := pydist.Below(ws.o.Root, ws.manifest) // checkSettings reports a workspace outside the project
	return path.Join(path.Dir(manifest), path.Join(names...))
}

// chooseEnvironments determines the environments that workers get.
func (ws *usedWorkspace) chooseEnvironments() (err error) {
	ws.calls = ws.o.pixiCalls()
	ws.active = ws.o.activePixiEnvironment(ws.manifest)
	var uses []Call
	for _, c := range ws.calls {
		if ws.active != Default {
			c.Environment = cmp.Or(c.Environment, ws.active)
		}
		uses = append(uses, c)
		unknown := c.Environment == Unknown || (c.Environment == "" && c.Program == Unknown)
		ws.guessed = ws.guessed || unknown
	}
	if ws.active != "" || len(ws.calls) == 0 {
		ws.activated = cmp.Or(ws.active, Default)
		uses = append(uses, Call{Environment: ws.activated})
	}
	ws.needed, err = ws.Needs(uses)
	return err
}

// needsProgram reports whether workers need pixi itself.
func (ws *usedWorkspace) needsProgram() bool {
	return len(ws.calls) > 0 || ws.active != "" || ws.Activates
}

// checkSettings returns an error if pixi could not use the workspace in a worker's directory.
func (ws *usedWorkspace) checkSettings() error {
	if !ws.needsProgram() {
		return nil
	}
	if !ws.o.isInProject(ws.manifest) {
		return hint.Errorf(fmt.Errorf("the pixi workspace %s is outside the project", filepath.Dir(ws.manifest)),
			"add --dir DIR, with a directory that contains both the project and the workspace")
	}
	if text, _ := ws.o.ReadText(ws.manifest); tool.Redact(string(text)) != string(text) {
		ws.o.Warn(hint.Add(fmt.Sprintf("%s contains a token or password, and is sent to the sites", filepath.Base(ws.manifest)),
			"remove the secret from the URL, and store it with pixi auth login"))
	}
	return nil
}

// flags returns the flags of the calls that restrict what pixi may change.
func (ws *usedWorkspace) flags() Call {
	all := func(has func(Call) bool) bool {
		return len(ws.calls) > 0 && !slices.ContainsFunc(ws.calls, func(c Call) bool { return !has(c) })
	}
	return Call{
		Manifest:    ws.manifest,
		Environment: ws.needed[0],
		Frozen:      ws.o.Getenv("PIXI_FROZEN") == "true" || all(func(c Call) bool { return c.Frozen }),
		Locked:      ws.o.Getenv("PIXI_LOCKED") == "true" || slices.ContainsFunc(ws.calls, func(c Call) bool { return c.Locked }),
		NoInstall:   ws.o.Getenv("PIXI_NO_INSTALL") == "true" || all(func(c Call) bool { return c.NoInstall }),
	}
}

// updateLock updates the lock file as "pixi run" would, and reads it. A command that does not call pixi uses an
// existing lock file as it is.
func (ws *usedWorkspace) updateLock() error {
	flags := ws.flags()
	exists := localfs.IsFile(ws.path(lockName))
	switch {
	case ws.isUntrusted() && !exists:
		return ws.o.CheckBuild("creating " + lockName)
	case ws.isUntrusted():
		if !flags.Frozen {
			ws.o.Warn(hint.Add("in a sandbox, "+lockName+" is used as it is, even if it is out of date", "set PIXI_FROZEN=true to hide this warning"))
		}
		return ws.readLock()
	case ws.tool == nil && !exists:
		return hint.Errorf(fmt.Errorf("%s has no lock file, and this machine has no pixi to create one", filepath.Base(ws.manifest)), "install pixi: %s", installer.Command(runtime.GOOS))
	case ws.tool == nil || (flags.Frozen && exists):
		return ws.readLock()
	}

	if err := ws.readLock(); err != nil || ws.lockIsCurrent() {
		return err
	}

	problem := lockName + " is missing"
	if exists {
		problem = lockName + " does not match " + filepath.Base(ws.manifest)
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

	ws.o.Updating("updating " + lockName + ", as pixi run would")
	flags.NoInstall = true
	flags.Frozen = false
	if err := ws.tool.Update(context.Background(), flags); err != nil {
		return fmt.Errorf("update %s: %w", lockName, err)
	}
	return ws.readLock()
}

// isUntrusted reports whether pixi must not run for the workspace, because it may run the workspace's build
// backends and activation scripts.
func (ws *usedWorkspace) isUntrusted() bool { return ws.o.Untrusted.IsSet() && ws.active == "" }

// lockIsCurrent reports whether the lock file exists and matches the manifest.
func (ws *usedWorkspace) lockIsCurrent() bool {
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
func (ws *usedWorkspace) readLock() error {
	data, err := ws.o.ReadText(ws.path(lockName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if ws.locks, ws.variants, err = condafile.ParsePixiLock(data); err != nil {
		return hint.Errorf(fmt.Errorf("%s: %w", lockName, err), "remove the file, and run pixi lock")
	}
	return nil
}

// install lets pixi install or update the environments that workers on this machine use in place.
func (ws *usedWorkspace) install() error {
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
func (ws *usedWorkspace) usedInPlace(name string) bool {
	_, supported := ws.locks[name][conda.Subdir(platform.Local())]
	switch {
	case name == ws.active:
		return true
	case !ws.o.HasLocalSite() || ws.o.Untrusted.IsSet():
		return false
	case ws.tool == nil || (ws.locks != nil && !supported):
		return false
	}
	return ws.isInstalled(name) || (len(ws.calls) > 0 && !ws.flags().NoInstall)
}

// isInstalled reports whether the workspace on this machine has an installation of the named environment.
func (ws *usedWorkspace) isInstalled(name string) bool {
	return localfs.IsDir(ws.path(".pixi", "envs", name, "conda-meta"))
}

// checkProgram returns an error if the command is "pixi run NAME", and NAME is neither a task nor a program. It
// can check that only if the environment is installed on this machine.
func (ws *usedWorkspace) checkProgram() error {
	c, ok := ParseCall(ws.o.Command)
	tasks := ws.Tasks()
	runsByName := ok && !c.Executable
	if !runsByName || len(tasks) == 0 || slices.Contains(tasks, c.Program) {
		return nil
	}

	bin := ws.path(".pixi", "envs", ws.needed[0], "bin")
	mayBeAdded := ws.Activates || len(ws.o.With) > 0 || slices.ContainsFunc(ws.o.Sites, func(s source.Site) bool { return len(s.With) > 0 })
	mayBeInstalled := !ws.isInstalled(ws.needed[0]) || localfs.IsFile(filepath.Join(bin, c.Program)) || slices.Contains(ws.locks[ws.needed[0]].Names(), c.Program)
	named := c.Program != "" && c.Program != Unknown
	mayExist := mayBeAdded || mayBeInstalled
	if mayExist || !named || !ws.o.IsMissing(c.Program) {
		return nil
	}
	return hint.Errorf(fmt.Errorf("%s is neither a task of %s nor a program on this machine", c.Program, filepath.Base(ws.manifest)),
		"use one of the tasks %s; for a program that only the sites have, use pixi run -x %s", strings.Join(tasks, ", "), c.Program)
}
