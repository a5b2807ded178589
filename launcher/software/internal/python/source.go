package python

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A pythonKind is a kind of source of Python packages.
type pythonKind int

const (
	uvLock       pythonKind = iota // uv.lock of a project
	standardLock                   // pylock.toml
	exported                       // the lock file of Poetry or a similar tool
	requirements                   // requirements.txt, or pyproject.toml without a lock
	scriptList                     // the inline list in a script (PEP 723)
	environment                    // a virtual environment
	commandLine                    // only the packages that the uv command line names
)

// A packageSource is a file, environment or command line that names Python packages.
type packageSource struct {
	o    *Finder
	kind pythonKind
	path string

	export *Export // set for the kind exported
	env    string  // the virtual environment that the command would use on this machine; may be empty, or not exist
	synced bool    // env has the packages that the command needs
}

func (s *packageSource) Label() string {
	if s.kind == commandLine {
		return "the command"
	}
	if s.kind == environment {
		return "the virtual environment " + filepath.Base(s.path)
	}
	return filepath.Base(s.path)
}

func (s *packageSource) Programs() source.Programs { return source.LanguagePrograms }

// text returns the content of the file that lists the packages, if there is one.
func (s *packageSource) text() ([]byte, error) {
	if s.kind == commandLine || s.kind == environment {
		return nil, nil
	}
	text, err := s.o.ReadText(s.path)
	if s.kind == scriptList {
		text = []byte(inlineMetadata(text))
	}
	return text, err
}

// Identify implements [source.Source].
func (s *packageSource) Identify(w io.Writer) error {
	text, err := s.text()
	if err != nil {
		return err
	}
	env, err := s.openEnv()
	if err != nil {
		return err
	}

	if s.export != nil {
		fmt.Fprintf(w, "%q\n", []any{s.export.Args, s.export.Own, s.o.ReadScript(s.export.Manifest)})
	}
	if s.resolvesAnew(string(text)) {
		fmt.Fprintln(w, "prefers installed versions")
	}
	uv := s.o.uv
	uv.Program = "" // leave the script's name out of the digest: all scripts of a project have the same packages
	uv.Dir = ""     // it only determines which lock file is used
	fmt.Fprintf(w, "%d python %s\n%d\n%s\n%+v %q\n", s.kind, s.version(), len(text), text, uv, s.selection())
	fmt.Fprintln(w, s.inProject(), s.synced, usesSystemPackages(s.env), s.envLinks(), s.systemVersions())
	lists, local := s.references()
	if own := s.ownPackage(); own != nil {
		local = append(local, Reference{own.Directory.Path, true})
	}
	s.o.identifyReferences(w, lists, local)
	return s.o.identifyEnv(w, env)
}

// systemVersions returns the versions of the packages that the command would use on this machine, if it would
// run there without an environment.
func (s *packageSource) systemVersions() map[string]string {
	hasEnvironment := s.kind == environment || s.kind == exported || s.o.uv.Is
	if hasEnvironment || s.o.Choice != "" {
		return nil
	}
	return pydist.Versions(s.o.systemPython().Dirs)
}

// listedRequirement matches a requirement in a list or in inline metadata. It captures the name, and the sign of a pin.
var listedRequirement = lazyregexp.New(`(?m)(?:^|["'])(\w[\w.-]*)(?:\[.*?\])? *(==)?`)

// resolvesAnew reports whether a list of packages may now resolve to a locally installed version, where older releases of
// Zorilla chose another. Hosts cache an installation under the name of its layer, so such a layer needs a new name. Other
// layers keep their names, because a new name makes the results of earlier sweeps outdated.
func (s *packageSource) resolvesAnew(text string) bool {
	if s.kind != scriptList && s.kind != requirements {
		return false
	}
	installed := s.systemVersions()
	return slices.ContainsFunc(listedRequirement.FindAllStringSubmatch(text, -1), func(m []string) bool {
		version := installed[pydist.Normalize(m[1])]
		wasIgnored := s.kind == scriptList || strings.Contains(version, "+")
		isPinned := m[2] != ""
		return version != "" && wasIgnored && !isPinned
	})
}

// inProject reports whether "uv run" would synchronize the environment with a project's lock file.
func (s *packageSource) inProject() bool {
	if s.kind == scriptList || s.kind == commandLine {
		return false
	}
	return s.o.Nearest("pyproject.toml") != "" || localfs.IsFile(filepath.Join(filepath.Dir(s.path), "pyproject.toml"))
}

