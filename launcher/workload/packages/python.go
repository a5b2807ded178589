package packages

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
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
	env      string    // the virtual environment that the command would use on this machine; may be empty, or not exist
	synced   bool      // env has the packages that the command needs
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

// text returns the content of the file that lists the packages, if there is one.
func (s *pythonSource) text() ([]byte, error) {
	if s.kind == commandLine || s.kind == environment {
		return nil, nil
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
	if s.toolLock != nil {
		s.toolLock.identify(w)
	}
	uv := s.o.uv
	uv.Program = "" // leave the script's name out of the digest: all scripts of a project have the same packages
	uv.Dir = ""     // it only determines which lock file is used
	fmt.Fprintf(w, "%d python %s\n%d\n%s\n%+v %q\n", s.kind, s.version(), len(text), text, uv, s.selection())
	fmt.Fprintln(w, s.inProject(), s.synced, usesSystemPackages(s.env), s.envLinks(), s.systemVersions())
	lists, local := s.references()
	s.o.identifyReferences(w, lists, local)
	env, err := s.openEnv()
	if err != nil {
		return err
	}
	return s.o.identifyEnv(w, env)
}

// systemVersions returns the versions of the packages that the command would use on this machine, if it would
// run there without an environment.
func (s *pythonSource) systemVersions() map[string]string {
	if s.kind == environment || s.o.uv.Is || s.o.tool != nil || s.o.Choice != "" {
		return nil
	}
	return pydist.Versions(s.o.systemPython().Dirs)
}

// inProject reports whether "uv run" would synchronize the environment with a project's lock file.
func (s *pythonSource) inProject() bool {
	return s.kind != scriptList && s.kind != commandLine && (s.o.nearest("pyproject.toml") != "" || isFile(filepath.Join(filepath.Dir(s.path), "pyproject.toml")))
}

// references returns the files that name the packages, and the local files and directories that packages come
// from. It omits the packages that are taken from the environment.
func (s *pythonSource) references() (lists []string, local []reference) {
	if !s.synced && (s.kind == uvLock || s.kind == standardLock || s.kind == requirements) {
		lists = append(lists, s.path)
	}
	lists, local = withReferences(append(lists, s.o.uv.WithFiles...)...)
	if own := s.ownPackage(); own != nil {
		local = append(local, reference{own.Directory.Path, true})
	}
	if s.toolLock != nil {
		local = append(local, s.toolLock.references()...)
	}
	for _, requirement := range s.o.uv.With {
		for _, r := range referencesIn("", requirement) {
			local = append(local, reference{path: absolute(s.o.Dir, r.path)})
		}
	}
	return lists, local
}

// defaultPython is the version for workers if this machine has no Python, and the project names no version.
const defaultPython = "3.12"

var minPython = lazyregexp.New(`(?m)^(?:# )?requires-python *= *["'] *[>~=]= *(3\.\d+)`)

// version returns the Python version for the workers. It is the version that the command uses on this
// machine, unless the source requires a newer one.
func (s *pythonSource) version() string {
	version := s.o.uv.Python
	if s.synced {
		version = cmp.Or(environmentVersion(s.env), version)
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
		pinned := minorVersion.FindString(readScript(filepath.Join(dir, ".python-version")))
		if v := cmp.Or(pinned, environmentVersion(filepath.Join(dir, ".venv"))); v != "" {
			return v
		}
		if dir == o.Root || dir == filepath.Dir(dir) {
			break
		}
	}
	if version := o.systemPython().Version; version != "" {
		return version
	}
	return o.describePython("python3", nil).Version // the command's PATH has no Python, but that of this process may
}

// environmentVersion returns the Python version of the virtual environment in dir, or "" if there is none.
func environmentVersion(dir string) string {
	for line := range strings.Lines(readScript(filepath.Join(dir, "pyvenv.cfg"))) {
		if name, value, ok := strings.Cut(line, "="); ok && strings.HasPrefix(strings.TrimSpace(name), "version") {
			return minorVersion.FindString(value)
		}
	}
	return ""
}

// prepare implements [source].
func (s *pythonSource) prepare(w *preparation) error {
	lists, _ := s.references()
	if err := w.useUV(append(lists, s.path)); err != nil {
		return err
	}
	const venv = install.Tree + "/venv"
	version := s.version()
	after, err := w.addWheels(version, venv, s.collect)
	if err != nil || w.planOnly {
		return err
	}
	var flags []string
	if usesSystemPackages(s.env) {
		flags = append(flags, "--system-site-packages")
	}
	if err := w.installSteps(venv, version, version, flags...); err != nil {
		return err
	}
	w.recipe.Steps = append(w.recipe.Steps, after...)
	w.recipe.Steps = append(w.recipe.Steps, pythonHookStep(venv))
	w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"sh", "-c", `chmod +x uvx && cp uv uvx "$0"`, install.Tree}})
	w.recipe.Env = append(w.recipe.Env, "PATH="+venv+"/bin:"+install.Tree+":{PATH}", "VIRTUAL_ENV="+venv, "UV_PROJECT_ENVIRONMENT="+venv,
		"UV_OFFLINE=1", "UV_PYTHON_DOWNLOADS=never", "UV_CACHE_DIR="+install.Cache, "UV_TOOL_DIR="+install.Cache+"/tools", "CONDA_PREFIX=", "PYTHONHOME=")
	if s.inProject() { // outside a project, uv warns about UV_NO_SYNC
		w.recipe.Env = append(w.recipe.Env, "UV_NO_SYNC=1")
	}
	hasWheels := slices.ContainsFunc(w.set.Files, func(f File) bool { return strings.HasPrefix(f.Dst, "wheels/") })
	if (s.kind == scriptList || s.o.uv.Tool) && hasWheels { // uv creates a separate environment for scripts and tools
		w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"cp", "-R", "wheels", install.Tree + "/wheels"}})
		w.recipe.Env = append(w.recipe.Env, "UV_FIND_LINKS="+install.Tree+"/wheels", "UV_NO_INDEX=1", "UV_PYTHON="+venv+"/bin/python")
	}
	for _, path := range s.envLinks() {
		w.link(path, venv)
	}
	return w.write("uvx", []byte("#!/bin/sh\nexec \"${0%x}\" tool run \"$@\"\n"))
}

