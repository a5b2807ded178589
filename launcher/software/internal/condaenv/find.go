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
	o := &Finder{Query: py.Query, python: py}
	if o.Choice != "" && o.Choice != source.Conda {
		return o
	}

	o.warnAboutCondaPaths()
	named := o.namedConda()
	for _, prefix := range slices.Backward(o.condaOnPath()) {
		i := slices.IndexFunc(named, func(s *Source) bool { return s.prefix == prefix })
		switch used := o.usesConda(prefix, len(named) > 0); {
		case used && i >= 0:
			named[i].inactive = false
		case used:
			o.active = append(o.active, o.Environment(prefix))
		}
	}

	for _, s := range named {
		s.inactive = s.inactive && s.prefix != o.Prefix
		if s.inactive && !slices.ContainsFunc(s.calls, func(c command.Conda) bool { return !c.Activate }) {
			o.named = append(o.named, &activatedSource{s})
		} else {
			o.named = append(o.named, s)
		}
	}
	return o
}

// Called is the rule for a command that selects an environment, as "conda run" does.
func (o *Finder) Called() (source.Source, error) {
	return cmp.Or(o.named...), nil
}

// Active is the rule for an active conda environment. It returns nil if the command's
// language gets its packages from elsewhere. The environment is then a layer of [Finder.Others].
func (o *Finder) Active() (source.Source, error) {
	if o.choosesEnvironment() {
		return nil, nil
	}
	if s := o.venvOnConda(); s != nil {
		return s, nil
	}
	if len(o.active) == 0 {
		return nil, nil
	}

	top := o.active[len(o.active)-1]
	pythonPrefix := condaPrefixOf(o.pythonProgram())
	switch {
	case o.python.ActiveEnvironment() != "":
		return nil, nil
	case o.Uses(pythonPrefix):
	case o.Getenv("VIRTUAL_ENV") != "":
		return nil, nil
	case !o.python.IsUsed():
	case o.python.ProjectEnvironment() != "" || o.python.Script() != "" || o.python.NearestFile() != "":
		return nil, nil
	}
	return top, nil
}

// Submitted returns the source for [source.Query.Prefix], which must be a conda environment.
func (o *Finder) Submitted() source.Source {
	for _, s := range o.named {
		if env, ok := s.(*Source); ok && env.prefix == o.Prefix {
			return env
		}
	}
	return o.Environment(o.Prefix)
}

// Requested returns the source for --packages conda.
func (o *Finder) Requested() (source.Source, error) {
	switch {
	case len(o.named) > 0:
		return o.named[0], nil
	case len(o.active) > 0:
		return o.active[len(o.active)-1], nil
	}
	return nil, hint.Errorf(errors.New("--packages conda: no conda environment is active"), "run conda activate NAME first")
}

// venvOnConda returns the source for a virtual environment that includes the Python packages of a conda
// environment, or nil if the command's Python is not in one. Hosts get both as one environment.
func (o *Finder) venvOnConda() source.Source {
	program := o.pythonProgram()
	if program == "" || !o.Calls.NeedPackages() {
		return nil
	}
	venv := filepath.Dir(filepath.Dir(program))
	base := o.python.SharedBase(venv)
	if !envdir.IsConda(base) {
		return nil
	}

	s := o.Environment(base)
	s.venv = venv
	s.name += " and the virtual environment " + filepath.Base(venv)
	return s
}

