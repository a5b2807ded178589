package python

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/libraries"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/staging/unpack"
)

// addSource downloads the source of a package, and adds the wheel that it builds from that.
func (s *wheelSet) addSource(p LockedPackage) error {
	dir, err := os.MkdirTemp(s.Scratch, "source-")
	if err != nil {
		return err
	}
	path, err := s.sourceOf(p, dir)
	if err != nil {
		return fmt.Errorf("download the source of %s %s: %w", p.Name, p.Version, err)
	}
	return s.buildNow(p.Name, path)
}

// addDirectory adds a package that is not installed, and whose source is in a local directory.
func (s *wheelSet) addDirectory(name string, dir *LockedDirectory) error {
	if _, inside := s.Query.InCopy(dir.Path); !inside || !dir.Editable {
		return s.build(name, dir.Path)
	}
	s.Later(source.Size{Count: 1, Unsized: 1}, func() error { return s.installEditable(name, dir.Path) })
	return s.Query.CheckBuild("building " + name)
}

// installEditable adds the editable package in the directory path. It installs the package in a temporary
// environment, to learn from its build backend where its modules are.
func (s *wheelSet) installEditable(name, path string) error {
	s.Report("building " + name)
	start := time.Now()

	dir, err := os.MkdirTemp(s.Scratch, "venv-")
	if err != nil {
		return err
	}
	if _, err := s.uv.run(s.Ctx, s.Scratch, slices.Concat([]string{"venv", "--no-project", dir}, s.builder())...); err != nil {
		return err
	}

	args := []string{"pip", "install", "--no-deps", "--python", dir, "--reinstall-package", name, "--editable", path}
	if _, err := s.uv.run(s.Ctx, path, append(args, s.o.uv.Index...)...); err != nil {
		return fmt.Errorf("build %s: %w", name, err)
	}

	env, err := pydist.Open(dir)
	if err != nil {
		return err
	}
	d := env.Named(name)
	if d == nil {
		return fmt.Errorf("%s does not contain the package %s", path, name)
	}
	return cmp.Or(s.addEditable(d), s.addGenerated(d, start))
}

// addGenerated adds the modules that the build of an editable package wrote to the project after the time start,
// such as a _version.py. The project's files may have been listed before that. Workers that lack such a module get
// a link to it.
func (s *wheelSet) addGenerated(d *pydist.Dist, start time.Time) error {
	modules, inCopy, err := s.o.modulesInCopy(d)
	if err != nil || !inCopy {
		return err
	}

	const dir = "generated"
	before := len(s.Set.Files)
	for _, file := range modules {
		info, err := os.Stat(file)
		if err != nil || info.ModTime().Before(start) {
			continue
		}

		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		rel, _ := s.Query.InCopy(file)
		if err := s.Write(dir+"/"+rel, data); err != nil {
			return err
		}
		s.Link(rel, install.Tree+"/"+dir+"/"+rel)
	}

	if len(s.Set.Files) > before {
		s.AddSteps(install.Step{Argv: []string{"cp", "-R", dir, install.Tree}})
	}
	return nil
}

// builder returns the flags that make uv build packages with the workers' version of Python. It returns none if
// this machine lacks that version, because any version can build a pure Python package.
func (s *wheelSet) builder() []string {
	python := cmp.Or(s.python, s.version)
	if _, err := s.uv.run(s.Ctx, s.Scratch, "python", "find", "--no-project", python); err != nil {
		return nil
	}
	return []string{"--python", python}
}

// build adds the wheel that the build backend makes from a local directory or source archive.
func (s *wheelSet) build(name, path string) error {
	s.Later(source.Size{Count: 1, Unsized: 1}, func() error { return s.buildNow(name, path) })
	return s.Query.CheckBuild("building " + name)
}

// buildNow is the work of [wheelSet.build]. It fails unless the wheel runs on the platform.
func (s *wheelSet) buildNow(name, path string) error {
	s.Report("building " + name)
	dir, err := os.MkdirTemp(s.Scratch, "build-")
	if err != nil {
		return err
	}

	// By default, setuptools builds in the source directory, and includes the files of earlier builds.
	config := filepath.Join(dir, "setuptools.cfg")
	if err := os.WriteFile(config, []byte("[build]\nbuild_base = "+filepath.Join(dir, "build")+"\n"), 0o600); err != nil {
		return err
	}
	uv := s.uv.with("DIST_EXTRA_CONFIG=" + config)
	if _, err := uv.run(s.Ctx, dir, slices.Concat([]string{"build", "--wheel", "--out-dir", filepath.Join(dir, "out"), path}, s.builder(), s.o.uv.Index)...); err != nil {
		return fmt.Errorf("build %s: %w", name, err)
	}

	made, _ := filepath.Glob(filepath.Join(dir, "out", "*.whl"))
	if len(made) != 1 {
		return fmt.Errorf("the build of %s produced %d wheels instead of one", name, len(made))
	}
	return cmp.Or(s.checkCompiled(filepath.Base(made[0])), s.addWheel(cache.File{Path: made[0]}))
}

