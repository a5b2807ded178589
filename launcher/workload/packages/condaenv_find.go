package packages

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/condaenv"
)

// condaUse lists the conda environments of this machine that a command would use.
type condaUse struct {
	named  []source          // those that the command selects with "conda run" or "conda activate"
	active []*condaEnvSource // the others; the one that comes first on the PATH is last
}

// findConda returns the conda environments that the command would use.
func (o *Options) findConda() (use condaUse) {
	if o.Choice != "" && o.Choice != Conda {
		return use
	}
	o.warnAboutCondaPaths()
	named := o.namedConda()
	for _, prefix := range slices.Backward(o.condaOnPath()) {
		i := slices.IndexFunc(named, func(s *condaEnvSource) bool { return s.prefix == prefix })
		switch used := o.usesConda(prefix, len(named) > 0); {
		case used && i >= 0:
			named[i].inactive = false
		case used:
			use.active = append(use.active, o.condaEnvironment(prefix))
		}
	}
	for _, s := range named {
		s.inactive = s.inactive && s.prefix != o.Prefix
		if s.inactive && !slices.ContainsFunc(s.calls, func(c condaenv.Call) bool { return !c.Activate }) {
			use.named = append(use.named, &activatedSource{s})
		} else {
			use.named = append(use.named, s)
		}
	}
	return use
}

// condaCommand is the rule for a command that selects an environment, as "conda run" does.
func (o *Options) condaCommand() (source, error) {
	return cmp.Or(o.conda.named...), nil
}

// activeConda is the rule for an active conda environment. It returns nil if the command's
// language gets its packages from elsewhere. The environment is then a layer of [Options.otherCondaLayers].
func (o *Options) activeConda() (source, error) {
	if o.choosesEnvironment() {
		return nil, nil
	}
	if s := o.venvOnConda(); s != nil {
		return s, nil
	}
	if len(o.conda.active) == 0 {
		return nil, nil
	}
	top := o.conda.active[len(o.conda.active)-1]
	pythonPrefix := condaPrefixOf(o.pythonProgram())
	switch {
	case o.activeEnvironment() != "":
		return nil, nil
	case slices.ContainsFunc(o.conda.active, func(s *condaEnvSource) bool { return s.prefix == pythonPrefix }):
	case o.Getenv("VIRTUAL_ENV") != "":
		return nil, nil
	case !o.usesPython():
	case o.projectEnvironment() != "" || o.script() != "" || o.nearestPythonFile() != "":
		return nil, nil
	}
	return top, nil
}

// submittedConda returns the source for [Options.Prefix], which must be a conda environment.
func (o *Options) submittedConda() source {
	for _, s := range o.conda.named {
		if env, ok := s.(*condaEnvSource); ok && env.prefix == o.Prefix {
			return env
		}
	}
	return o.condaEnvironment(o.Prefix)
}

// chosenConda returns the source for --packages conda.
func (o *Options) chosenConda() (source, error) {
	switch {
	case len(o.conda.named) > 0:
		return o.conda.named[0], nil
	case len(o.conda.active) > 0:
		return o.conda.active[len(o.conda.active)-1], nil
	}
	return nil, hint.Errorf(errors.New("--packages conda: no conda environment is active"), "run conda activate NAME first")
}

// otherCondaLayers returns the layers for the conda environments that the command uses besides the project's own
// environment. Examples are a stacked environment, and the one below a virtual environment.
func (o *Options) otherCondaLayers() (List, error) {
	var sources []source
	for _, s := range o.conda.active {
		sources = append(sources, s)
	}
	own, _ := o.project.(*condaEnvSource)
	isProject := func(s source) bool {
		env, ok := s.(*condaEnvSource)
		return s == o.project || ok && own != nil && env.prefix == own.prefix
	}
	return o.layersOf(slices.DeleteFunc(append(sources, o.conda.named...), isProject)...)
}

// Settings in the pyvenv.cfg of a virtual environment.
var (
	seesBasePackages = lazyregexp.New(`(?mi)^include-system-site-packages *= *true`)
	pythonHome       = lazyregexp.New(`(?m)^home *= *(.*?)\r?$`)
)

