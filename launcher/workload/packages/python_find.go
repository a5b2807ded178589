package packages

import (
	"cmp"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
)

// uvCommand is the rule for a command that calls "uv run" or uvx.
func (o *Options) uvCommand() (source, error) {
	script := o.script()
	switch {
	case !o.uv.Is:
		return nil, nil
	case !o.uv.Tool && script != "":
		return &pythonSource{o: o, kind: scriptList, path: script}, nil
	case o.uv.Tool && !inPython.hasWord(o.Command[0]):
		return nil, nil // a shell may run other programs too
	case o.uv.Tool:
		return &pythonSource{o: o, kind: commandLine}, nil
	}
	if project := o.uvProjectDir(); project != "" {
		return o.uvProject(project)
	}
	if dir := cmp.Or(o.activeEnvironment(), o.projectEnvironment()); dir != "" && !o.uv.has("--isolated") {
		return o.virtualEnvironment(dir), nil
	}
	if o.uv.NoProject && inPython.hasWord(o.Command[0]) {
		return &pythonSource{o: o, kind: commandLine}, nil
	}
	return nil, nil
}

// activeVirtualEnvironment is the rule for a command that would use a virtual environment on this machine.
func (o *Options) activeVirtualEnvironment() (source, error) {
	dir := o.activeEnvironment()
	if dir == "" || !o.Calls.NeedPackages() {
		return nil, nil
	}
	o.warnAboutNamedEnvironments()
	return o.virtualEnvironment(dir), nil
}

// pythonLockFiles are the names of the lock files of Python tools, in the order of preference.
var pythonLockFiles = []string{"uv.lock", "pylock.toml", "poetry.lock", "pdm.lock", "Pipfile.lock"}

// nearestPythonFile returns the path of the project's Python lock file or requirements.txt, or "".
func (o *Options) nearestPythonFile() string {
	return o.nearest(slices.Concat(pythonLockFiles, []string{"requirements.txt"})...)
}

// pythonFiles is the rule for the files of a project that specify Python packages.
func (o *Options) pythonFiles() (source, error) {
	if !o.Calls.NeedPackages() {
		return nil, nil
	}
	if path := o.nearestPythonFile(); path != "" && (o.usesPython() || o.mayNeedInstallation()) {
		return o.named(path)
	}
	if script := o.script(); script != "" {
		return &pythonSource{o: o, kind: scriptList, path: script}, nil
	}
	if dir := o.projectEnvironment(); dir != "" {
		return o.virtualEnvironment(dir), nil
	}
	if o.uv.Is {
		return &pythonSource{o: o, kind: commandLine}, nil
	}
	return nil, nil
}

// isVirtualEnvironment reports whether dir is a virtual environment.
func isVirtualEnvironment(dir string) bool {
	return dir != "" && isFile(filepath.Join(dir, "pyvenv.cfg"))
}

// binOf returns the directory with the programs of a virtual environment on this machine.
func binOf(dir string) string {
	if runtime.GOOS == "windows" {
		return filepath.Join(dir, "Scripts")
	}
	return filepath.Join(dir, "bin")
}

// projectEnvironment returns the project's .venv, or "" if there is none.
func (o *Options) projectEnvironment() string {
	if cfg := o.nearest(filepath.Join(".venv", "pyvenv.cfg")); cfg != "" {
		return filepath.Dir(cfg)
	}
	return ""
}

// activeEnvironment returns the virtual environment that the command would use on this machine, or "" if it
// would use none. An environment that the command names comes before the one on the PATH.
func (o *Options) activeEnvironment() string {
	if named := o.namedEnvironments(); len(named) > 0 {
		return named[0].dir
	}
	program, typed := o.pythonInterpreter()
	dir := filepath.Dir(filepath.Dir(program))
	switch active := o.Getenv("VIRTUAL_ENV"); {
	case program != "" && isVirtualEnvironment(dir):
		return dir
	case typed, program != "" && isDir(filepath.Join(dir, "conda-meta")):
		return ""
	case isVirtualEnvironment(active): // pyenv-virtualenv puts only its shims on the PATH
		return active
	}
	return ""
}