// sourceOf downloads or clones the source of a package into dir, and returns its path.
func (prep *Preparer) sourceOf(p LockedPackage, dir string) (string, error) {
	if a := cmp.Or(p.Sdist, p.Archive); a != nil {
		cached, err := prep.Fetch(prep.access, *a)
		if err != nil {
			return "", err
		}
		archive := filepath.Join(dir, a.FileName()) // uv detects the type of an archive from its name
		if os.Symlink(cached, archive) == nil {
			return archive, nil
		}
		return archive, os.Link(cached, archive) // most users of Windows may not create symbolic links
	}
	if p.VCS == nil || !localfs.IsHex(p.VCS.Commit) || !filepath.IsLocal(cmp.Or(p.VCS.Subdirectory, ".")) {
		return "", errors.New("the lock file lists neither a source archive nor a git commit")
	}

	clone := filepath.Join(dir, "clone")
	for _, args := range [][]string{
		{"clone", "--quiet", "--config", "core.autocrlf=false", "--no-checkout", "--filter=blob:none", "--", p.VCS.URL, clone},
		{"-C", clone, "checkout", "--quiet", "--detach", p.VCS.Commit},
		{"-C", clone, "submodule", "update", "--quiet", "--init", "--recursive"},
	} {
		if _, err := prep.Tools.Run(prep.Ctx, tool.Command{Program: "git", Args: args, Env: []string{"GIT_TERMINAL_PROMPT=0"}}); err != nil {
			return "", err
		}
	}
	return filepath.Join(clone, p.VCS.Subdirectory), nil
}

// checkCompiled returns an error if a wheel from this machine, given by its file name, is for another system or
// version of Python. If the wheel only needs a newer glibc, it marks the set as unfit.
func (s *wheelSet) checkCompiled(wheel string) error {
	parts := strings.Split(wheel, "-")
	name := pydist.Normalize(parts[0]) + " " + parts[1]
	if fit(wheel, withNewestLibc(s.Host), minorOf(s.version)) == 0 || (isLocalBuild(wheel) && !s.Host.IsLikeThisMachine()) {
		return hint.Errorf(fmt.Errorf("%s is compiled for this machine, and no wheel of it was found for Python %s on %v", name, s.version, s.Host),
			"use sites of this machine's platform, or list the other packages in a file and add --packages requirements.txt")
	}

	oldest := 0
	for tag := range strings.SplitSeq(strings.TrimSuffix(parts[len(parts)-1], ".whl"), ".") {
		made, err := platform.Parse(tag)
		isManylinux := err == nil && made.Family == "manylinux"
		if isManylinux && (oldest == 0 || made.Minor < oldest) {
			oldest = made.Minor
		}
	}
	libraries.NeedGlibc(s.Plan, name, oldest)
	return nil
}

// checkWheel calls [libraries.CheckExtensions] for a wheel in the cache.
func (s *wheelSet) checkWheel(a cache.File) error {
	z, err := unpack.OpenZip(s.Cache.PathOf(a))
	if err != nil {
		return err
	}
	defer z.Close()

	dir, err := os.MkdirTemp(s.Scratch, "wheel-")
	if err != nil {
		return err
	}
	defer localfs.RemoveDir(dir)
	if err := os.CopyFS(dir, z); err != nil {
		return err
	}

	var files []string
	for _, f := range z.File {
		files = append(files, filepath.Join(dir, filepath.FromSlash(f.Name)))
	}
	name, _, _ := strings.Cut(a.FileName(), "-")
	libraries.CheckExtensions(s.Plan, pydist.Normalize(name), files, dir)
	return nil
}

// WarnAboutOwnExtensions warns about the shared libraries of the compiled modules that the command's Python
// scripts import from the project.
func (finder *Finder) WarnAboutOwnExtensions() {
	if !finder.HasOtherMachines() || !finder.IsUsed() {
		return
	}
	files := finder.readProgram().compiled
	for _, f := range libraries.ReadExtensions(files) {
		if text := libraries.Warning(finder.Query, filepath.Base(f.Path), []*native.File{f}, finder.Root); text != "" {
			finder.Warn(text)
		}
	}
}
