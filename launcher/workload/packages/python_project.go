package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

var (
	declaresProject   = lazyregexp.New(`(?m)^\[(project|dependency-groups|tool\.uv\.workspace)[\].]`)
	declaresWorkspace = lazyregexp.New(`(?m)^\[tool\.uv\.workspace\]`)
	unmanaged         = lazyregexp.New(`(?ms)^\[tool\.uv\].*^managed *= *false`)
)

// uvProjectDir returns the directory of the project that "uv run" would use, or "" if it would use none.
func (o *Options) uvProjectDir() string {
	if o.uv.NoProject {
		return ""
	}
	file := nearestAbove(absolute(o.Dir, o.uv.Dir), "pyproject.toml")
	if text := readScript(file); !declaresProject.MatchString(text) || unmanaged.MatchString(text) {
		return ""
	}
	return filepath.Dir(file)
}

// nearestAbove returns the path of the named file in dir or in its nearest parent, or "" if there is none.
func nearestAbove(dir, name string) string {
	for ; !isFile(filepath.Join(dir, name)); dir = filepath.Dir(dir) {
		if dir == filepath.Dir(dir) {
			return ""
		}
	}
	return filepath.Join(dir, name)
}

// lockFileOf returns the path of the uv.lock of a project or of its workspace, or "" if there is none.
func lockFileOf(project string) string {
	lock := nearestAbove(project, "uv.lock")
	dir := filepath.Dir(lock)
	if dir == project || declaresWorkspace.MatchString(readScript(filepath.Join(dir, "pyproject.toml"))) {
		return lock
	}
	return ""
}

// uvEnvironment returns the directory of the virtual environment that "uv run" would use for a project. The
// directory need not exist. The result is "" for a temporary environment.
func (o *Options) uvEnvironment(project string) string {
	if active := o.Getenv("VIRTUAL_ENV"); active != "" && o.uv.has("--active") {
		return active
	}
	if o.uv.has("--isolated") {
		return ""
	}
	if lock := lockFileOf(project); lock != "" {
		project = filepath.Dir(lock)
	}
	return absolute(project, cmp.Or(o.Getenv("UV_PROJECT_ENVIRONMENT"), ".venv"))
}

// uvProject returns the source for "uv run" in the project directory dir. If [Options.Updating] is set, it first
// brings the project up to date as "uv run" would.
func (o *Options) uvProject(dir string) (source, error) {
	env := o.uvEnvironment(dir)
	if o.uv.has("--no-sync") && isVirtualEnvironment(env) {
		return o.virtualEnvironment(env), nil
	}
	synced := false
	switch {
	case o.uv.has("--no-sync"):
	case o.Untrusted.IsSet(): // uv would run the project's interpreter and build backend
		if lockFileOf(dir) != "" && !o.uv.has("--frozen") {
			o.Warn(hint.Add("in a sandbox, uv.lock is used as it is, even if it is out of date", "add --frozen after uv run to hide this warning"))
		}
	default:
		var err error
		if synced, err = o.updateUVProject(dir, env); err != nil {
			return nil, err
		}
	}
	s := &pythonSource{o: o, kind: uvLock, path: lockFileOf(dir), env: o.uvEnvironment(dir), synced: synced}
	if s.path == "" {
		s.kind = requirements
		s.path = filepath.Join(dir, "pyproject.toml")
	}
	return s, nil
}

// uvUpdateTimeout is the timeout for updating a project's lock file and environment.
const uvUpdateTimeout = time.Hour

// updateUVProject updates a project's lock file, unless the command forbids that. If workers run on this machine,
// it also updates the project's environment env, and otherwise leaves that unchanged. Without [Options.Updating]
// it only warns about an outdated lock file. It reports whether env matches the lock file when workers start.
func (o *Options) updateUVProject(dir, env string) (synced bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), uvUpdateTimeout)
	defer cancel()
	cache, err := OpenCache(o.Cache)
	if err != nil {
		return false, err
	}
	uv, err := cache.installedUV(ctx)
	if uv == nil && o.Updating != nil {
		uv, err = cache.uv(ctx, o.Updating)
	} else if uv == nil {
		return false, nil // the run will download uv
	}
	if err != nil {
		return false, err
	}
	o.uvPath = uv.path
	uv.env = append(os.Environ(), "NO_COLOR=1", "UV_NO_PROGRESS=1", "TMPDIR="+cache.join(toolsName))
	run := func(args ...[]string) error {
		_, err := uv.run(ctx, o.Dir, append(slices.Concat(args...), "--project", dir)...)
		return err
	}
	lock := slices.Concat([]string{"lock"}, o.uv.Index, o.uv.Resolve)
	sync := slices.Concat([]string{"sync"}, o.uv.Index, o.uv.Resolve, o.uv.Select, o.uv.only("--frozen", "--locked", "--active", "--no-editable"))
	if !o.uv.has("--exact") {
		sync = append(sync, "--inexact")
	}
	frozen := o.uv.has("--frozen")
	check := []string{"--check"}
	if !frozen && !o.uv.has("--locked") {
		check = append(check, "--locked")
	}
	if isVirtualEnvironment(env) && run(sync, check) == nil {
		return true, nil
	}
	local := env != "" && slices.ContainsFunc(o.Sites, func(s Site) bool { return s.Local })
	var stale error
	if !frozen {
		stale = run(lock, []string{"--check"})
	}
	switch {
	case frozen && lockFileOf(dir) == "":
		return false, hint.Errorf(errors.New("uv run --frozen: the project has no uv.lock"), "run uv lock")
	case stale != nil && o.uv.has("--locked"):
		return false, stale // uv's message has a hint
	case o.Updating == nil:
		if stale != nil && lockFileOf(dir) != "" {
			o.Warn(hint.Add("uv.lock is out of date, so a run will update it and may get other packages", "run uv lock"))
		}
		return local, nil
	case local:
		o.Updating(fmt.Sprintf("updating %s with uv sync, as uv run would", filepath.Base(env)))
		return true, run(sync)
	case stale != nil:
		o.Updating("updating uv.lock with uv lock, as uv run would")
		return false, run(lock)
	}
	return false, nil
}
