package condaenv

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/python"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// A Finder finds the conda environments of one command. Its exported methods that return a source are rules, which
// return nil if they do not apply.
type Finder struct {
	*source.Query
	python *python.Finder
	named  []source.Source // the environments that the command selects with "conda run" or "conda activate"
	active []*Source       // the others that it would use; the one that comes first on the PATH is last
}

// NewFinder returns a finder that knows the environments of this machine that the command would use.
func NewFinder(py *python.Finder) *Finder {
	f := &Finder{Query: py.Query, python: py}
	if f.Choice != "" && f.Choice != source.Conda {
		return f
	}

	f.warnAboutCondaPaths()
	named := f.namedConda()
	for _, prefix := range slices.Backward(f.condaOnPath()) {
		if !f.usesConda(prefix, len(named) > 0) {
			continue
		}
		if i := slices.IndexFunc(named, func(s *Source) bool { return s.prefix == prefix }); i >= 0 {
			named[i].inactive = false // the command also uses it outside the calls that select it
		} else {
			f.active = append(f.active, f.Environment(prefix))
		}
	}

	isRun := func(c command.Conda) bool { return !c.Activate }
	for _, s := range named {
		if s.prefix == f.Prefix {
			s.inactive = false
		}
		isOnlyActivated := s.inactive && !slices.ContainsFunc(s.calls, isRun)
		if isOnlyActivated {
			f.named = append(f.named, &activatedSource{s})
		} else {
			f.named = append(f.named, s)
		}
	}
	return f
}

// Called is the rule for a command that selects an environment, as "conda run" does.
func (f *Finder) Called() (source.Source, error) {
	return cmp.Or(f.named...), nil
}

// Active is the rule for an active conda environment. It returns nil if the command's
// language gets its packages from elsewhere. The environment is then a layer of [Finder.Others].
func (f *Finder) Active() (source.Source, error) {
	if f.choosesEnvironment() {
		return nil, nil
	}
	if s := f.venvOnConda(); s != nil {
		return s, nil
	}
	if len(f.active) == 0 {
		return nil, nil
	}

	if f.hasOtherPythonPackages() {
		return nil, nil
	}
	return f.active[len(f.active)-1], nil
}

// hasOtherPythonPackages reports whether Python's packages come from a virtual environment or the project's files, and
// not from an active conda environment. TestFindConda has examples.
func (f *Finder) hasOtherPythonPackages() bool {
	pythonPrefix := condaPrefixOf(f.pythonProgram())
	switch {
	case f.python.ActiveEnvironment() != "":
		return true
	case f.Uses(pythonPrefix): // the command's Python is that of a conda environment
		return false
	case f.Getenv("VIRTUAL_ENV") != "":
		return true
	case !f.python.IsUsed():
		return false
	}
	return f.python.ProjectEnvironment() != "" || f.python.Script() != "" || f.python.NearestFile() != ""
}

// Submitted returns the source for [source.Query.Prefix], which must be a conda environment.
func (f *Finder) Submitted() source.Source {
	for _, s := range f.named {
		if env, ok := s.(*Source); ok && env.prefix == f.Prefix {
			return env
		}
	}
	return f.Environment(f.Prefix)
}

// Requested returns the source for --packages conda.
func (f *Finder) Requested() (source.Source, error) {
	switch {
	case len(f.named) > 0:
		return f.named[0], nil
	case len(f.active) > 0:
		return f.active[len(f.active)-1], nil
	}
	return nil, hint.Errorf(errors.New("--packages conda: no conda environment is active"), "run conda activate NAME first")
}

// venvOnConda returns the source for a virtual environment that includes the Python packages of a conda
// environment, or nil if the command's Python is not in one. Hosts get both as one environment.
func (f *Finder) venvOnConda() source.Source {
	program := f.pythonProgram()
	if program == "" || !f.Calls.NeedPackages() {
		return nil
	}
	venv := filepath.Dir(filepath.Dir(program))
	base := f.python.SharedBase(venv)
	if !envdir.IsConda(base) {
		return nil
	}

	s := f.Environment(base)
	s.venv = venv
	s.name += " and the virtual environment " + filepath.Base(venv)
	return s
}

// condaOnPath returns the conda environments whose programs the command can find, in the order of the search.
func (f *Finder) condaOnPath() (prefixes []string) {
	if f.Prefix != "" { // the variables of this process are not those of the job
		return nil
	}
	var dirs []string
	for _, program := range f.TypedPrograms() {
		if filepath.Base(program) != program && !command.IsCondaTool(program) {
			dirs = append(dirs, condaPrefixOf(f.ProgramPath(program)))
		}
	}
	for _, dir := range filepath.SplitList(f.Getenv("PATH")) {
		dirs = append(dirs, condaPrefixOf(filepath.Join(dir, "program")))
	}
	for _, dir := range append(dirs, f.Getenv("CONDA_PREFIX")) {
		if envdir.IsConda(dir) && !slices.Contains(prefixes, filepath.Clean(dir)) {
			prefixes = append(prefixes, filepath.Clean(dir))
		}
	}
	return prefixes
}

