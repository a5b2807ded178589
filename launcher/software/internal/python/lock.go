package python

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// lock returns the locked packages of the source for the platform and the given Python version. If the source is a
// lock for several platforms, all has the packages for each of them.
func (s *packageSource) lock(w *Preparer, version string) (wanted, all []LockedPackage, err error) {
	dir := filepath.Dir(s.path)
	var data []byte
	switch s.kind {
	case uvLock:
		data, err = w.uv.run(w.Ctx, dir, slices.Concat([]string{"export", "--frozen", "--format", "pylock.toml"}, s.selection(), s.o.uv.only("--no-editable"))...)
	case standardLock:
		data, err = s.o.ReadText(s.path)
	case exported:
		wanted, err = s.export.packages(w, s.path, version)
		return wanted, nil, err
	case scriptList:
		w.Report("resolving versions")
		installed := s.systemVersions()
		if len(installed) > 0 && !localfs.IsFile(s.path+".lock") {
			wanted, err = w.compilePreferring(installed, version, dir, s.path)
			if err == nil { // older versions of uv can only export a script
				return wanted, nil, nil
			}
		}
		data, err = w.uv.run(w.Ctx, dir, slices.Concat([]string{"export", "--script", s.path, "--format", "pylock.toml"}, s.o.uv.Index, w.noBuild())...)
	case requirements:
		w.Report("resolving versions")
		wanted, err = w.compilePreferring(s.systemVersions(), version, dir, append(s.selection(), s.path)...)
		return wanted, nil, err
	case environment, commandLine:
		return nil, nil, nil
	}

	if err != nil {
		return nil, nil, err
	}
	lock, err := readLock(s.Label(), data)
	if err != nil {
		return nil, nil, err
	}
	wanted, err = w.filterByMarkers(lock.locate(dir), version)
	return wanted, lock.Packages, err
}

var devGroup = lazyregexp.New(`(?ms)^\[dependency-groups\].*^dev *=`)

// selection returns the flags that make uv select the packages which "uv run" would install.
func (s *packageSource) selection() []string {
	flags := slices.Clone(s.o.uv.Select)
	has := func(flag string) bool {
		return slices.ContainsFunc(flags, func(f string) bool { return strings.HasPrefix(f, flag) })
	}
	switch {
	case s.kind == uvLock:
		// In the directory of a workspace member, select that member.
		file := nearestAbove(localfs.Absolute(s.o.Dir, s.o.uv.Dir), "pyproject.toml")
		p, _ := s.o.readProject(file)
		isMember := p != nil && p.Project.Name != "" && len(filepath.Dir(file)) > len(filepath.Dir(s.path))
		if isMember && !has("--package") && !has("--all-packages") {
			flags = append(flags, "--package="+p.Project.Name)
		}
		return flags
	case filepath.Base(s.path) == "pyproject.toml":
		if text, _ := s.text(); s.o.uv.Is && devGroup.Match(text) && !has("--no-d") {
			flags = append(flags, "--group=dev")
		}
		return slices.DeleteFunc(flags, func(f string) bool { return strings.HasPrefix(f, "--no-") })
	}
	return nil
}

// filterByMarkers returns the packages of a lock whose environment markers match the platform. It lets uv
// evaluate the markers on a copy of the lock in which each package is a dummy wheel, so that nothing is
// downloaded or built.
func (prep *Preparer) filterByMarkers(lock *pylock, version string) (list []LockedPackage, err error) {
	probe := *lock
	probe.Packages = nil
	for i, p := range lock.Packages {
		name := "p" + strconv.Itoa(i)
		probe.Packages = append(probe.Packages, LockedPackage{Name: name, Version: "0", Marker: p.Marker,
			Wheels: []cache.File{{Path: name + "-0-py3-none-any.whl", Hashes: map[string]string{"sha256": localfs.Sum(nil)}}}})
	}
	if len(probe.Packages) == 0 {
		return nil, nil
	}
	text, err := toml.Marshal(probe)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(prep.Scratch, "pylock.markers.toml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return nil, err
	}

	target, err := os.MkdirTemp(prep.Scratch, "nothing-")
	if err != nil {
		return nil, err
	}
	c := prep.uv.command(prep.Scratch, "pip", "install", "--dry-run", "--offline", "--preview-features", "pylock", "--target", target,
		"--python-version", version, "--python-platform", uvPlatform(prep.Host), "-r", file)
	c.Writes = []string{target}
	out, err := prep.Tools.Run(prep.Ctx, c)

	for i, p := range lock.Packages {
		if strings.Contains(string(out.Stderr), fmt.Sprintf("+ p%d==0", i)) {
			list = append(list, p)
		}
	}
	return list, err
}