// references returns the files that name the packages, and the local files and directories that packages come
// from. It omits the packages that are taken from the environment.
func (s *packageSource) references() (lists []string, local []Reference) {
	if !s.synced && s.hasList() {
		lists = append(lists, s.path)
	}
	lists, local = s.o.withReferences(append(lists, s.o.uv.WithFiles...)...)
	for _, requirement := range s.o.uv.With {
		for _, r := range referencesIn("", requirement) {
			local = append(local, Reference{Path: localfs.Absolute(s.o.Dir, r.Path)})
		}
	}
	return lists, local
}

// Supplies implements [source.Supplier].
func (s *packageSource) Supplies() (paths []string) {
	_, local := s.references()
	if s.synced && s.hasList() {
		_, installed := s.o.withReferences(s.path)
		local = append(local, installed...)
	}

	for _, r := range local {
		if localfs.IsFile(r.Path) {
			paths = append(paths, r.Path)
		}
	}
	return paths
}

// hasList reports whether the source is a lock or requirements file.
func (s *packageSource) hasList() bool {
	return s.kind == uvLock || s.kind == standardLock || s.kind == exported || s.kind == requirements
}

// defaultPython is the version for workers if this machine has no Python, and the project names no version.
const defaultPython = "3.12"

var minPython = lazyregexp.New(`(?m)^(?:# )?requires-python *= *["'] *[>~=]= *(3\.\d+)`)