// condaPrefixOf returns the conda environment that has the program at an absolute path, or "".
func condaPrefixOf(program string) string {
	if !filepath.IsAbs(program) {
		return ""
	}
	return command.CondaPrefixOf(program)
}

// isActive reports whether the user has activated a conda environment, possibly below another one.
func (f *Finder) isActive(prefix string) bool {
	if filepath.Clean(f.Getenv("CONDA_PREFIX")) == prefix {
		return true
	}
	level, _ := strconv.Atoi(f.Getenv("CONDA_SHLVL")) // unset means that none is active
	for ; level > 1; level-- {
		isStacked := f.Getenv("CONDA_STACKED_"+strconv.Itoa(level)) != ""
		if !isStacked {
			break // this level has replaced the ones below it
		}
		if filepath.Clean(f.Getenv("CONDA_PREFIX_"+strconv.Itoa(level-1))) == prefix {
			return true
		}
	}
	return false
}

// choosesEnvironment reports whether the command runs a program through a tool such as uv.
func (f *Finder) choosesEnvironment() bool {
	return slices.ContainsFunc(f.Calls.Unconditional(), func(call command.Call) bool {
		if c, ok := command.ParseConda(call.Words); ok {
			return !c.Activate
		}
		return call.Command(func(name string) bool { return command.IsEnvironmentTool(name) && !command.IsCondaTool(name) }) != nil
	})
}

// usesConda reports whether the command may use a conda environment of [Finder.condaOnPath]. If selectsLocal is
// set, the command also selects an environment of this machine. TestFindConda has examples.
func (f *Finder) usesConda(prefix string, selectsLocal bool) bool {
	isActive := f.isActive(prefix)
	isCalledBase := isActive && f.Getenv("CONDA_DEFAULT_ENV") == "base"
	isBase := envdir.IsCondaBase(prefix) || isCalledBase
	isRequested := f.Choice == source.Conda

	// A script may replace the environment, by activating another one or by loading modules.
	activates, loadsModules := f.preparesShell()
	if activates && (selectsLocal || isBase) {
		return false
	}
	if loadsModules && isBase && !isRequested {
		return false
	}

	if isRequested && isActive {
		return true
	}
	if f.startsProgramOf(prefix) {
		return true
	}

	// The command names no program of the environment, but one of its programs may start one.
	isOnPath := isActive && slices.Contains(filepath.SplitList(f.Getenv("PATH")), filepath.Join(prefix, "bin"))
	if !isOnPath || f.bypasses(prefix) {
		return false
	}
	if !f.callsWithout(command.IsCondaTool).NeedPackages() {
		return false
	}
	if !isBase {
		return true
	}

	// The base environment is active in every shell and can be very large, so it is not sent on a suspicion.
	if f.HasOtherMachines() {
		f.Remark("conda's base environment is not sent, because the command names none of its programs; --packages conda sends it")
	}
	return false
}

// startsProgramOf reports whether the command or one of its scripts names a program of a conda environment.
func (f *Finder) startsProgramOf(prefix string) bool {
	provides := func(program string) bool { return condaPrefixOf(f.ProgramPath(program)) == prefix }

	// The program of a tool such as "conda run" or "uv run" comes from the environment that the tool selects.
	direct := f.callsWithout(command.IsEnvironmentTool)
	programs := slices.Concat(source.StartedPrograms(direct), direct.Programs())
	if slices.ContainsFunc(programs, provides) && !f.bypasses(prefix) {
		return true
	}

	isTypedByPath := filepath.Base(f.Typed) != f.Typed && !command.IsEnvironmentTool(f.Typed)
	if isTypedByPath && provides(f.Typed) {
		return true
	}

	isJar := filepath.Ext(f.Command[0]) == ".jar"
	return isJar && provides("java")
}

// callsWithout returns the command's calls, except for those of the tools that isTool recognizes.
func (f *Finder) callsWithout(isTool func(name string) bool) command.Calls {
	return slices.DeleteFunc(slices.Clone(f.Calls), func(call command.Call) bool { return call.Command(isTool) != nil })
}

