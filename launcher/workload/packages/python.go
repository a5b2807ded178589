package packages

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A pythonKind is a kind of source of Python packages.
type pythonKind int

const (
	uvLock       pythonKind = iota // uv.lock of a project
	standardLock                   // pylock.toml
	requirements                   // requirements.txt, or pyproject.toml without a lock
	scriptList                     // the inline list in a script (PEP 723)
	environment                    // a virtual environment
	commandLine                    // only the packages that the uv command line names
)

// A pythonSource is a file, environment or command line that names Python packages.
type pythonSource struct {
	o    *Options
	kind pythonKind
	path string

	toolLock *toolLock // set if a standardLock is the lock file of Poetry or a similar tool
}

func (s *pythonSource) label() string {
	if s.kind == commandLine {
		return "the command"
	}
	if s.kind == environment {
		return "the virtual environment " + filepath.Base(s.path)
	}
	return filepath.Base(s.path)
}

func (s *pythonSource) programs() Programs { return LanguagePrograms }

// text returns the content of the file that lists the packages. For a virtual environment, it returns the
// list of dist-info directories.
func (s *pythonSource) text() ([]byte, error) {
	if s.kind == commandLine {
		return nil, nil
	}
	if s.kind == environment {
		return []byte(strings.Join(distInfos(s.path), "\n")), nil
	}
	text, err := readSmall(s.path)
	if s.kind == scriptList {
		text = []byte(inlineMetadata(text))
	}
	return text, err
}

// identify implements [source].
func (s *pythonSource) identify(w io.Writer) error {
	text, err := s.text()
	if err != nil {
		return err
	}
	own, err := s.localPackages()
	if err != nil {
		return err
	}
	if s.toolLock != nil {
		s.toolLock.identify(w)
	}
	uv := s.o.uv
	uv.Program = "" // leave the script's name out of the digest: all scripts of a project have the same packages
	fmt.Fprintf(w, "%d python %s\n%d\n%s%+v\n%+v %q %v\n", s.kind, s.version(), len(text), text, own, uv, s.selection(), s.inProject())
	for _, file := range s.lists() {
		text, _ := readSmall(file) // uv reports the error later
		at, _ := filepath.Rel(s.o.Root, file)
		fmt.Fprintf(w, "%q %s\n", at, sumOf(text))
	}
	return nil
}

// inProject reports whether "uv run" would synchronize the environment with a project's lock file.
func (s *pythonSource) inProject() bool {
	return s.kind != scriptList && s.kind != commandLine && (s.o.nearest("pyproject.toml") != "" || isFile(filepath.Join(filepath.Dir(s.path), "pyproject.toml")))
}

// lists returns the files that name the packages.
func (s *pythonSource) lists() (files []string) {
	if s.kind == uvLock || s.kind == standardLock || s.kind == requirements {
		files = append(files, s.path)
	}
	for _, file := range s.o.uv.WithFiles {
		files = append(files, absolute(s.o.Dir, file))
	}
	return withReferences(files...)
}

// defaultPython is the default Python version.
const defaultPython = "3.12"

var minPython = lazyregexp.New(`(?m)^(?:# )?requires-python *= *["'] *[>~=]= *(3\.\d+)`)

// version returns the Python version for the workers. It is the version that the command uses on this
// machine, unless the source requires a newer one.
func (s *pythonSource) version() string {
	version := s.o.uv.Python
	if version == "" && s.kind == environment {
		cfg, _ := readSmall(filepath.Join(s.path, "pyvenv.cfg"))
		version = environmentVersion(string(cfg))
	}
	if version == "" {
		version = cmp.Or(s.o.pythonVersion(), defaultPython)
	}
	if s.toolLock != nil {
		return supportedPython(version, s.toolLock.Python)
	}
	text, _ := s.text()
	if m := minPython.FindSubmatch(text); m != nil && minorOf(string(m[1])) > minorOf(version) {
		return string(m[1])
	}
	return version
}

// minorOf returns 12 for "3.12".
func minorOf(version string) int {
	minor, _ := strconv.Atoi(strings.TrimPrefix(version, "3."))
	return minor
}

var minorVersion = lazyregexp.New(`3\.(\d+)`)

