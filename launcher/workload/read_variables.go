package workload

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// A program that reads an exported variable usually has a default for it. Without the variable, a worker on another
// machine would therefore succeed with a wrong result.

var (
	// plainValue matches a number or a short word. Such a value is a setting, and not a path or a token.
	plainValue = lazyregexp.New(`^([\w.,:+-]{0,24}|[-+]?\d*\.\d+([eE][-+]?\d+)?)$`)

	// ofMachine matches further variables than [jobscript.OfHost]: those of the desktop, the network and the processor.
	ofMachine = lazyregexp.New(`^((?i:(https?|all|no|ftp)_proxy)|(SSL_CERT|DBUS|WSL|WAYLAND|PYENV|NVM)_\w+|\w+_(NUM_THREADS|CA_BUNDLE)|` +
		`MASTER_(ADDR|PORT)|EDITOR|VISUAL|PAGER|BROWSER|COLORTERM|TERM_PROGRAM|TMUX|LS_COLORS|TZ|OSTYPE|MACHTYPE|E?UID)$`)
	// machineDir matches the variables that name a directory of this machine, if their value is a path.
	machineDir = lazyregexp.New(`^(\w+_CACHE(_DIR)?|(HF|TORCH|R|SPARK|MAVEN|GRADLE_USER|CARGO|RUSTUP)_HOME|GO(PATH|ROOT)|CUDA_PATH|SCRATCH|WORK)$`)
)

// describesMachine reports whether a variable's value has a meaning only on this machine.
func describesMachine(name, value string) bool {
	isSystemPath := strings.HasPrefix(value, "/usr/") || strings.HasPrefix(value, "/opt/")
	isOwnDir := filepath.IsAbs(value) && machineDir.MatchString(name)
	hasMachineName := jobscript.OfHost(name) || ofMachine.MatchString(name)
	return isSystemPath || isOwnDir || hasMachineName
}

// isPlainSetting reports whether a variable may be sent although the user has not named it with --env.
func isPlainSetting(name, value string) bool {
	return value == "" || (plainValue.MatchString(value) && !jobscript.IsSecret(name, value))
}

// sendReadVariables gives the job the exported variables that its program reads, if they are plain settings. It refuses a
// job on other machines whose program takes any other from its caller, because only the user knows whether the sites may
// have that.
//
// A job on this machine gets the settings too. The pilots of a session have those of another terminal, and a sweep records
// them.
func (r *resolver) sendReadVariables() error {
	j := r.job
	switch {
	case r.spec.Pool != nil, r.spec.Foreign: // these have their own rules
		return nil
	case involvesStrangers(j, &r.spec): // a stranger's code must not select any
		return r.checkWithheldSettings()
	}

	hasOtherLogin := r.target.Remote && !r.target.SameLogin
	inheritsVariables := r.target.Session == "" && r.spec.Batch == nil && !r.hasImage()
	needsOwnValue := !hasOtherLogin && !inheritsVariables
	var undecided []string
	for _, kv := range r.unsentVariables(r.environ()) {
		name, value, _ := strings.Cut(kv, "=")
		isRead := r.readsVariable(name)
		if isRead && r.isInSomeSetup(name) {
			j.SetupVariables = append(j.SetupVariables, name)
		}

		switch {
		case !isRead: // no worker needs it
		case isPlainSetting(name, value) && !r.isInSomeSetup(name): // it would replace the value of that site
			j.ReadEnv = append(j.ReadEnv, kv)
		case hasOtherLogin && !r.read.Assigned[name]:
			undecided = append(undecided, name)
		case needsOwnValue && !r.isInSomeSetup(name): // it may be secret, so it is not recorded and stays with this login
			j.Env = append(slices.Clip(j.Env), kv)
			r.keepToPresentSites()
		}
	}
	if len(undecided) > 0 {
		return r.refuseVariables(undecided)
	}

	j.Env = slices.Concat(j.ReadEnv, j.Env)
	if !inheritsVariables {
		j.Stale = r.staleVariables()
	}
	if names := variableNames(j.ReadEnv); len(names) > 0 && hasOtherLogin {
		text := fmt.Sprintf("sending the %s %s, which the program reads", format.Plural(len(names), "variable"), strings.Join(names, ", "))
		j.Remarks = append(j.Remarks, text)
	}
	return nil
}

// environ returns the variables that the program would have without Zorilla, as K=V.
func (r *resolver) environ() []string {
	if r.spec.Batch != nil {
		return r.spec.Batch.Environ
	}
	return r.windows.environ()
}

