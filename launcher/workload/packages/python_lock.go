package packages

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

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
)

// lock returns the locked packages of the source for the platform and the given Python version. If the source is a
// lock for several platforms, all has the packages for each of them.
func (s *pythonSource) lock(w *preparation, version string) (wanted, all []lockedPackage, err error) {
	dir := filepath.Dir(s.path)
	var data []byte
	switch s.kind {
	case uvLock:
		data, err = w.uv.run(w.ctx, dir, slices.Concat([]string{"export", "--frozen", "--format", "pylock.toml"}, s.selection(), s.o.uv.only("--no-editable"))...)
	case standardLock:
		if s.toolLock != nil {
			wanted, err = s.toolLock.packages(w, version)
			return wanted, nil, err
		}
		data, err = readSmall(s.path)
	case scriptList:
		w.report("resolving versions")
		if w.untrusted {
			wanted, err = s.lockUntrustedScript(w, version)
			return wanted, nil, err
		}
		data, err = w.uv.run(w.ctx, dir, slices.Concat([]string{"export", "--script", s.path, "--format", "pylock.toml"}, s.o.uv.Index, w.noBuild())...)
	case requirements:
		if _, local := withReferences(s.path); w.planOnly && slices.ContainsFunc(local, needsBuildToLock) {
			return nil, nil, nil // a plan builds nothing, so the packages remain unknown
		}
		w.report("resolving versions")
		wanted, err = w.compilePreferring(s.systemVersions(), version, dir, append(s.selection(), s.path)...)
		return wanted, nil, err
	case environment, commandLine:
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	lock, err := readLock(s.label(), data)
	if err != nil {
		return nil, nil, err
	}
	wanted, err = w.filterByMarkers(lock.locate(dir), version)
	return wanted, lock.Packages, err
}

var devGroup = lazyregexp.New(`(?ms)^\[dependency-groups\].*^dev *=`)

// selection returns the flags that make uv select the packages which "uv run" would install.
func (s *pythonSource) selection() []string {
	flags := slices.Clone(s.o.uv.Select)
	has := func(flag string) bool {
		return slices.ContainsFunc(flags, func(f string) bool { return strings.HasPrefix(f, flag) })
	}
	switch {
	case s.kind == uvLock:
		// In the directory of a workspace member, select that member.
		file := nearestAbove(absolute(s.o.Dir, s.o.uv.Dir), "pyproject.toml")
		if p, _ := readProject(file); p != nil && p.Project.Name != "" && len(filepath.Dir(file)) > len(filepath.Dir(s.path)) && !has("--package") && !has("--all-packages") {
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
func (w *preparation) filterByMarkers(lock *pylock, version string) (list []lockedPackage, err error) {
	probe := *lock
	probe.Packages = nil
	for i, p := range lock.Packages {
		name := "p" + strconv.Itoa(i)
		probe.Packages = append(probe.Packages, lockedPackage{Name: name, Version: "0", Marker: p.Marker,
			Wheels: []artefact{{Path: name + "-0-py3-none-any.whl", Hashes: map[string]string{"sha256": sumOf(nil)}}}})
	}
	if len(probe.Packages) == 0 {
		return nil, nil
	}
	text, err := toml.Marshal(probe)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(w.dir, "pylock.markers.toml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return nil, err
	}
	_, plan, err := w.uv.runWithStderr(w.ctx, w.dir, "pip", "install", "--dry-run", "--offline", "--preview-features", "pylock", "--target", filepath.Join(w.dir, "nothing"),
		"--python-version", version, "--python-platform", w.platform.uv(), "-r", file)
	for i, p := range lock.Packages {
		if strings.Contains(string(plan), fmt.Sprintf("+ p%d==0", i)) {
			list = append(list, p)
		}
	}
	return list, err
}

// addWith adds the packages that "uv run --with" names to base. As in uv, they take precedence over the packages
// of base and env, whose versions are kept where possible.
func (w *preparation) addWith(base []lockedPackage, env *pydist.Env, version string) ([]lockedPackage, error) {
	u := w.opts.uv
	if len(u.With)+len(u.WithFiles) == 0 {
		return base, nil
	}
	w.report("resolving versions of " + strings.Join(slices.Concat(u.With, u.WithFiles), ", "))
	preferred := pydist.Versions([]string{env.Site})
	for _, p := range base {
		preferred[p.Name] = p.Version
	}
	file, err := w.tempList(u.With)
	if err != nil {
		return nil, err
	}
	defer os.Remove(file)
	with, err := w.compilePreferring(preferred, version, w.opts.Dir, append([]string{file}, u.WithFiles...)...)
	if err != nil {
		return nil, err
	}
	for _, p := range with {
		if p.isDirect() {
			return nil, hint.Errorf(fmt.Errorf("uv would download or build %s again at each site", p.Name),
				"add the package to the project with uv add, and remove it from the command")
		}
		base = slices.DeleteFunc(base, func(b lockedPackage) bool { return b.Name == p.Name })
	}
	return append(base, with...), nil
}

// tempList writes lines to a new requirements file, and returns its path. The caller must remove the file, because
// the lines may contain passwords.
func (w *preparation) tempList(lines []string) (string, error) {
	f, err := os.CreateTemp(w.dir, "wanted-*.txt")
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(strings.Join(lines, "\n"))
	return f.Name(), errors.Join(err, f.Close())
}

// compileList is like compile, for requirements that are not in a file.
func (w *preparation) compileList(version string, list []string, args ...string) ([]lockedPackage, error) {
	file, err := w.tempList(list)
	if err != nil {
		return nil, err
	}
	defer os.Remove(file)
	return w.compile(version, w.opts.Dir, append([]string{file}, args...)...)
}

// compilePreferring is like compile, but chooses the preferred version of a package if the requirements allow it.
func (w *preparation) compilePreferring(preferred map[string]string, version, dir string, args ...string) ([]lockedPackage, error) {
	earlier := pylock{Version: "1.0", Creator: "zorilla"}
	for name, version := range preferred {
		if plainVersion.MatchString(version) {
			earlier.Packages = append(earlier.Packages, lockedPackage{Name: pydist.Normalize(name), Version: version})
		}
	}
	if len(earlier.Packages) == 0 {
		return w.compile(version, dir, args...)
	}
	text, err := toml.Marshal(earlier)
	if err != nil {
		return nil, err
	}
	// uv keeps the versions in an existing output file, and writes paths relative to that file.
	file := filepath.Join(w.dir, "pylock.preferred.toml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return nil, err
	}
	defer os.Remove(file)
	lock, err := w.runCompile(version, dir, append(args, "--output-file", file))
	return lock.locate(w.dir).Packages, err
}

// plainVersion matches the usual forms of a valid version. Packages of the operating system may have others.
var plainVersion = lazyregexp.New(`^\d+(\.\d+)*((a|b|rc)\d+)?(\.post\d+)?(\.dev\d+)?(\+[a-z\d]+)?$`)

// compile runs uv in dir to lock files of requirements for the platform.
func (w *preparation) compile(version, dir string, args ...string) ([]lockedPackage, error) {
	lock, err := w.runCompile(version, dir, args)
	return lock.locate(dir).Packages, err
}

// runCompile runs "uv pip compile". The result is empty, but not nil, after an error.
func (w *preparation) runCompile(version, dir string, args []string) (*pylock, error) {
	data, err := w.uv.run(w.ctx, dir, slices.Concat([]string{"pip", "compile", "--generate-hashes", "--python-version", version, "--python-platform", w.platform.uv(), "--format", "pylock.toml"},
		w.opts.uv.Index, w.noBuild(), args)...)
	if err != nil {
		if text := err.Error(); strings.Contains(text, "PYTHONHASHSEED") && w.opts.Untrusted.IsSet() { // see noBuilds
			err = errNeedsTrust("locking an editable package")
		} else if strings.Contains(text, "no usable wheels") || strings.Contains(text, "is disabled") {
			if w.opts.Build && w.planOnly {
				return new(pylock), nil // planning builds nothing, so the packages remain unknown
			}
			err = hint.Errorf(err, buildHint)
		}
		return new(pylock), err
	}
	lock, err := readLock("output of uv pip compile", data)
	return cmp.Or(lock, new(pylock)), err
}

// noBuild returns the flags that prevent uv from running a package's code, unless builds are allowed.
func (w *preparation) noBuild() []string {
	if w.opts.Build && !w.planOnly {
		return nil
	}
	return []string{"--no-build"}
}

// needsBuildToLock reports whether uv must run the code of a local package to learn its version or dependencies.
// The flag --no-build does not prevent that for an editable package.
func needsBuildToLock(r reference) bool {
	p, err := readProject(filepath.Join(r.path, "pyproject.toml"))
	return r.editable && err == nil && !p.static()
}

// absolute returns path resolved relative to dir.
func absolute(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}