// pythonVersion returns the Python version that the command would use on this machine, such as "3.12", or
// "" if none is found.
func (o *Options) pythonVersion() string {
	if v := minorVersion.FindString(filepath.Base(o.Command[0])); v != "" {
		return v
	}
	for dir := o.Dir; ; dir = filepath.Dir(dir) {
		if text, err := readSmall(filepath.Join(dir, ".python-version")); err == nil {
			if v := minorVersion.FindString(string(text)); v != "" {
				return v
			}
		}
		if text, err := os.ReadFile(filepath.Join(dir, ".venv", "pyvenv.cfg")); err == nil {
			if v := environmentVersion(string(text)); v != "" {
				return v
			}
		}
		if dir == o.Root || dir == filepath.Dir(dir) {
			break
		}
	}
	for _, python := range []string{"python3", "python"} {
		cmd := exec.Command(python, "-c", "import sys; print('%d.%d' % sys.version_info[:2])")
		cmd.Dir = o.Dir
		if out, err := cmd.Output(); err == nil {
			return minorVersion.FindString(string(out))
		}
	}
	return ""
}

// environmentVersion returns the Python version in the text of a virtual environment's pyvenv.cfg.
func environmentVersion(cfg string) string {
	for line := range strings.Lines(cfg) {
		if name, value, ok := strings.Cut(line, "="); ok && strings.HasPrefix(strings.TrimSpace(name), "version") {
			return minorVersion.FindString(value)
		}
	}
	return ""
}

// prepare implements [source].
func (s *pythonSource) prepare(w *preparation) (err error) {
	if w.uv, err = w.cache.uv(w.ctx, w.report); err != nil {
		return err
	}
	w.useRegistries(s.lists())
	version := s.version()
	list, err := s.lock(w, version)
	if err == nil {
		list, err = w.addWith(list, version)
	}
	if err != nil {
		return err
	}
	own, err := s.localPackages()
	if err != nil {
		return err
	}
	if err := w.addPython(list, own, version); err != nil || w.planOnly {
		return err
	}
	const venv = install.Tree + "/venv"
	if err := w.installSteps(venv, version, version); err != nil {
		return err
	}
	w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"sh", "-c", `chmod +x uvx && cp uv uvx "$0"`, install.Tree}})
	w.recipe.Env = append(w.recipe.Env, "PATH="+venv+"/bin:"+install.Tree+":{PATH}", "VIRTUAL_ENV="+venv, "UV_PROJECT_ENVIRONMENT="+venv,
		"UV_OFFLINE=1", "UV_PYTHON_DOWNLOADS=never", "UV_CACHE_DIR="+install.Cache, "UV_TOOL_DIR="+install.Cache+"/tools", "CONDA_PREFIX=", "PYTHONHOME=")
	if s.inProject() { // outside a project, uv warns about UV_NO_SYNC
		w.recipe.Env = append(w.recipe.Env, "UV_NO_SYNC=1")
	}
	if (s.kind == scriptList || s.o.uv.Tool) && len(list) > 0 { // uv creates a separate environment for scripts and tools
		w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"cp", "-R", "wheels", install.Tree + "/wheels"}})
		w.recipe.Env = append(w.recipe.Env, "UV_FIND_LINKS="+install.Tree+"/wheels", "UV_NO_INDEX=1", "UV_PYTHON="+venv+"/bin/python")
	}
	return w.write("uvx", []byte("#!/bin/sh\nexec \"${0%x}\" tool run \"$@\"\n"))
}

// addPython adds the wheels of the packages to the set, together with a lock file that lists them.
func (w *preparation) addPython(list []lockedPackage, own []localPackage, version string) error {
	for _, p := range list {
		if p.Directory != nil {
			one, err := localPackageOf(w.opts.Root, p.Directory.Path, p.Name)
			if err != nil {
				return err
			}
			own = append(slices.DeleteFunc(own, func(o localPackage) bool { return o.Name == one.Name }), *one)
		}
	}
	wheels, err := w.choose(list, minorOf(version))
	if err != nil {
		return err
	}
	if w.planOnly {
		w.planFetch(wheels)
		return nil
	}
	if err := w.fetch(wheels); err != nil {
		return err
	}
	sent := pylock{Version: "1.0", Creator: "zorilla"}
	for _, a := range wheels {
		name := a.fileName()
		parts := strings.SplitN(name, "-", 3)
		w.add(w.cache.fileOf(a), "wheels/"+name)
		sent.Packages = append(sent.Packages, lockedPackage{Name: strings.ToLower(strings.ReplaceAll(parts[0], "_", "-")), Version: parts[1],
			Wheels: []artefact{{Path: "wheels/" + name, Hashes: a.Hashes}}})
	}
	for _, one := range own {
		p, err := w.addLocal(&one)
		if err != nil {
			return err
		}
		sent.Packages = append(sent.Packages, p)
	}
	text, err := toml.Marshal(sent)
	if err != nil {
		return err
	}
	return w.write("pylock.toml", text)
}

