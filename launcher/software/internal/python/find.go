// Package python implements the sources of Python packages: virtual environments, uv's projects, lock files, lists of
// requirements, and scripts with inline metadata. It resolves no versions itself, but runs uv. Hosts get wheels, and
// install them offline with uv.
package python

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// A Finder finds the Python packages of one command. Its exported methods that return a source are rules, which
// return nil if they do not apply.
type Finder struct {
	*source.Query
	uv     uvRun
	uvPath string       // the uv that checked the project; may be empty
	system *interpreter // cache of [Finder.systemPython]
}

// NewFinder returns the finder for a query. It returns an error if the command runs uv in several projects.
func NewFinder(q *source.Query) (o *Finder, err error) {
	o = &Finder{Query: q}
	o.uv, err = o.readUV()
	return o, err
}

// File is the rule for a lock file or list of requirements, which is recognized by its name.
func (finder *Finder) File(path string) source.Source {
	switch base := filepath.Base(path); {
	case base == "uv.lock":
		return &packageSource{o: finder, kind: uvLock, path: path}
	case base == "pylock.toml" || (strings.HasPrefix(base, "pylock.") && strings.HasSuffix(base, ".toml")):
		return &packageSource{o: finder, kind: standardLock, path: path}
	case strings.HasSuffix(base, ".txt") || strings.HasSuffix(base, ".in") || base == "pyproject.toml":
		return &packageSource{o: finder, kind: requirements, path: path}
	}
	return nil
}

// Unlisted is the rule for a project without a list of packages: a script's inline metadata, or else the project's
// .venv, or else the flags of uv.
func (finder *Finder) Unlisted() (source.Source, error) {
	script := finder.Script()
	env := finder.ProjectEnvironment()
	switch {
	case !finder.Calls.NeedPackages():
		return nil, nil
	case script != "":
		return &packageSource{o: finder, kind: scriptList, path: script}, nil
	case env != "":
		return finder.VirtualEnvironment(env), finder.checkInactive(env)
	case finder.uv.Is:
		return &packageSource{o: finder, kind: commandLine}, nil
	}
	return nil, nil
}

// RunsUVProject reports whether the command has "uv run" in a project, which ignores an active virtual environment.
func (finder *Finder) RunsUVProject() bool {
	return finder.uv.Is && !finder.uv.Tool && finder.uvProjectDir() != ""
}

// IsUsed reports whether the command is known to run Python, or a program of a virtual environment.
func (finder *Finder) IsUsed() bool {
	if source.Python.IsUsedBy(finder.Calls) || len(finder.namedEnvironments()) > 0 {
		return true
	}

	env := cmp.Or(finder.ActiveEnvironment(), finder.ProjectEnvironment())
	isInEnvironment := func(program string) bool {
		file := filepath.Join(BinOf(env), program)
		return localfs.IsFile(file) || localfs.IsFile(file+".exe")
	}
	return env != "" && slices.ContainsFunc(source.StartedPrograms(finder.Calls), isInEnvironment)
}

// UVCommand is the rule for a command that calls "uv run" or uvx.
func (finder *Finder) UVCommand() (source.Source, error) {
	script := finder.Script()
	switch {
	case !finder.uv.Is:
		return nil, nil
	case !finder.uv.Tool && script != "":
		return &packageSource{o: finder, kind: scriptList, path: script}, nil
	case finder.uv.Tool && !source.Python.HasWord(finder.Command[0]):
		return nil, nil // a shell may run other programs too
	case finder.uv.Tool:
		return &packageSource{o: finder, kind: commandLine}, nil
	}

	if project := finder.uvProjectDir(); project != "" {
		return finder.uvProject(project)
	}
	if dir := cmp.Or(finder.ActiveEnvironment(), finder.ProjectEnvironment()); dir != "" && !finder.uv.has("--isolated") {
		return finder.VirtualEnvironment(dir), nil
	}
	if finder.uv.NoProject && source.Python.HasWord(finder.Command[0]) {
		return &packageSource{o: finder, kind: commandLine}, nil
	}
	return nil, nil
}

// ActiveVirtualEnvironment is the rule for a command that would use a virtual environment on this machine.
func (finder *Finder) ActiveVirtualEnvironment() (source.Source, error) {
	dir := finder.ActiveEnvironment()
	if dir == "" || !finder.Calls.NeedPackages() {
		return nil, nil
	}
	return finder.VirtualEnvironment(dir), finder.checkNamedEnvironments()
}

// LockFiles are the names of the lock files of Python tools, in the order of preference.
var LockFiles = []string{"uv.lock", "pylock.toml", "poetry.lock", "pdm.lock", "Pipfile.lock"}

