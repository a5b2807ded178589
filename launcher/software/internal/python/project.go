package python

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

var (
	declaresProject   = lazyregexp.New(`(?m)^\[(project|dependency-groups|tool\.uv\.workspace)[\].]`)
	declaresWorkspace = lazyregexp.New(`(?m)^\[tool\.uv\.workspace\]`)
	unmanaged         = lazyregexp.New(`(?ms)^\[tool\.uv\].*^managed *= *false`)
)

// uvProjectDir returns the directory of the project that "uv run" would use, or "" if it would use none.
func (finder *Finder) uvProjectDir() string {
	if finder.uv.NoProject {
		return ""
	}
	file := nearestAbove(localfs.Absolute(finder.Dir, finder.uv.Dir), "pyproject.toml")
	if text := finder.ReadScript(file); !declaresProject.MatchString(text) || unmanaged.MatchString(text) {
		return ""
	}
	return filepath.Dir(file)
}

// nearestAbove returns the path of the named file in dir or in its nearest parent, or "" if there is none.
func nearestAbove(dir, name string) string {
	for ; !localfs.IsFile(filepath.Join(dir, name)); dir = filepath.Dir(dir) {
		if dir == filepath.Dir(dir) {
			return ""
		}
	}
	return filepath.Join(dir, name)
}

// lockFileOf returns the path of the uv.lock of a project or of its workspace, or "" if there is none.
func (finder *Finder) lockFileOf(project string) string {
	lock := nearestAbove(project, "uv.lock")
	dir := filepath.Dir(lock)
	if dir == project || declaresWorkspace.MatchString(finder.ReadScript(filepath.Join(dir, "pyproject.toml"))) {
		return lock
	}
	return ""
}

// uvEnvironment returns the directory of the virtual environment that "uv run" would use for a project. The
// directory need not exist. The result is "" for a temporary environment.
func (finder *Finder) uvEnvironment(project string) string {
	if active := finder.Getenv("VIRTUAL_ENV"); active != "" && finder.uv.has("--active") {
		return active
	}
	if finder.uv.has("--isolated") {
		return ""
	}
	if lock := finder.lockFileOf(project); lock != "" {
		project = filepath.Dir(lock)
	}
	return localfs.Absolute(project, cmp.Or(finder.Getenv("UV_PROJECT_ENVIRONMENT"), ".venv"))
}

// uvProject returns the source for "uv run" in the project directory dir. If [source.Query.Updating] is set, it first
// brings the project up to date as "uv run" would.
func (finder *Finder) uvProject(dir string) (source.Source, error) {
	env := finder.uvEnvironment(dir)
	if finder.uv.has("--no-sync") && isVirtualEnvironment(env) {
		return finder.VirtualEnvironment(env), nil
	}

	synced := false
	switch {
	case finder.uv.has("--no-sync"): // the user wants the environment as it is
	case finder.Untrusted.IsSet(): // uv would change the project, and run its build backend
		if finder.lockFileOf(dir) != "" && !finder.uv.has("--frozen") {
			finder.Warn(hint.Add("in a sandbox, uv.lock is used as it is, even if it is out of date", "add --frozen after uv run to hide this warning"))
		}
	default:
		var err error
		if synced, err = finder.updateUVProject(dir, env); err != nil {
			return nil, err
		}
	}

	s := &packageSource{o: finder, kind: uvLock, path: finder.lockFileOf(dir), env: finder.uvEnvironment(dir), synced: synced}
	if s.path == "" {
		s.kind = requirements
		s.path = filepath.Join(dir, "pyproject.toml")
	}
	return s, nil
}

// uvUpdateTimeout is the timeout for updating a project's lock file and environment.
const uvUpdateTimeout = time.Hour

// updateUVProject updates a project's lock file, unless the command forbids that. If workers run on this machine,
// it also updates the project's environment env, and otherwise leaves that unchanged. Without [source.Query.Updating]
// it only warns about an outdated lock file. It reports whether env matches the lock file when workers start.
func (finder *Finder) updateUVProject(dir, env string) (synced bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), uvUpdateTimeout)
	defer cancel()

	c, err := cache.Open(finder.Cache)
	if err != nil {
		return false, err
	}
	uv, err := installedUV(ctx, c, finder.Tools)
	if uv == nil && finder.Updating != nil {
		uv, err = findUV(ctx, c, finder.Tools, finder.Updating)
	} else if uv == nil {
		return false, nil // the run will download uv
	}
	if err != nil {
		return false, err
	}
	finder.uvPath = uv.path

	// Unlike uv.run, this keeps all of the user's variables, as the command itself would.
	run := func(args ...[]string) error {
		_, err := finder.Tools.Run(ctx, tool.Command{
			Program: uv.path,
			Args:    append(slices.Concat(args...), "--project", dir),
			Dir:     finder.Dir,
			Env:     []string{"NO_COLOR=1", "UV_NO_PROGRESS=1", "TMPDIR=" + c.Tool("")},
			Timeout: uvUpdateTimeout,
		})
		return err
	}

	lock := slices.Concat([]string{"lock"}, finder.uv.Index, finder.uv.Resolve)
	sync := slices.Concat([]string{"sync"}, finder.uv.Index, finder.uv.Resolve, finder.uv.Select, finder.uv.only("--frozen", "--locked", "--active", "--no-editable"))
	if !finder.uv.has("--exact") {
		sync = append(sync, "--inexact")
	}

	frozen := finder.uv.has("--frozen")
	check := []string{"--check"}
	if !frozen && !finder.uv.has("--locked") {
		check = append(check, "--locked")
	}
	if isVirtualEnvironment(env) && run(sync, check) == nil {
		return true, nil
	}

	local := env != "" && slices.ContainsFunc(finder.Sites, func(s source.Site) bool { return s.Local })
	var stale error
	if !frozen {
		stale = run(lock, []string{"--check"})
	}

	switch {
	case frozen && finder.lockFileOf(dir) == "":
		return false, hint.Errorf(errors.New("uv run --frozen: the project has no uv.lock"), "run uv lock")
	case stale != nil && finder.uv.has("--locked"):
		return false, stale // uv's message has a hint
	case finder.Updating == nil:
		if stale != nil && finder.lockFileOf(dir) != "" {
			finder.Warn(hint.Add("uv.lock is out of date, so a run will update it and may get other packages", "run uv lock"))
		}
		return local, nil
	case local:
		finder.Updating(fmt.Sprintf("updating %s with uv sync, as uv run would", filepath.Base(env)))
		return true, run(sync)
	case stale != nil:
		finder.Updating("updating uv.lock with uv lock, as uv run would")
		return false, run(lock)
	}
	return false, nil
}