// addWith adds the packages that "uv run --with" names to base. As in uv, they take precedence over the packages
// of base and env, whose versions are kept where possible.
func (prep *Preparer) addWith(base []LockedPackage, env *pydist.Env, version string) ([]LockedPackage, error) {
	u := prep.o.uv
	if len(u.With)+len(u.WithFiles) == 0 {
		return base, nil
	}

	prep.Report("resolving versions of " + strings.Join(slices.Concat(u.With, u.WithFiles), ", "))
	preferred := pydist.Versions([]string{env.Site})
	for _, p := range base {
		preferred[p.Name] = p.Version
	}

	file, err := prep.tempList(u.With)
	if err != nil {
		return nil, err
	}
	with, err := prep.compilePreferring(preferred, version, prep.Query.Dir, append([]string{file}, u.WithFiles...)...)
	if err != nil {
		return nil, err
	}

	for _, p := range with {
		if p.isDirect() {
			return nil, hint.Errorf(fmt.Errorf("uv would download or build %s again at each site", p.Name),
				"add the package to the project with uv add, and remove it from the command")
		}
		base = slices.DeleteFunc(base, func(b LockedPackage) bool { return b.Name == p.Name })
	}
	return append(base, with...), nil
}

// tempList writes lines to a new requirements file, and returns its path.
func (prep *Preparer) tempList(lines []string) (string, error) {
	f, err := os.CreateTemp(prep.Scratch, "wanted-*.txt")
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(strings.Join(lines, "\n"))
	return f.Name(), errors.Join(err, f.Close())
}

// compileList is like compile, for requirements that are not in a file.
func (prep *Preparer) compileList(version string, list []string, args ...string) ([]LockedPackage, error) {
	file, err := prep.tempList(list)
	if err != nil {
		return nil, err
	}
	return prep.compile(version, prep.Query.Dir, append([]string{file}, args...)...)
}

// compilePreferring is like compile, but chooses the preferred version of a package if the requirements allow it.
func (prep *Preparer) compilePreferring(preferred map[string]string, version, dir string, args ...string) ([]LockedPackage, error) {
	earlier := pylock{Version: "1.0", Creator: "zorilla"}
	for name, version := range preferred {
		release, _, _ := strings.Cut(version, "+") // the index may lack a build such as 2.1.0+cpu
		for _, choice := range slices.Compact([]string{version, release}) {
			if plainVersion.MatchString(choice) {
				earlier.Packages = append(earlier.Packages, LockedPackage{Name: pydist.Normalize(name), Version: choice})
			}
		}
	}
	if len(earlier.Packages) == 0 {
		return prep.compile(version, dir, args...)
	}

	text, err := toml.Marshal(earlier)
	if err != nil {
		return nil, err
	}

	// uv keeps the versions in an existing output file, and writes paths relative to that file.
	temp, err := os.MkdirTemp(prep.Scratch, "preferred-")
	if err != nil {
		return nil, err
	}
	file := filepath.Join(temp, "pylock.toml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return nil, err
	}

	lock, err := prep.runCompile(version, dir, append(args, "--output-file", file), temp)
	return lock.locate(temp).Packages, err
}

// plainVersion matches the usual forms of a valid version. Packages of the operating system may have others.
var plainVersion = lazyregexp.New(`^\d+(\.\d+)*((a|b|rc)\d+)?(\.post\d+)?(\.dev\d+)?(\+[a-z\d]+)?$`)

// compile runs uv in dir to lock files of requirements for the platform.
func (prep *Preparer) compile(version, dir string, args ...string) ([]LockedPackage, error) {
	lock, err := prep.runCompile(version, dir, args)
	return lock.locate(dir).Packages, err
}