// readsVariable reports whether the program reads a variable. For a job script, only those count about which
// [resolver.sendScriptVariables] has not decided. In an image, zorilla run counts only a job script's own text.
func (r *resolver) readsVariable(name string) bool {
	_, isRead := r.read.Variables[name]
	if b := r.spec.Batch; b != nil {
		return (isRead && !b.Script.OnlyExport) || slices.Contains(b.Undecided, name)
	}

	isRead = isRead && !r.hasImage()
	s := r.script
	if s == nil {
		return isRead
	}

	isDecided := s.OnlyExport || slices.Contains(s.used.Variables, name)
	return (isRead && !isDecided) || slices.Contains(s.undecided, name)
}

// staleVariables returns the variables for which the terminal of a session's pilots must not supply a value. Those are the
// ones that the program reads and the user has not exported, and a job script's defaults, which yield to a host's values.
func (r *resolver) staleVariables() []string {
	names := slices.Collect(maps.Keys(r.read.Variables))
	if r.script != nil {
		names = append(names, r.script.used.Variables...)
	}
	exported := variableNames(r.environ())
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(exported, name) })
	if r.job.Script != nil {
		names = append(names, variableNames(r.job.Script.Defaults)...)
	}

	names = slices.DeleteFunc(names, func(name string) bool { return describesMachine(name, "") })
	slices.Sort(names)
	return slices.Compact(names)
}

// checkWithheldSettings refuses a job with a sandbox or guests whose program reads a plain setting that it does not get.
// Any other value only causes a warning, because the user has asked for a sandbox in order to hide paths and secrets.
func (r *resolver) checkWithheldSettings() error {
	environ := r.environ()
	unsent := variableNames(r.unsentVariables(environ))
	if r.script != nil {
		unsent = append(unsent, r.script.undecided...)
	}
	slices.Sort(unsent)

	var names []string
	for _, name := range slices.Compact(unsent) {
		value := valueOf(environ, name)
		isTakenFromCaller := r.readsVariable(name) && !r.read.Assigned[name]
		isSetting := isPlainSetting(name, value) && !describesMachine(name, value)
		if isTakenFromCaller && isSetting {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	err := fmt.Errorf("the program reads the exported %s %s, which a sandbox or a guest gets only by name",
		format.Plural(len(names), "variable"), shortlist.Of(names, maxRefusedVariables))
	err = hint.Errorf(err, "if you trust the job with your value, %s", r.envAdvice(names))
	var commands []string
	for _, name := range names {
		commands = append(commands, usershell.Current().UnsetEnv(name))
	}
	return hint.Errorf(err, "to run without it, first run %s", strings.Join(commands, "; "))
}

// isInSomeSetup reports whether the setup of some site names a variable.
func (r *resolver) isInSomeSetup(name string) bool {
	return slices.ContainsFunc(r.target.Setups, func(s Setup) bool { return loginenv.SetupNames(s.Lines, name) })
}

// isLeftToSites reports whether the setups have chosen the value of a variable for all other machines.
func (r *resolver) isLeftToSites(name string) bool {
	lacksIt := func(s Setup) bool { return s.IsRemote && !loginenv.SetupNames(s.Lines, name) }
	return r.isInSomeSetup(name) && !slices.ContainsFunc(r.target.Setups, lacksIt)
}

// maxRefusedVariables limits the names in the text of a refusal. Its hints have all of them.
const maxRefusedVariables = 5

func (r *resolver) refuseVariables(names []string) error {
	reader := "the program"
	source := r.read.Variables[names[0]]
	switch {
	case r.spec.Batch != nil: // the source may be the queue's copy of the script
		reader = "the job"
	case len(names) == 1 && source != "":
		reader = project.Shown(r.startDir(), source)
	}

	err := fmt.Errorf("%s reads the exported %s %s, which may be secret or differ between sites, and must be sent by name",
		reader, format.Plural(len(names), "variable"), shortlist.Of(names, maxRefusedVariables))
	err = hint.Errorf(err, "if the sites may have your value, %s", r.envAdvice(names))
	return hint.Errorf(err, `to use the site's own value or none, add the line "export %s" to the setup of each site`, strings.Join(names, " "))
}

// envAdvice returns the part of a hint that says how to send the named variables.
func (r *resolver) envAdvice(names []string) string {
	flags := "--env " + strings.Join(names, " --env ")
	if r.spec.Batch != nil {
		return "run zorilla slurm " + flags
	}
	return "add " + flags
}