// venvOnConda returns the source for a virtual environment that includes the Python packages of a conda
// environment, or nil if the command's Python is not in one. Hosts get both as one environment.
func (o *Options) venvOnConda() source {
	program := o.pythonProgram()
	if program == "" || !o.Calls.NeedPackages() {
		return nil
	}
	venv := filepath.Dir(filepath.Dir(program))
	cfg, _ := readSmall(filepath.Join(venv, "pyvenv.cfg")) // only a virtual environment has the file
	home := pythonHome.FindSubmatch(cfg)
	if home == nil || !seesBasePackages.Match(cfg) || !condaenv.Is(filepath.Dir(string(home[1]))) {
		return nil
	}
	s := o.condaEnvironment(filepath.Dir(string(home[1])))
	s.venv = venv
	s.name += " and the virtual environment " + filepath.Base(venv)
	return s
}

// condaOnPath returns the conda environments whose programs the command can find, in the order of the search.
func (o *Options) condaOnPath() (prefixes []string) {
	if o.Prefix != "" { // the variables of this process are not those of the job
		return nil
	}
	var dirs []string
	for _, program := range o.typedPrograms() {
		if filepath.Base(program) != program && !condaenv.IsTool(program) {
			dirs = append(dirs, condaPrefixOf(o.programPath(program)))
		}
	}
	for _, dir := range filepath.SplitList(o.Getenv("PATH")) {
		dirs = append(dirs, condaPrefixOf(filepath.Join(dir, "program")))
	}
	for _, dir := range append(dirs, o.Getenv("CONDA_PREFIX")) {
		if condaenv.Is(dir) && !slices.Contains(prefixes, filepath.Clean(dir)) {
			prefixes = append(prefixes, filepath.Clean(dir))
		}
	}
	return prefixes
}

// condaPrefixOf returns the conda environment that has the program at an absolute path, or "".
func condaPrefixOf(program string) string {
	dir := filepath.Dir(program)
	if base := filepath.Base(dir); base == "bin" || base == "Scripts" {
		dir = filepath.Dir(dir)
	}
	if !filepath.IsAbs(dir) || !condaenv.Is(dir) {
		return ""
	}
	return dir
}