// condaOnPath returns the conda environments whose programs the command can find, in the order of the search.
func (o *Finder) condaOnPath() (prefixes []string) {
	if o.Prefix != "" { // the variables of this process are not those of the job
		return nil
	}
	var dirs []string
	for _, program := range o.TypedPrograms() {
		if filepath.Base(program) != program && !command.IsCondaTool(program) {
			dirs = append(dirs, condaPrefixOf(o.ProgramPath(program)))
		}
	}
	for _, dir := range filepath.SplitList(o.Getenv("PATH")) {
		dirs = append(dirs, condaPrefixOf(filepath.Join(dir, "program")))
	}
	for _, dir := range append(dirs, o.Getenv("CONDA_PREFIX")) {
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
func (o *Finder) isActive(prefix string) bool {
	if filepath.Clean(o.Getenv("CONDA_PREFIX")) == prefix {
		return true
	}
	level, _ := strconv.Atoi(o.Getenv("CONDA_SHLVL")) // unset means that none is active
	for ; level > 1 && o.Getenv("CONDA_STACKED_"+strconv.Itoa(level)) != ""; level-- {
		if filepath.Clean(o.Getenv("CONDA_PREFIX_"+strconv.Itoa(level-1))) == prefix {
			return true
		}
	}
	return false
}

// choosesEnvironment reports whether the command runs a program through a tool such as uv.
func (o *Finder) choosesEnvironment() bool {
	return slices.ContainsFunc(o.Calls.Unconditional(), func(call command.Call) bool {
		if c, ok := command.ParseConda(call.Words); ok {
			return !c.Activate
		}
		return call.Command(func(name string) bool { return command.IsEnvironmentTool(name) && !command.IsCondaTool(name) }) != nil
	})
}

// usesConda reports whether the command may use a conda environment of [Finder.condaOnPath]. If named is
// set, the command also selects an environment of this machine.
func (o *Finder) usesConda(prefix string, named bool) bool {
	base := envdir.IsCondaBase(prefix) || o.isActive(prefix) && o.Getenv("CONDA_DEFAULT_ENV") == "base"
	activates, loadsModules := o.preparesShell()
	switch {
	case activates && (named || base), loadsModules && base && o.Choice != source.Conda:
		return false // the script replaces the environment
	case o.Choice == source.Conda && o.isActive(prefix):
		return true
	}

	// The program of a tool such as "conda run" or "uv run" comes from the environment that the tool selects.
	isCondaRun := func(call command.Call) bool { return call.Command(command.IsCondaTool) != nil }
	isToolRun := func(call command.Call) bool { return call.Command(command.IsEnvironmentTool) != nil }
	provides := func(program string) bool { return condaPrefixOf(o.ProgramPath(program)) == prefix }
	direct := slices.DeleteFunc(slices.Clone(o.Calls), isToolRun)
	if slices.ContainsFunc(slices.Concat(source.StartedPrograms(direct), direct.Programs()), provides) && !o.bypasses(prefix) {
		return true
	}
	if !command.IsEnvironmentTool(o.Typed) && filepath.Base(o.Typed) != o.Typed && provides(o.Typed) {
		return true
	}
	if filepath.Ext(o.Command[0]) == ".jar" && provides("java") {
		return true
	}

	isOnPath := o.isActive(prefix) && slices.Contains(filepath.SplitList(o.Getenv("PATH")), filepath.Join(prefix, "bin"))
	if !isOnPath || o.bypasses(prefix) || !slices.DeleteFunc(slices.Clone(o.Calls), isCondaRun).NeedPackages() {
		return false
	}
	// The base environment is active in every shell and can be very large, so it is not sent on a suspicion.
	if base && o.HasOtherMachines() {
		o.Remark("conda's base environment is not sent, because the command names none of its programs; --packages conda sends it")
	}
	return !base
}

// pythonProgram returns the path of the Python, or the program written in Python, that the command would run.
func (o *Finder) pythonProgram() string {
	for _, program := range append(o.TypedPrograms(), "python", "python3") {
		if path := o.ProgramPath(program); source.Python.HasProgram(program) && path != "" {
			return path
		}
	}
	return ""
}

// bypasses reports whether the user gave a system program by its path, although the environment has one of
// that name. Workers look for the name, so the environment's program would replace it.
func (o *Finder) bypasses(prefix string) bool {
	return slices.ContainsFunc(o.TypedPrograms(), func(program string) bool {
		return slices.Contains([]string{"/bin", "/usr/bin"}, filepath.Dir(program)) &&
			filepath.Base(program) == o.Command[0] && localfs.IsFile(filepath.Join(prefix, "bin", o.Command[0]))
	})
}

// preparesShell reports whether the command activates a conda environment, and whether it loads modules.
func (o *Finder) preparesShell() (activates, loadsModules bool) {
	for _, call := range o.Calls.Unconditional() {
		c, ok := command.ParseConda(call.Words)
		activates = activates || ok && c.Activate
		loadsModules = loadsModules || isModuleCall(call.Words)
	}
	return activates, loadsModules
}

func isModuleCall(words []string) bool {
	return len(words) > 1 && command.IsModule(words[0])
}

// namedConda returns the environments of this machine that the command selects, in the order of their first use.
func (o *Finder) namedConda() (list []*Source) {
	located := make(map[command.Conda]bool)
	for _, call := range o.Calls {
		c, ok := command.ParseConda(call.Words)
		if !ok || located[c] {
			continue
		}
		located[c] = true

		prefix := o.locate(c, call.Dirs[0])
		if c.Unknown && (prefix == "" || envdir.IsCondaBase(prefix)) {
			if !c.Activate {
				o.Warn(hint.Add("the environment of "+c.Tool+" run is not sent, because the shell computes its name", "write the name in the command"))
			}
			continue
		}
		if prefix == "" {
			if !c.Activate {
				o.Warn(fmt.Sprintf("the conda environment %s was not found on this machine, so each site needs its own", cmp.Or(c.Name, c.Prefix, "base")))
			}
			continue
		}

		i := slices.IndexFunc(list, func(s *Source) bool { return s.prefix == prefix })
		if i < 0 {
			i, list = len(list), append(list, o.Environment(prefix))
		}
		list[i].calls = append(list[i].calls, c)
		list[i].inactive = c.Name+c.Prefix != "" || c.Unknown // otherwise the tool uses the active environment
	}
	return list
}

// warnAboutCondaPaths warns if a script starts a program of a conda environment by its path. Workers run the script
// unchanged, so that path refers to their host.
func (o *Finder) warnAboutCondaPaths() {
	inScripts := slices.DeleteFunc(slices.Clone(o.Calls), func(call command.Call) bool { return call.Script == "" })
	for _, program := range inScripts.Programs() {
		if filepath.Base(program) == program || command.IsCondaTool(program) || !o.HasOtherMachines() {
			continue
		}
		if prefix := condaPrefixOf(o.ProgramPath(program)); prefix != "" {
			text := fmt.Sprintf("a script starts %s by its path, so other machines use their own file, if they have one", program)
			o.Warn(hint.Add(text, fmt.Sprintf("to send the environment, write conda run -p %s %s in the script", prefix, filepath.Base(program))))
			return
		}
	}
}

// Others returns the environments that the command uses besides the project's own environment. Examples are a
// stacked environment, and the one below a virtual environment.
func (o *Finder) Others() (sources []source.Source) {
	for _, s := range o.active {
		sources = append(sources, s)
	}

	own, _ := o.Project.(*Source)
	return slices.DeleteFunc(append(sources, o.named...), func(s source.Source) bool {
		env, ok := s.(*Source)
		samePrefix := ok && own != nil && env.prefix == own.prefix
		return s == o.Project || samePrefix
	})
}

// Uses reports whether the command would use the active environment in the directory prefix.
func (o *Finder) Uses(prefix string) bool {
	return slices.ContainsFunc(o.active, func(s *Source) bool { return s.prefix == filepath.Clean(prefix) })
}

// Omit removes an active environment from the results, because another source replaces it.
func (o *Finder) Omit(prefix string) {
	o.active = slices.DeleteFunc(o.active, func(s *Source) bool { return s.prefix == filepath.Clean(prefix) })
}