// version returns the Python version for the workers. It is the version that the command uses on this
// machine, unless the source requires a newer one.
func (s *packageSource) version() string {
	version := s.o.uv.Python
	if s.synced {
		version = cmp.Or(s.o.environmentVersion(s.env), version)
	}
	isUnlocked := s.kind == requirements || s.kind == scriptList
	if version == "" && isUnlocked && s.o.loadsSystemPackages() {
		version = s.o.systemPython().Version // only tools such as uv and pyenv obey .python-version
	}
	if version == "" {
		version = cmp.Or(s.o.pythonVersion(), defaultPython)
	}
	text, _ := s.text()
	if m := lockedPython.FindSubmatch(text); m != nil && s.kind == exported {
		return supportedPython(version, string(m[1]))
	}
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

// pythonVersion returns the Python version that the command would use on this machine, such as "3.12", or
// "" if none is found.
func (finder *Finder) pythonVersion() string {
	if v := pydist.MinorVersion(filepath.Base(finder.Command[0])); v != "" {
		return v
	}
	for dir := finder.Dir; ; dir = filepath.Dir(dir) {
		pinned := pydist.MinorVersion(finder.ReadScript(filepath.Join(dir, ".python-version")))
		if v := cmp.Or(pinned, finder.environmentVersion(filepath.Join(dir, ".venv"))); v != "" {
			return v
		}
		if dir == finder.Root || dir == filepath.Dir(dir) {
			break
		}
	}
	if version := finder.systemPython().Version; version != "" {
		return version
	}
	return finder.describePython("python3", nil).Version // the command's PATH has no Python, but that of this process may
}

// environmentVersion returns the Python version of the virtual environment in dir, or "" if there is none.
func (finder *Finder) environmentVersion(dir string) string {
	for line := range strings.Lines(finder.settingsOf(dir)) {
		if name, value, ok := strings.Cut(line, "="); ok && strings.HasPrefix(strings.TrimSpace(name), "version") {
			return pydist.MinorVersion(value)
		}
	}
	return ""
}

// Plan implements [source.Source].
func (s *packageSource) Plan(p *source.Plan) error {
	w := s.o.Preparer(conda.NewPreparer(p))
	lists, local := s.references()
	if err := w.useUV(append(lists, s.path)); err != nil {
		return err
	}
	w.uv.reads = slices.DeleteFunc([]string{s.path, filepath.Join(filepath.Dir(s.path), "pyproject.toml")}, func(file string) bool {
		return !localfs.IsFile(file) || !s.o.Untrusted.MayRead(file)
	})

	version := s.version()
	set := w.newWheelSet(version)
	var err error
	if s.isLocked() {
		err = s.collect(set)
	} else {
		err = set.resolve(local, func() error { return s.collect(set) })
	}
	if err != nil {
		return err
	}

	const venv = install.Tree + "/venv"
	var flags []string
	if usesSystemPackages(s.env) {
		flags = append(flags, "--system-site-packages")
	}
	w.installSteps(venv, version, flags...)
	set.finish(venv)
	w.AddSteps(conda.PythonHookStep(venv))
	w.AddSteps(install.Step{Argv: []string{"sh", "-c", `chmod +x uvx && cp uv uvx "$0"`, install.Tree}})
	w.Recipe.Env = append(w.Recipe.Env, "PATH="+venv+"/bin:"+install.Tree+":{PATH}", "VIRTUAL_ENV="+venv, "UV_PROJECT_ENVIRONMENT="+venv,
		"UV_OFFLINE=1", "UV_PYTHON_DOWNLOADS=never", "UV_CACHE_DIR="+install.Cache, "UV_TOOL_DIR="+install.Cache+"/tools", "CONDA_PREFIX=", "PYTHONHOME=")
	if s.inProject() { // outside a project, uv warns about UV_NO_SYNC
		w.Recipe.Env = append(w.Recipe.Env, "UV_NO_SYNC=1")
	}

	if s.kind == scriptList || s.o.uv.Tool { // uv creates a separate environment for scripts and tools
		w.AddSteps(install.Step{Argv: []string{"sh", "-c", `mkdir -p wheels && cp -R wheels "$0"`, install.Tree}})
		w.Recipe.Env = append(w.Recipe.Env, "UV_FIND_LINKS="+install.Tree+"/wheels", "UV_NO_INDEX=1", "UV_PYTHON="+venv+"/bin/python")
	}
	for _, path := range s.envLinks() {
		w.Link(path, venv)
	}
	return w.Write("uvx", []byte("#!/bin/sh\nexec \"${0%x}\" tool run \"$@\"\n"))
}

// isLocked reports whether the versions of the source's packages are known without resolving them.
func (s *packageSource) isLocked() bool {
	hasVersions := s.kind == uvLock || s.kind == standardLock || s.kind == environment
	return hasVersions && len(s.o.uv.With)+len(s.o.uv.WithFiles) == 0
}

// IsUsers implements [source.UserChosen]. The flags of uv may come from a script of the project.
func (s *packageSource) IsUsers() bool {
	return s.kind == environment && s.o.IsUsersEnvironment(s.path) && s.isLocked() && len(s.o.uv.Index) == 0
}

// collect adds the source's packages to a set of wheels.
func (s *packageSource) collect(set *wheelSet) error {
	env, err := s.openEnv()
	if err != nil {
		return err
	}
	if !s.synced && s.o.environmentVersion(s.env) != set.version {
		env = new(pydist.Env) // uv would replace the environment
	}

	wanted, all, err := s.lock(set.Preparer, set.version)
	if err != nil {
		return err
	}
	if own := s.ownPackage(); own != nil && set.Untrusted {
		set.Warn(hint.Add(fmt.Sprintf("the project's own package %s is not installed, because its build would run on this machine", own.Name),
			"if you trust the project, add --build"))
	} else if own != nil {
		wanted = append(slices.DeleteFunc(wanted, func(p LockedPackage) bool { return p.Name == own.Name }), *own)
	}

	if wanted, err = set.addWith(wanted, env, set.version); err != nil {
		return err
	}

	s.compareList(set, wanted)
	if variant := env.Variant(); variant != "" {
		text := fmt.Sprintf("the virtual environment %s uses %s, but other machines get the standard Python %s", filepath.Base(env.Prefix), variant, set.version)
		set.Warn(hint.Add(text, "create a conda environment with that Python, and activate it"))
	}
	if usesSystemPackages(env.Prefix) {
		set.warnAboutBasePackages(env)
	}
	return errors.Join(set.addEnvironment(env, wanted, all, s.synced), set.addStrays(env))
}

// ownPackage returns the project beside a list of packages if it is a package itself, because such a list may not
// name it. It returns nil otherwise, and if the user chose a list that cannot name the project.
func (s *packageSource) ownPackage() *LockedPackage {
	dir := filepath.Dir(s.path)
	if s.export != nil && s.export.Own != "" {
		return &LockedPackage{Name: pydist.Normalize(s.export.Own), Directory: &LockedDirectory{Path: dir, Editable: true}}
	}
	isList := s.kind == requirements || s.kind == standardLock
	if !isList || (s.o.Choice != "" && filepath.Base(s.path) != "pyproject.toml") {
		return nil
	}
	p, err := s.o.readProject(filepath.Join(dir, "pyproject.toml"))
	if err != nil || !p.isPackage() {
		return nil
	}
	return &LockedPackage{Name: pydist.Normalize(p.Project.Name), Directory: &LockedDirectory{Path: dir, Editable: true}}
}

// offline holds the environment variables with which uv installs packages on a host.
var offline = []string{"UV_OFFLINE=1", "UV_PYTHON_DOWNLOADS=never", "UV_CACHE_DIR=" + install.Files + "/cache", "UV_NO_CONFIG=1", "NO_COLOR=1",
	"VIRTUAL_ENV=", "CONDA_PREFIX=", "PYTHONHOME=", "PYTHONPATH="}

// installSteps adds the recipe steps that create the environment venv from the set's wheels. The host uses its own
// Python of the given version, such as "3.12". A host that has none is sent one. The flags are passed to "uv venv".
func (prep *Preparer) installSteps(venv, version string, flags ...string) {
	prep.addUV()

	interpreter := version
	lacks := "Python " + version
	if slices.Contains(prep.Lacks, lacks) {
		const home = install.Tree + "/python"
		interpreter = home + "/bin/python" + version
		lacks = ""
		prep.Later(source.Size{Unsized: 1}, func() error {
			if err := prep.addInterpreter(version, home); err != nil {
				return hint.Errorf(fmt.Errorf("a host has no Python %s, and downloading one for it failed: %w", version, err),
					"to take Python and its packages from conda, add --packages none --with python=VERSION --with PACKAGE; or %s", source.SetupHint)
			}
			return nil
		})
	}

	prep.AddSteps(install.Step{Argv: []string{"./uv", "--version"}, Env: offline}) // a uv that does not start says nothing about Python
	prep.AddSteps(install.Step{Argv: append([]string{"./uv", "venv", "--no-project", "--python", interpreter, venv}, flags...), Env: offline, Lacks: lacks},
		install.Step{Argv: []string{"./uv", "pip", "sync", "--preview-features", "pylock", "--python", venv, "--compile-bytecode", "--link-mode", "hardlink", "pylock.toml"}, Env: offline})
}

// addInterpreter adds a version of Python to the set, and extends the recipe to install it in the directory home.
// It prefers uv's standalone build, which is smaller and needs no other tool. That build is on GitHub, which some
// networks block, so it falls back to the conda package.
func (prep *Preparer) addInterpreter(version, home string) error {
	dir, standaloneErr := prep.standalone(version)
	if standaloneErr == nil {
		prep.Add(dir, "python")
		prep.AddSteps(install.Step{Argv: []string{"cp", "-R", "python", home}})
		return nil
	}
	if err := noPythonDownloads().Check("Python"); err != nil {
		return err
	}
	list, err := prep.conda.SolveTool(conda.Request{Specs: []string{"python=" + version}})
	if err != nil {
		return errors.Join(standaloneErr, err)
	}
	return prep.conda.Install(list, home)
}

// standalone runs uv to download a Python that runs on any host of the platform, and returns its
// directory. If the user forbids such downloads, it returns only a Python that is in the cache.
func (prep *Preparer) standalone(version string) (string, error) {
	if !prep.Host.IsLinux() {
		return "", fmt.Errorf("no standalone Python %s exists for %v", version, prep.Host)
	}

	libc := "gnu"
	if prep.Host.Family == "musllinux" {
		libc = "musl"
	}
	dir := prep.Cache.Tool("python")
	name := fmt.Sprintf("cpython-%s-linux-%s-%s", version, prep.Host.Machine, libc)

	if noPythonDownloads() == "" {
		prep.Report("downloading Python " + version)
		fetcher := prep.uv.forUser().with("UV_PYTHON_DOWNLOADS=manual", "UV_HTTP_RETRIES=0")
		if _, err := fetcher.run(prep.Ctx, prep.Scratch, "python", "install", "--no-bin", "--install-dir", dir, name); err != nil {
			return "", err
		}
	}

	found, _ := filepath.Glob(filepath.Join(dir, fmt.Sprintf("cpython-%s.*-linux-%s-%s", version, prep.Host.Machine, libc)))
	if len(found) == 0 {
		return "", fmt.Errorf("uv has not installed %s", name)
	}
	return found[len(found)-1], nil
}