// NearestFile returns the path of the project's Python lock file or requirements.txt, or "".
func (finder *Finder) NearestFile() string {
	return finder.Nearest(slices.Concat(LockFiles, []string{"requirements.txt"})...)
}

// isVirtualEnvironment reports whether dir is a virtual environment.
func isVirtualEnvironment(dir string) bool {
	return dir != "" && localfs.IsFile(filepath.Join(dir, "pyvenv.cfg"))
}

// BinOf returns the directory with the programs of a virtual environment on this machine.
func BinOf(dir string) string {
	if runtime.GOOS == "windows" {
		return filepath.Join(dir, "Scripts")
	}
	return filepath.Join(dir, "bin")
}

// ProjectEnvironment returns the project's .venv, or "" if there is none.
func (finder *Finder) ProjectEnvironment() string {
	if cfg := finder.Nearest(filepath.Join(".venv", "pyvenv.cfg")); cfg != "" {
		return filepath.Dir(cfg)
	}
	return ""
}

// ActiveEnvironment returns the virtual environment that the command would use on this machine, or "" if it
// would use none. An environment that the command names comes before the one on the PATH.
func (finder *Finder) ActiveEnvironment() string {
	if named := finder.namedEnvironments(); len(named) > 0 {
		return named[0].dir
	}
	program, typed := finder.pythonInterpreter()
	dir := filepath.Dir(filepath.Dir(program))
	switch active := finder.Getenv("VIRTUAL_ENV"); {
	case program != "" && isVirtualEnvironment(dir):
		return dir
	case typed, program != "" && localfs.IsDir(filepath.Join(dir, "conda-meta")):
		return ""
	case isVirtualEnvironment(active): // pyenv-virtualenv puts only its shims on the PATH
		return active
	}
	return ""
}

var interpreterName = lazyregexp.New(`^python[0-9.]*(\.exe)?$`)

// pythonInterpreter returns the path of the Python interpreter that the command would start on this machine, or ""
// if there is none. The result typed is set if the command line has that path, and nothing searches the PATH.
func (finder *Finder) pythonInterpreter() (path string, typed bool) {
	var names []string
	for _, program := range finder.TypedPrograms() {
		switch base := filepath.Base(program); {
		case !interpreterName.MatchString(base): // another program
		case base == program:
			names = append(names, program)
		case path == "" && localfs.IsFile(finder.ProgramPath(program)):
			path = finder.ProgramPath(program)
		}
	}
	if path != "" && len(names) == 0 {
		return path, true
	}

	names = append(names, slices.DeleteFunc(finder.Calls.Programs(), func(name string) bool { return !interpreterName.MatchString(name) })...)
	for _, name := range append(names, "python3", "python") {
		if path := finder.ProgramPath(name); path != "" {
			return path, false
		}
	}
	return "", false
}

// A namedEnvironment is a virtual environment whose path occurs in a command or its scripts.
type namedEnvironment struct {
	dir      string
	typed    string // the path as it is written
	inScript bool   // a script has the path, so it is not rewritten for the workers
}

var (
	// createsEnvironment matches a command that creates a virtual environment.
	createsEnvironment = lazyregexp.New(`-m +venv\s|\bvirtualenv\s|\buv +venv\b`)
	// inBin matches the end of the path of a program in a virtual environment.
	inBin = lazyregexp.New(`[/\\](bin|Scripts)([/\\][^/\\]*)?$`)
)

// namedEnvironments returns the virtual environments that the command or its scripts activate or run programs
// from. It returns none for a script that creates its own environment.
func (finder *Finder) namedEnvironments() (list []namedEnvironment) {
	add := func(call command.Call, word string) {
		typed := inBin.ReplaceAllString(word, "")
		if typed == word {
			return
		}
		cfg := call.File(typed + "/pyvenv.cfg")
		if cfg == "" {
			return
		}

		dir := filepath.Dir(cfg)
		i := slices.IndexFunc(list, func(e namedEnvironment) bool { return e.dir == dir })
		if i < 0 {
			i = len(list)
			list = append(list, namedEnvironment{dir: dir, typed: typed})
		}
		list[i].inScript = list[i].inScript || call.Script != ""
	}

	add(finder.Calls[0], finder.Typed)
	for _, call := range finder.Calls {
		for _, word := range slices.Concat(call.Assigned, call.Words) {
			if path, ok := strings.CutPrefix(word, "PATH="); ok {
				word, _, _ = strings.Cut(path, ":")
			}
			add(call, word)
		}
	}
	if len(list) > 0 && createsEnvironment.MatchString(finder.Calls.Text()) {
		return nil
	}
	return list
}