// isActive reports whether the user has activated a conda environment, possibly below another one.
func (o *Options) isActive(prefix string) bool {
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
func (o *Options) choosesEnvironment() bool {
	return slices.ContainsFunc(o.Calls.Unconditional(), func(call command.Call) bool {
		if c, ok := condaenv.ParseCall(call.Words); ok {
			return !c.Activate
		}
		return call.Command(func(name string) bool { return command.IsEnvironmentTool(name) && !condaenv.IsTool(name) }) != nil
	})
}

// usesConda reports whether the command may use a conda environment of [Options.condaOnPath]. If named is
// set, the command also selects an environment of this machine.
func (o *Options) usesConda(prefix string, named bool) bool {
	base := condaenv.IsBase(prefix) || o.isActive(prefix) && o.Getenv("CONDA_DEFAULT_ENV") == "base"
	activates, loadsModules := o.preparesShell()
	switch {
	case activates && (named || base), loadsModules && base && o.Choice != Conda:
		return false // the script replaces the environment
	case o.Choice == Conda && o.isActive(prefix):
		return true
	}

	// The program of a tool such as "conda run" or "uv run" comes from the environment that the tool selects.
	isCondaRun := func(call command.Call) bool { return call.Command(condaenv.IsTool) != nil }
	isToolRun := func(call command.Call) bool { return call.Command(command.IsEnvironmentTool) != nil }
	provides := func(program string) bool { return condaPrefixOf(o.programPath(program)) == prefix }
	direct := slices.DeleteFunc(slices.Clone(o.Calls), isToolRun)
	if slices.ContainsFunc(slices.Concat(startedPrograms(direct), direct.Programs()), provides) && !o.bypasses(prefix) {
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
	if base && o.hasOtherMachines() {
		o.Remark("conda's base environment is not sent, because the command names none of its programs; --packages conda sends it")
	}
	return !base
}

// typedPrograms returns the programs and scripts that the command line names. If the user gave the command's
// program by its path, the list omits the program's bare name.
func (o *Options) typedPrograms() []string {
	onLine := slices.DeleteFunc(slices.Clone(o.Calls), func(call command.Call) bool { return call.Script != "" })
	programs := slices.DeleteFunc(append([]string{o.Typed}, onLine.Programs()...), func(p string) bool { return p == "" })

	name := o.Calls[0].Words[0]
	if slices.ContainsFunc(programs, func(p string) bool { return p != name && filepath.Base(p) == name }) {
		programs = slices.DeleteFunc(programs, func(p string) bool { return p == name })
	}
	return programs
}

// programPath returns the absolute path of a program of the command on this machine, or "" if it has none.
func (o *Options) programPath(program string) string {
	if rest, ok := strings.CutPrefix(program, "~/"); ok {
		return filepath.Join(o.Getenv("HOME"), rest)
	}
	if filepath.Base(program) != program {
		return absolute(o.Dir, program)
	}
	return condaenv.LookPath(program, o.Getenv)
}

// pythonProgram returns the path of the Python, or the program written in Python, that the command would run.
func (o *Options) pythonProgram() string {
	for _, program := range append(o.typedPrograms(), "python", "python3") {
		if path := o.programPath(program); inPython.hasProgram(program) && path != "" {
			return path
		}
	}
	return ""
}

// bypasses reports whether the user gave a system program by its path, although the environment has one of
// that name. Workers look for the name, so the environment's program would replace it.
func (o *Options) bypasses(prefix string) bool {
	return slices.ContainsFunc(o.typedPrograms(), func(program string) bool {
		return slices.Contains([]string{"/bin", "/usr/bin"}, filepath.Dir(program)) &&
			filepath.Base(program) == o.Command[0] && isFile(filepath.Join(prefix, "bin", o.Command[0]))
	})
}

// preparesShell reports whether the command activates a conda environment, and whether it loads modules.
func (o *Options) preparesShell() (activates, loadsModules bool) {
	for _, call := range o.Calls.Unconditional() {
		c, ok := condaenv.ParseCall(call.Words)
		activates = activates || ok && c.Activate
		loadsModules = loadsModules || isModuleCall(call.Words)
	}
	return activates, loadsModules
}

func isModuleCall(words []string) bool {
	return len(words) > 1 && condaenv.IsModule(words[0])
}

// namedConda returns the environments of this machine that the command selects, in the order of their first use.
func (o *Options) namedConda() (list []*condaEnvSource) {
	located := make(map[condaenv.Call]bool)
	for _, call := range o.Calls {
		c, ok := condaenv.ParseCall(call.Words)
		if !ok || located[c] {
			continue
		}
		located[c] = true
		prefix := c.Locate(call.Dirs[0], o.Getenv)
		if c.Unknown && (prefix == "" || condaenv.IsBase(prefix)) {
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
		i := slices.IndexFunc(list, func(s *condaEnvSource) bool { return s.prefix == prefix })
		if i < 0 {
			i, list = len(list), append(list, o.condaEnvironment(prefix))
		}
		list[i].calls = append(list[i].calls, c)
		list[i].inactive = c.Name+c.Prefix != "" || c.Unknown // otherwise the tool uses the active environment
	}
	return list
}

// warnAboutCondaPaths warns if a script starts a program of a conda environment by its path. Workers run the script
// unchanged, so that path refers to their host.
func (o *Options) warnAboutCondaPaths() {
	inScripts := slices.DeleteFunc(slices.Clone(o.Calls), func(call command.Call) bool { return call.Script == "" })
	for _, program := range inScripts.Programs() {
		if filepath.Base(program) == program || condaenv.IsTool(program) || !o.hasOtherMachines() {
			continue
		}
		if prefix := condaPrefixOf(o.programPath(program)); prefix != "" {
			text := fmt.Sprintf("a script starts %s by its path, so other machines use their own file, if they have one", program)
			o.Warn(hint.Add(text, fmt.Sprintf("to send the environment, write conda run -p %s %s in the script", prefix, filepath.Base(program))))
			return
		}
	}
}