// collect adds the source's packages to a set of wheels.
func (s *pythonSource) collect(set *wheelSet) error {
	env, err := s.openEnv()
	if err != nil {
		return err
	}
	if !s.synced && environmentVersion(s.env) != set.version {
		env = new(pydist.Env) // uv would replace the environment
	}
	wanted, all, err := s.lock(set.preparation, set.version)
	if err != nil {
		return err
	}
	if own := s.ownPackage(); own != nil && set.untrusted {
		set.warn(hint.Add(fmt.Sprintf("the project's own package %s is not installed, because its build would run outside the sandbox", own.Name),
			"if you trust the project, add --build"))
	} else if own != nil {
		wanted = append(slices.DeleteFunc(wanted, func(p lockedPackage) bool { return p.Name == own.Name }), *own)
	}
	if wanted, err = set.addWith(wanted, env, set.version); err != nil {
		return err
	}
	set.warnAboutOtherVersions(wanted, s.systemVersions())
	if variant := env.Variant(); variant != "" {
		text := fmt.Sprintf("the virtual environment %s uses %s, but other machines get the standard Python %s", filepath.Base(env.Prefix), variant, set.version)
		set.warn(hint.Add(text, "create a conda environment with that Python, and activate it"))
	}
	if usesSystemPackages(env.Prefix) {
		set.warnAboutBasePackages(env)
	}
	return errors.Join(set.addEnvironment(env, wanted, all, s.synced), set.addStrays(env))
}

