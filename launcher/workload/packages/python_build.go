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

	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// addSource downloads the source of a package, and adds the wheel that it builds from that.
func (s *wheelSet) addSource(p lockedPackage) error {
	dir, err := os.MkdirTemp(s.work, "source-")
	if err != nil {
		return err
	}
	source, err := s.sourceOf(p, dir)
	if err != nil {
		return fmt.Errorf("download the source of %s %s: %w", p.Name, p.Version, err)
	}
	return s.build(p.Name, source)
}

// addDirectory adds a package that is not installed, and whose source is in a local directory.
func (s *wheelSet) addDirectory(name string, source *lockedDirectory) error {
	if _, inside := s.opts.inCopy(source.Path); !inside || !source.Editable || s.planOnly || s.opts.Untrusted.IsSet() {
		return s.build(name, source.Path)
	}
	// Install the package in a temporary environment, to learn from its build backend where its modules are.
	s.report("building " + name)
	start := time.Now()
	dir, err := os.MkdirTemp(s.work, "venv-")
	if err != nil {
		return err
	}
	if _, err := s.uv.run(s.ctx, s.work, slices.Concat([]string{"venv", "--no-project", dir}, s.builder())...); err != nil {
		return err
	}
	args := []string{"pip", "install", "--no-deps", "--python", dir, "--reinstall-package", name, "--editable", source.Path}
	if _, err := s.uv.run(s.ctx, source.Path, append(args, s.opts.uv.Index...)...); err != nil {
		return fmt.Errorf("build %s: %w", name, err)
	}
	env, err := pydist.Open(dir)
	if err != nil {
		return err
	}
	d := env.Named(name)
	if d == nil {
		return fmt.Errorf("%s does not contain the package %s", source.Path, name)
	}
	return cmp.Or(s.addEditable(d), s.addGenerated(d, start))
}

// addGenerated adds the modules that the build of an editable package wrote to the project after the time start,
// such as a _version.py. The project's files may have been listed before that. Workers that lack such a module get
// a link to it.
func (s *wheelSet) addGenerated(d *pydist.Dist, start time.Time) error {
	modules, inCopy, err := s.opts.modulesInCopy(d)
	if err != nil || !inCopy {
		return err
	}
	const dir = "generated"
	before := len(s.set.Files)
	for _, file := range modules {
		info, err := os.Stat(file)
		if err != nil || info.ModTime().Before(start) {
			continue
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		rel, _ := s.opts.inCopy(file)
		if err := s.write(dir+"/"+rel, data); err != nil {
			return err
		}
		s.link(rel, install.Tree+"/"+dir+"/"+rel)
	}
	if len(s.set.Files) > before {
		s.recipe.Steps = append(s.recipe.Steps, install.Step{Argv: []string{"cp", "-R", dir, install.Tree}})
	}
	return nil
}

// builder returns the flags that make uv build packages with the workers' version of Python. It returns none if
// this machine lacks that version, because any version can build a pure Python package.
func (s *wheelSet) builder() []string {
	python := cmp.Or(s.python, s.version)
	if _, err := s.uv.run(s.ctx, s.work, "python", "find", "--no-project", python); err != nil {
		return nil
	}
	return []string{"--python", python}
}

// build runs the build backend of the package in a local directory or source archive, and adds the wheel. It fails
// unless the wheel runs on the platform. A plan builds nothing.
func (s *wheelSet) build(name, source string) error {
	if s.opts.Untrusted.IsSet() {
		return errNeedsTrust("building " + name)
	}
	if s.planOnly {
		s.estimate.Count++
		s.estimate.Unsized++
		return nil
	}
	s.report("building " + name)
	dir, err := os.MkdirTemp(s.work, "build-")
	if err != nil {
		return err
	}
	// By default, setuptools builds in the source directory, and includes the files of earlier builds.
	config := filepath.Join(dir, "setuptools.cfg")
	if err := os.WriteFile(config, []byte("[build]\nbuild_base = "+filepath.Join(dir, "build")+"\n"), 0o600); err != nil {
		return err
	}
	uv := &tool{path: s.uv.path, env: append(slices.Clip(s.uv.env), "DIST_EXTRA_CONFIG="+config)}
	if _, err := uv.run(s.ctx, dir, slices.Concat([]string{"build", "--wheel", "--out-dir", "out", source}, s.builder(), s.opts.uv.Index)...); err != nil {
		return fmt.Errorf("build %s: %w", name, err)
	}
	made, _ := filepath.Glob(filepath.Join(dir, "out", "*.whl"))
	if len(made) != 1 {
		return fmt.Errorf("the build of %s produced %d wheels instead of one", name, len(made))
	}
	return s.addMade(made[0])
}

// cloneTimeout is the timeout for the git commands that fetch a package's source.
const cloneTimeout = 30 * time.Minute

// sourceOf downloads or clones the source of a package into dir, and returns its path.
func (w *preparation) sourceOf(p lockedPackage, dir string) (string, error) {
	if a := cmp.Or(p.Sdist, p.Archive); a != nil {
		if err := w.fetch([]artefact{*a}); err != nil {
			return "", err
		}
		archive := filepath.Join(dir, a.fileName()) // uv detects the type of an archive from its name
		return archive, os.Symlink(w.cache.fileOf(*a), archive)
	}
	if p.VCS == nil || !isHex(p.VCS.Commit) || !filepath.IsLocal(cmp.Or(p.VCS.Subdirectory, ".")) {
		return "", errors.New("the lock file lists neither a source archive nor a git commit")
	}
	ctx, cancel := context.WithTimeout(w.ctx, cloneTimeout)
	defer cancel()
	clone := filepath.Join(dir, "clone")
	for _, args := range [][]string{
		{"clone", "--quiet", "--no-checkout", "--filter=blob:none", "--", p.VCS.URL, clone},
		{"-C", clone, "checkout", "--quiet", "--detach", p.VCS.Commit},
		{"-C", clone, "submodule", "update", "--quiet", "--init", "--recursive"},
	} {
		cmd := newCommand(ctx, "", "git", args...)
		cmd.Env = append(os.Environ(), "GIT_TERMINAL_PROMPT=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("git: %s", errorMessage(string(out), err))
		}
	}
	return filepath.Join(clone, p.VCS.Subdirectory), nil
}