// choose returns the wheel of each package that fits the platform best.
func (w *preparation) choose(list []lockedPackage, minor int) (wheels []artefact, err error) {
	var errs []error
	for _, p := range list {
		if p.Archive != nil && strings.HasSuffix(p.Archive.fileName(), ".whl") {
			p.Wheels, p.Archive = []artefact{*p.Archive}, nil
		}
		switch wheel, ok := best(p.Wheels, w.platform, minor); {
		case p.Directory != nil:
		case ok:
			wheels = append(wheels, wheel)
		case !w.opts.Build:
			errs = append(errs, noWheel(p, w.platform, minor))
		case !w.planOnly:
			wheel, err := w.build(p, minor)
			wheels, errs = append(wheels, wheel), append(errs, err)
		}
	}
	return wheels, errors.Join(errs...)
}

// Hints that several errors share.
const (
	buildHint = "add --build to build packages without a wheel on this machine"
	setupHint = "load it at the site, for example with --set 'setup=module load NAME'"
)

// noWheel returns the error for a package that has no wheel for a platform.
func noWheel(p lockedPackage, on platform, minor int) error {
	name := strings.TrimSpace(p.Name + " " + p.Version)
	if len(p.Wheels) == 0 {
		return hint.Errorf(fmt.Errorf("%s has no wheel, so it must be built from source", name), buildHint)
	}
	return hint.Errorf(fmt.Errorf("%s has no wheel for Python 3.%d on %v", name, minor, on), "try another version of %s", p.Name)
}

// offline holds the environment variables with which uv installs packages on a host.
var offline = []string{"UV_OFFLINE=1", "UV_PYTHON_DOWNLOADS=never", "UV_CACHE_DIR=" + install.Files + "/cache", "UV_NO_CONFIG=1", "NO_COLOR=1",
	"VIRTUAL_ENV=", "CONDA_PREFIX=", "PYTHONHOME=", "PYTHONPATH="}

// installSteps adds the recipe steps that create the environment venv from the set's wheels. The host uses
// a Python of its own that matches interpreter, such as "3.12" or ">=3.10". A host that has none is sent a
// Python of the given version.
func (w *preparation) installSteps(venv, interpreter, version string) error {
	uv, err := w.uvFor()
	if err != nil {
		return err
	}
	w.add(uv, "uv")
	lacks := "Python " + version
	if slices.Contains(w.lacks, lacks) {
		home, err := w.standalone(version)
		if err != nil {
			return hint.Errorf(fmt.Errorf("a host has no Python %s, and downloading one for it failed: %w", version, err), setupHint)
		}
		w.add(home, "python")
		w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"cp", "-R", "python", install.Tree + "/python"}})
		lacks, interpreter = "", install.Tree+"/python/bin/python"+version
	}
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: []string{"./uv", "venv", "--no-project", "--python", interpreter, venv}, Env: offline, Lacks: lacks},
		install.Step{Argv: []string{"./uv", "pip", "sync", "--preview-features", "pylock", "--python", venv, "--compile-bytecode", "--link-mode", "hardlink", "pylock.toml"}, Env: offline})
	return nil
}

// localPackages returns the project itself if it is a Python package, because a requirements file or an
// environment may not list it.
func (s *pythonSource) localPackages() ([]localPackage, error) {
	dir := filepath.Dir(s.path)
	switch s.kind {
	case uvLock, scriptList, commandLine:
		return nil, nil
	case environment:
		dir = s.o.Root
	}
	p, err := localPackageOf(s.o.Root, dir, "")
	switch {
	case p != nil:
		return []localPackage{*p}, nil
	case s.o.Choice != "": // the user chose the packages explicitly, so ignore the error
		return nil, nil
	}
	return nil, err
}

// standalone runs uv to download a Python that runs on any host of the platform, and returns its
// directory.
func (w *preparation) standalone(version string) (string, error) {
	if !w.platform.linux() {
		return "", fmt.Errorf("no standalone Python %s exists for %v", version, w.platform)
	}
	libc := "gnu"
	if w.platform.family == "musllinux" {
		libc = "musl"
	}
	dir := w.cache.join(toolsName, "python")
	name := fmt.Sprintf("cpython-%s-linux-%s-%s", version, w.platform.machine, libc)
	w.report("downloading Python " + version)
	fetcher := &tool{path: w.uv.path, env: append(slices.Clone(w.uv.env), "UV_PYTHON_DOWNLOADS=manual")}
	if _, err := fetcher.run(w.ctx, w.dir, "python", "install", "--no-bin", "--install-dir", dir, name); err != nil {
		return "", err
	}
	found, _ := filepath.Glob(filepath.Join(dir, fmt.Sprintf("cpython-%s.*-linux-%s-%s", version, w.platform.machine, libc)))
	if len(found) == 0 {
		return "", errors.New("uv python install succeeded, but installed no Python")
	}
	return found[len(found)-1], nil
}