// runCompile runs "uv pip compile", which may write to the given directories. The result is empty, but not nil,
// after an error.
func (prep *Preparer) runCompile(version, dir string, args []string, writes ...string) (*pylock, error) {
	flags := []string{"pip", "compile", "--generate-hashes", "--python-version", version, "--python-platform", uvPlatform(prep.Host), "--format", "pylock.toml"}
	if !slices.Contains(args, "--no-build") {
		flags = append(flags, prep.noBuild()...)
	}
	c := prep.uv.command(dir, slices.Concat(flags, prep.o.uv.Index, args)...)
	c.Writes = writes
	if prep.Tools.Confines() {
		// uv ignores --no-build for editable packages. This value stops Python before it runs any code. uv can still
		// inspect interpreters, because it runs them with -I.
		c.Env = append(slices.Clip(c.Env), "PYTHONHASHSEED=builds-are-disabled")
	}

	out, err := prep.Tools.Run(prep.Ctx, c)
	if err != nil {
		if text := err.Error(); strings.Contains(text, "no usable wheels") || strings.Contains(text, "is disabled") {
			err = hint.Errorf(err, source.BuildHint)
		}
		return new(pylock), err
	}
	lock, err := readLock("output of uv pip compile", out.Stdout)
	return cmp.Or(lock, new(pylock)), err
}

// noBuild returns the flags that prevent uv from running a package's code, unless builds are allowed.
func (prep *Preparer) noBuild() []string {
	if prep.Query.Build {
		return nil
	}
	return []string{"--no-build"}
}

// needsBuildToLock reports whether uv must run the code of a local package to learn its version or dependencies.
// The flag --no-build does not prevent that for an editable package.
func (finder *Finder) needsBuildToLock(r Reference) bool {
	p, err := finder.readProject(filepath.Join(r.Path, "pyproject.toml"))
	return r.Editable && err == nil && !p.static()
}

// A pylock holds the fields that this package uses of a standard lock file for Python packages (PEP 751).
type pylock struct {
	Version  string          `toml:"lock-version"`
	Creator  string          `toml:"created-by"`
	Groups   []string        `toml:"default-groups,omitempty"`
	Packages []LockedPackage `toml:"packages"`
}

type LockedPackage struct {
	Name    string       `toml:"name"`
	Version string       `toml:"version,omitempty"`
	Marker  string       `toml:"marker,omitempty"`
	Wheels  []cache.File `toml:"wheels,omitempty"`

	Sdist     *cache.File      `toml:"sdist,omitempty"`
	Archive   *cache.File      `toml:"archive,omitempty"`
	VCS       *LockedCommit    `toml:"vcs,omitempty"`
	Directory *LockedDirectory `toml:"directory,omitempty"`
}

// wheels returns the wheels that the lock has for the package, including one that it names directly.
func (p LockedPackage) wheels() []cache.File {
	if p.Archive != nil && strings.HasSuffix(p.Archive.FileName(), ".whl") {
		return []cache.File{*p.Archive}
	}
	return p.Wheels
}

// isDirect reports whether the package comes from a file, directory or URL, and not from a registry.
func (p LockedPackage) isDirect() bool { return p.Archive != nil || p.VCS != nil || p.Directory != nil }

type LockedCommit struct {
	URL          string `toml:"url"`
	Commit       string `toml:"commit-id"`
	Subdirectory string `toml:"subdirectory"`
}

type LockedDirectory struct {
	Path     string `toml:"path"`
	Editable bool   `toml:"editable,omitempty"`
}

// readLock parses a lock file. The name is used in errors.
func readLock(name string, data []byte) (*pylock, error) {
	l := new(pylock)
	if err := toml.Unmarshal(data, l); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if !strings.HasPrefix(l.Version, "1.") {
		return nil, fmt.Errorf("%s: lock-version %q is not supported, expected 1.0", name, l.Version)
	}
	for _, p := range l.Packages {
		if p.Name == "" {
			return nil, fmt.Errorf("%s: a package has no name", name)
		}
	}
	return l, nil
}

// locate resolves the relative paths in the lock against dir, and returns lock.
func (lock *pylock) locate(dir string) *pylock {
	for _, p := range lock.Packages {
		files := []*cache.File{p.Sdist, p.Archive}
		for i := range p.Wheels {
			files = append(files, &p.Wheels[i])
		}
		for _, a := range files {
			if a != nil && a.Path != "" {
				a.Path = localfs.Absolute(dir, a.Path)
			}
		}
		if p.Directory != nil {
			p.Directory.Path = localfs.Absolute(dir, p.Directory.Path)
		}
	}
	return lock
}