var interpreterName = lazyregexp.New(`^python[0-9.]*(\.exe)?$`)

// pythonInterpreter returns the path of the Python interpreter that the command would start on this machine, or ""
// if there is none. The result typed is set if the command line has that path, and nothing searches the PATH.
func (o *Options) pythonInterpreter() (path string, typed bool) {
	var names []string
	for _, program := range o.typedPrograms() {
		switch base := filepath.Base(program); {
		case !interpreterName.MatchString(base):
		case base == program:
			names = append(names, program)
		case path == "" && isFile(o.programPath(program)):
			path = o.programPath(program)
		}
	}
	if path != "" && len(names) == 0 {
		return path, true
	}

	names = append(names, slices.DeleteFunc(o.Calls.Programs(), func(name string) bool { return !interpreterName.MatchString(name) })...)
	for _, name := range append(names, "python3", "python") {
		if path := o.programPath(name); path != "" {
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
func (o *Options) namedEnvironments() (list []namedEnvironment) {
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

	add(o.Calls[0], o.Typed)
	for _, call := range o.Calls {
		for _, word := range slices.Concat(call.Assigned, call.Words) {
			if path, ok := strings.CutPrefix(word, "PATH="); ok {
				word, _, _ = strings.Cut(path, ":")
			}
			add(call, word)
		}
	}
	if len(list) > 0 && createsEnvironment.MatchString(o.Calls.Text()) {
		return nil
	}
	return list
}

// hasOtherMachines reports whether the job may run on another machine.
func (o *Options) hasOtherMachines() bool {
	return len(o.Sites) == 0 || slices.ContainsFunc(o.Sites, func(s Site) bool { return !s.Local })
}

// exported matches an exported variable in a shell script, and captures its name.
var exported = lazyregexp.New(`(?m)^\s*export +(\w+)`)

// standardVariables matches the variables that an unchanged activate script exports.
var standardVariables = lazyregexp.New(`^(VIRTUAL_ENV\w*|PATH|PS1|SCRIPT_PATH|PYTHONHOME|TCL_LIBRARY|TK_LIBRARY|PKG_CONFIG_PATH)$`)

// warnAboutNamedEnvironments warns about the uses of virtual environments that work only on this machine.
func (o *Options) warnAboutNamedEnvironments() {
	named := o.namedEnvironments()
	if len(named) == 0 || !o.hasOtherMachines() {
		return
	}
	first := named[0]
	for _, other := range named[1:] {
		text := fmt.Sprintf("the command uses the virtual environments %s and %s, but only the first is sent", first.typed, other.typed)
		o.Warn(hint.Add(text, "use one zorilla run for each environment"))
	}
	_, inProject := o.inCopy(first.dir)
	relative := !filepath.IsAbs(first.typed) && !strings.HasPrefix(first.typed, "~")
	if !(inProject && relative) && first.inScript {
		text := fmt.Sprintf("a script names %s, but other machines get that virtual environment at another path", first.typed)
		o.Warn(hint.Add(text, fmt.Sprintf("remove the path from the script, and run source %s before zorilla", filepath.Join(binOf(first.dir), "activate"))))
	}
	if !strings.Contains(o.Calls.Text(), "bin/activate") {
		return
	}
	script, _ := readSmall(filepath.Join(binOf(first.dir), "activate")) // a missing script exports nothing
	for _, m := range exported.FindAllStringSubmatch(string(script), -1) {
		if !standardVariables.MatchString(m[1]) && o.Getenv(m[1]) == "" {
			text := fmt.Sprintf("%s/bin/activate was changed to set %s, but other machines get the standard script", first.typed, m[1])
			o.Warn(hint.Add(text, fmt.Sprintf("add --env %s=VALUE", m[1])))
		}
	}
}
