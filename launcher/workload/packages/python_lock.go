package packages

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// lock returns the locked packages of the source for the platform and the given Python version.
func (s *pythonSource) lock(w *preparation, version string) ([]lockedPackage, error) {
	dir := filepath.Dir(s.path)
	var data []byte
	var err error
	switch s.kind {
	case uvLock:
		data, err = w.uv.run(w.ctx, dir, slices.Concat([]string{"export", "--frozen", "--format", "pylock.toml"}, s.selection())...)
	case standardLock:
		if s.toolLock != nil {
			return s.toolLock.packages(w, version)
		}
		data, err = readSmall(s.path)
	case scriptList:
		w.report("resolving versions")
		data, err = w.uv.run(w.ctx, dir, slices.Concat([]string{"export", "--script", s.path, "--format", "pylock.toml"}, s.o.uv.Index, w.noBuild())...)
	case requirements:
		switch name := editableNeedingBuild(s.path); {
		case name != "" && !w.opts.Build:
			return nil, hint.Errorf(fmt.Errorf("the version and dependencies of %s are unknown until it is built", name),
				"add --build, or declare both in the package's pyproject.toml")
		case name != "" && w.planOnly:
			return nil, nil
		}
		w.report("resolving versions")
		return w.compile(version, dir, append(s.selection(), s.path)...)
	case environment:
		w.report("looking up the installed versions in the package index")
		return w.lockEnvironment(s.path, version)
	case commandLine:
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	lock, err := readLock(s.label(), data)
	if err != nil {
		return nil, err
	}
	return w.filterByMarkers(lock.locate(dir), version)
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
		file := s.o.nearest("pyproject.toml")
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

// addWith adds the packages that "uv run --with" names to base. As in uv, they take precedence over the
// project's own packages, whose versions are kept where possible.
func (w *preparation) addWith(base []lockedPackage, version string) ([]lockedPackage, error) {
	u := w.opts.uv
	if len(u.With)+len(u.WithFiles) == 0 {
		return base, nil
	}
	w.report("resolving versions of " + strings.Join(slices.Concat(u.With, u.WithFiles), ", "))
	var pins strings.Builder
	for _, p := range base {
		if p.Version != "" {
			fmt.Fprintf(&pins, "%s==%s\n", p.Name, p.Version)
		}
	}
	file := filepath.Join(w.dir, "pins.txt")
	if err := os.WriteFile(file, []byte(pins.String()), 0o600); err != nil {
		return nil, err
	}
	with, err := w.compileList(version, u.With, append([]string{"--constraints", file}, u.WithFiles...)...)
	if err != nil {
		if with, err = w.compileList(version, u.With, u.WithFiles...); err != nil {
			return nil, err
		}
	}
	for _, p := range with {
		if p.VCS != nil || p.Directory != nil || p.Archive != nil {
			return nil, hint.Errorf(fmt.Errorf("uv would download or build %s again at each site", p.Name),
				"add the package to the project with uv add, and remove it from the command")
		}
		base = slices.DeleteFunc(base, func(b lockedPackage) bool { return b.Name == p.Name })
	}
	return append(base, with...), nil
}

// compileList is like compile, for requirements that are not in a file.
func (w *preparation) compileList(version string, list []string, args ...string) ([]lockedPackage, error) {
	file := filepath.Join(w.dir, "wanted.txt")
	if err := os.WriteFile(file, []byte(strings.Join(list, "\n")), 0o600); err != nil {
		return nil, err
	}
	defer os.Remove(file)
	return w.compile(version, w.opts.Dir, append([]string{file}, args...)...)
}

// compile runs uv to lock files of requirements for the platform.
func (w *preparation) compile(version, dir string, args ...string) ([]lockedPackage, error) {
	data, err := w.uv.run(w.ctx, dir, slices.Concat([]string{"pip", "compile", "--generate-hashes", "--python-version", version, "--python-platform", w.platform.uv(), "--format", "pylock.toml"},
		w.opts.uv.Index, w.noBuild(), args)...)
	if err != nil {
		if text := err.Error(); strings.Contains(text, "no usable wheels") || strings.Contains(text, "is disabled") {
			if w.opts.Build && w.planOnly {
				return nil, nil // planning builds nothing, so the packages remain unknown
			}
			err = hint.Errorf(err, buildHint)
		}
		return nil, err
	}
	lock, err := readLock("output of uv pip compile", data)
	if err != nil {
		return nil, err
	}
	return lock.locate(dir).Packages, nil
}

// noBuild returns the flags that prevent uv from running a package's code, unless builds are allowed.
func (w *preparation) noBuild() []string {
	if w.opts.Build && !w.planOnly {
		return nil
	}
	return []string{"--no-build"}
}

var editables = lazyregexp.New(`(?m)^\s*(?:-e|--editable)[ =]*(?:file:(?://)?)?([^\s\[#]+)`)

// editableNeedingBuild returns an editable package in the requirements file list whose code uv would have to run
// in order to lock the file, or "" if there is none. The check is needed because --no-build does not apply
// to editable packages.
func editableNeedingBuild(list string) string {
	for _, file := range withReferences(list) {
		text, _ := readSmall(file) // uv reports the error later
		for _, m := range editables.FindAllStringSubmatch(string(text), -1) {
			dir := absolute(filepath.Dir(list), m[1])
			if p, err := readProject(filepath.Join(dir, "pyproject.toml")); err == nil && isDir(dir) && !p.static() {
				return m[1]
			}
		}
	}
	return ""
}

// externalRequirements splits the output of "uv pip freeze" into lines, and omits the packages whose source is in a
// local directory.
func externalRequirements(list []byte) []string {
	return slices.DeleteFunc(strings.Split(string(list), "\n"), func(line string) bool {
		return strings.HasPrefix(line, "-e ") || strings.Contains(line, " @ file:") && !strings.Contains(line, ".whl")
	})
}

// references matches a reference, in a requirements or lock file, to another such file or to the directory
// of a package.
var references = lazyregexp.New(`(?m)^\s*(?:-[rce]|--requirement|--constraint|--editable)[ =]*([^\s\[]+)|^(\.[^\s\[]*)|(?:editable|directory|path) = "([^"]+)"`)

// maxReferences is the maximum number of files that are searched for references, for one set of packages.
const maxReferences = 1000

// withReferences returns the given requirements or lock files, followed by all such files that they refer
// to, recursively.
func withReferences(files ...string) []string {
	for i := 0; i < len(files) && i < maxReferences; i++ {
		text, _ := readSmall(files[i]) // uv reports the error later
		for _, m := range references.FindAllStringSubmatch(string(text), -1) {
			file := absolute(filepath.Dir(files[i]), m[1]+m[2]+m[3])
			if isDir(file) {
				file = filepath.Join(file, "pyproject.toml")
			}
			if isFile(file) && !slices.Contains(files, file) {
				files = append(files, file)
			}
		}
	}
	return files
}

// absolute returns path resolved relative to dir.
func absolute(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}