// pythonProgram returns the path of the Python, or the program written in Python, that the command would run.
func (f *Finder) pythonProgram() string {
	for _, program := range append(f.TypedPrograms(), "python", "python3") {
		if path := f.ProgramPath(program); source.Python.HasProgram(program) && path != "" {
			return path
		}
	}
	return ""
}

// bypasses reports whether the user gave a system program by its path, although the environment has one of
// that name. Workers look for the name, so the environment's program would replace it.
func (f *Finder) bypasses(prefix string) bool {
	return slices.ContainsFunc(f.TypedPrograms(), func(program string) bool {
		isSystemProgram := slices.Contains([]string{"/bin", "/usr/bin"}, filepath.Dir(program))
		if !isSystemProgram || filepath.Base(program) != f.Command[0] {
			return false
		}
		return localfs.IsFile(filepath.Join(prefix, "bin", f.Command[0]))
	})
}

// preparesShell reports whether the command activates a conda environment, and whether it loads modules.
func (f *Finder) preparesShell() (activates, loadsModules bool) {
	for _, call := range f.Calls.Unconditional() {
		c, ok := command.ParseConda(call.Words)
		if ok && c.Activate {
			activates = true
		}
		if isModuleCall(call.Words) {
			loadsModules = true
		}
	}
	return activates, loadsModules
}

func isModuleCall(words []string) bool {
	return len(words) > 1 && command.IsModule(words[0])
}

// namedConda returns the environments of this machine that the command selects, in the order of their first use.
func (f *Finder) namedConda() (list []*Source) {
	located := make(map[command.Conda]bool)
	for _, call := range f.Calls {
		c, ok := command.ParseConda(call.Words)
		if !ok || located[c] {
			continue
		}
		located[c] = true

		// Only "conda run" causes a warning. A script that activates an environment is often written for a cluster that
		// has it; see [activatedSource].
		prefix := f.locate(c, call.Dirs[0])
		isUnresolved := c.Unknown && (prefix == "" || envdir.IsCondaBase(prefix))
		if isUnresolved {
			if !c.Activate {
				f.Warn(hint.Add("the environment of "+c.Tool+" run is not sent, because the shell computes its name", "write the name in the command"))
			}
			continue
		}
		if prefix == "" {
			if !c.Activate {
				f.Warn(fmt.Sprintf("the conda environment %s was not found on this machine, so each site needs its own", cmp.Or(c.Name, c.Prefix, "base")))
			}
			continue
		}

		i := slices.IndexFunc(list, func(s *Source) bool { return s.prefix == prefix })
		if i < 0 {
			i = len(list)
			list = append(list, f.Environment(prefix))
		}
		list[i].calls = append(list[i].calls, c)
		usesActive := c.Name == "" && c.Prefix == "" && !c.Unknown
		list[i].inactive = !usesActive
	}
	return list
}

// warnAboutCondaPaths warns if a script starts a program of a conda environment by its path. Workers run the script
// unchanged, so that path refers to their host.
func (f *Finder) warnAboutCondaPaths() {
	inScripts := slices.DeleteFunc(slices.Clone(f.Calls), func(call command.Call) bool { return call.Script == "" })
	for _, program := range inScripts.Programs() {
		isGivenByPath := filepath.Base(program) != program && !command.IsCondaTool(program)
		if !isGivenByPath || !f.HasOtherMachines() {
			continue
		}
		if prefix := condaPrefixOf(f.ProgramPath(program)); prefix != "" {
			text := fmt.Sprintf("a script starts %s by its path, so other machines use their own file, if they have one", program)
			f.Warn(hint.Add(text, fmt.Sprintf("to send the environment, write conda run -p %s %s in the script", prefix, filepath.Base(program))))
			return
		}
	}
}

// Others returns the environments that the command uses besides the project's own environment. Examples are a
// stacked environment, and the one below a virtual environment.
func (f *Finder) Others() (sources []source.Source) {
	for _, s := range f.active {
		sources = append(sources, s)
	}

	own, _ := f.Project.(*Source)
	return slices.DeleteFunc(append(sources, f.named...), func(s source.Source) bool {
		env, ok := s.(*Source)
		samePrefix := ok && own != nil && env.prefix == own.prefix
		return s == f.Project || samePrefix
	})
}

// Uses reports whether the command would use the active environment in the directory prefix.
func (f *Finder) Uses(prefix string) bool {
	return slices.ContainsFunc(f.active, func(s *Source) bool { return s.prefix == filepath.Clean(prefix) })
}

// Omit removes an active environment from the results, because another source replaces it.
func (f *Finder) Omit(prefix string) {
	f.active = slices.DeleteFunc(f.active, func(s *Source) bool { return s.prefix == filepath.Clean(prefix) })
}