// ownPackage returns the project beside a list of packages if it is a package itself, because such a list may not
// name it. It returns nil otherwise, and if the user chose a list that cannot name the project.
func (s *pythonSource) ownPackage() *lockedPackage {
	if s.toolLock != nil {
		return nil // the tool's settings decide whether the project is installed
	}
	dir := filepath.Dir(s.path)
	if s.kind != requirements && s.kind != standardLock || s.o.Choice != "" && filepath.Base(s.path) != "pyproject.toml" {
		return nil
	}
	p, err := readProject(filepath.Join(dir, "pyproject.toml"))
	if err != nil || !p.isPackage() {
		return nil
	}
	return &lockedPackage{Name: pydist.Normalize(p.Project.Name), Directory: &lockedDirectory{Path: dir, Editable: true}}
}

// link makes the recipe create a symbolic link in each worker's directory.
func (w *preparation) link(path, target string) {
	if w.recipe.Links == nil {
		w.recipe.Links = make(map[string]string)
	}
	w.recipe.Links[path] = target
}

// offline holds the environment variables with which uv installs packages on a host.
var offline = []string{"UV_OFFLINE=1", "UV_PYTHON_DOWNLOADS=never", "UV_CACHE_DIR=" + install.Files + "/cache", "UV_NO_CONFIG=1", "NO_COLOR=1",
	"VIRTUAL_ENV=", "CONDA_PREFIX=", "PYTHONHOME=", "PYTHONPATH="}

// installSteps adds the recipe steps that create the environment venv from the set's wheels. The host uses
// a Python of its own that matches interpreter, such as "3.12" or ">=3.10". A host that has none is sent a
// Python of the given version. The flags are passed to "uv venv".
func (w *preparation) installSteps(venv, interpreter, version string, flags ...string) error {
	uv, err := w.uvFor()
	if err != nil {
		return err
	}
	w.add(uv, "uv")
	lacks := "Python " + version
	if slices.Contains(w.lacks, lacks) {
		const home = install.Tree + "/python"
		if err := w.addInterpreter(version, home); err != nil {
			return hint.Errorf(fmt.Errorf("a host has no Python %s, and downloading one for it failed: %w", version, err),
				"to take Python and its packages from conda, add --packages none --with python=VERSION --with PACKAGE; or %s", setupHint)
		}
		lacks = ""
		interpreter = home + "/bin/python" + version
	}
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: append([]string{"./uv", "venv", "--no-project", "--python", interpreter, venv}, flags...), Env: offline, Lacks: lacks},
		install.Step{Argv: []string{"./uv", "pip", "sync", "--preview-features", "pylock", "--python", venv, "--compile-bytecode", "--link-mode", "hardlink", "pylock.toml"}, Env: offline})
	return nil
}

// addInterpreter adds a version of Python to the set, and extends the recipe to install it in the directory home.
// It prefers uv's standalone build, which is smaller and needs no other tool. That build is on GitHub, which some
// networks block, so it falls back to the conda package.
func (w *preparation) addInterpreter(version, home string) error {
	dir, standaloneErr := w.standalone(version)
	if standaloneErr == nil {
		w.add(dir, "python")
		w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"cp", "-R", "python", home}})
		return nil
	}
	if err := noPythonDownloads().check("Python"); err != nil {
		return err
	}
	list, err := w.solveConda(condaRequest{Specs: []string{"python=" + version}})
	if err != nil {
		return errors.Join(standaloneErr, err)
	}
	return w.addConda(list, home)
}

// standalone runs uv to download a Python that runs on any host of the platform, and returns its
// directory. If the user forbids such downloads, it returns only a Python that is in the cache.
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
	if noPythonDownloads() == "" {
		w.report("downloading Python " + version)
		fetcher := &tool{path: w.uv.path, env: append(slices.Clone(w.uv.env), "UV_PYTHON_DOWNLOADS=manual", "UV_HTTP_RETRIES=0")}
		if _, err := fetcher.run(w.ctx, w.dir, "python", "install", "--no-bin", "--install-dir", dir, name); err != nil {
			return "", err
		}
	}
	found, _ := filepath.Glob(filepath.Join(dir, fmt.Sprintf("cpython-%s.*-linux-%s-%s", version, w.platform.machine, libc)))
	if len(found) == 0 {
		return "", fmt.Errorf("uv has not installed %s", name)
	}
	return found[len(found)-1], nil
}