// exportLine matches an exported variable in a shell script, and captures its name.
var exportLine = lazyregexp.New(`(?m)^\s*export +(\w+)`)

// standardVariables matches the variables that an unchanged activate script exports.
var standardVariables = lazyregexp.New(`^(VIRTUAL_ENV\w*|PATH|PS1|SCRIPT_PATH|PYTHONHOME|TCL_LIBRARY|TK_LIBRARY|PKG_CONFIG_PATH)$`)

// checkNamedEnvironments reports the uses of virtual environments that work only on this machine. It returns an error
// for those that would change a result without a failure.
func (finder *Finder) checkNamedEnvironments() error {
	named := finder.namedEnvironments()
	if len(named) == 0 || !finder.HasOtherMachines() {
		return nil
	}

	first := named[0]
	for _, other := range named[1:] {
		text := fmt.Sprintf("the command uses the virtual environments %s and %s, but only the first is sent", first.typed, other.typed)
		const advice = "use one zorilla run for each environment"
		// A shell continues in the first environment if the script of the second is missing. A site may have one that is
		// outside the project.
		_, inProject := finder.InCopy(other.dir)
		if inProject && finder.switchesTo(other) {
			return hint.Errorf(errors.New(text), advice)
		}
		finder.Warn(hint.Add(text, advice))
	}

	_, inProject := finder.InCopy(first.dir)
	relative := !filepath.IsAbs(first.typed) && !strings.HasPrefix(first.typed, "~")
	if !(inProject && relative) && first.inScript {
		text := fmt.Sprintf("a script names %s, but other machines get that virtual environment at another path", first.typed)
		finder.Warn(hint.Add(text, fmt.Sprintf("remove the path from the script, and run %s before zorilla", usershell.Current().Activate(BinOf(first.dir)))))
	}

	if !strings.Contains(finder.Calls.Text(), "bin/activate") {
		return nil
	}
	script := finder.ReadScript(filepath.Join(BinOf(first.dir), "activate")) // a missing script exports nothing
	var names []string
	for _, m := range exportLine.FindAllStringSubmatch(script, -1) {
		if !finder.Sets(m[1]) && !standardVariables.MatchString(m[1]) {
			names = append(names, m[1])
		}
	}
	problem := fmt.Sprintf("other machines do not get the variables that were added to %s/bin/activate", first.typed)
	return finder.Check(source.UnsentVariables(problem, "add --env NAME=VALUE, or set them in your own script", names...))
}

// switchesTo reports whether the command always activates an environment. An activation that directly follows another
// does not count, because it may be an alternative after "||".
func (finder *Finder) switchesTo(env namedEnvironment) bool {
	followsActivation := false
	for _, call := range finder.Calls {
		isSource := call.Words[0] == "source" || call.Words[0] == "."
		activates := isSource && len(call.Words) > 1 && strings.HasSuffix(call.Words[1], "bin/activate")
		isCertain := !call.Conditional && !followsActivation
		if activates && isCertain && call.Words[1] == env.typed+"/bin/activate" {
			return true
		}
		followsActivation = activates
	}
	return false
}

// Script returns the path of the command's Python script if it lists its own packages (PEP 723), and ""
// otherwise.
func (finder *Finder) Script() string {
	scripts := []string{finder.uv.Program} // only a script that uv runs directly counts: "uv run python x.py" ignores the list
	if !finder.uv.Is {
		// The command has the workers' path, which differs for a script outside the project.
		scripts = []string{firstScript(finder.Command), firstScript(finder.Calls[0].Words)}
	}

	for _, script := range scripts {
		file := localfs.Absolute(finder.Dir, script)
		if text, err := finder.ReadText(file); err == nil && inlineMetadata(text) != "" {
			return file
		}
	}
	return ""
}

// firstScript returns the first word that names a Python script, or "".
func firstScript(words []string) string {
	if i := slices.IndexFunc(words, func(word string) bool { return strings.HasSuffix(word, ".py") }); i >= 0 {
		return words[i]
	}
	return ""
}

// inlineMetadata returns the inline metadata (PEP 723) of a script, or "" if the script lists no dependencies.
func inlineMetadata(script []byte) string {
	text := "\n" + strings.ReplaceAll(string(script), "\r\n", "\n") + "\n"
	_, rest, ok := strings.Cut(text, "\n# /// script\n")
	if !ok {
		return ""
	}
	list, _, ok := strings.Cut("\n"+rest, "\n# ///\n")
	if !ok || !strings.Contains(list, "dependencies") {
		return ""
	}
	return list
}
