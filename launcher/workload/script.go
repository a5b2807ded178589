package workload

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A scriptFile is the job script that a command begins with. Its directives fill in the fields that
// the Spec leaves zero.
type scriptFile struct {
	*jobscript.Script
	file     string // as the user wrote it
	text     string
	used     jobscript.Used
	warnings []string

	undecided []string // the variables that are left to [resolver.sendReadVariables]
}

// A ScriptError reports a job script with unsupported or invalid directives.
type ScriptError struct {
	Err        error
	Directives []jobscript.Directive // all directives of the script
}

func (e *ScriptError) Error() string { return e.Err.Error() }
func (e *ScriptError) Unwrap() error { return e.Err }

// readScript reads the directives, if the command begins with a job script.
func (r *resolver) readScript() error {
	words := r.spec.Command
	if len(words) == 0 || r.spec.Pool != nil {
		return nil
	}
	file := words[0]
	if len(words) > 1 && slices.Contains([]string{"sbatch", "qsub", "bsub"}, file) {
		if jobscript.Read(command.ScriptText(r.job.Path(words[1])), jobscript.Flags{}) != nil {
			return hint.Errorf(fmt.Errorf("%s is not needed, because zorilla reads the directives of %s itself", file, words[1]), "remove %s from the command", file)
		}
	}
	if !r.spec.detectsRuntime() {
		return nil
	}

	text := command.ScriptText(r.job.Path(r.locateProgram(words)[0]))
	kinds := jobscript.Read(text, r.spec.overrides())
	if len(kinds) == 0 {
		return nil
	}

	var schedulers []string
	if r.target.Schedulers != nil {
		schedulers = r.target.Schedulers()
	}
	script := jobscript.Prefer(kinds, schedulers)
	if err := script.Err(file); err != nil {
		return &ScriptError{Err: err, Directives: script.Directives}
	}

	r.script = &scriptFile{Script: script, file: file, text: text, warnings: script.Warnings(file)}
	if err := r.useContainerOptions(script); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

// overrides returns the settings of the Spec that take precedence over directives.
func (s *Spec) overrides() jobscript.Flags {
	flags := jobscript.Flags{Cores: s.Cores, GPUs: count(s.GPUs)}
	for name, isSet := range map[string]bool{
		jobscript.FlagCores:    s.Cores != 0,
		jobscript.FlagMemory:   s.Memory != 0,
		jobscript.FlagDisk:     s.Disk != 0,
		jobscript.FlagGPUs:     s.GPUs != 0,
		jobscript.FlagWalltime: s.Walltime != 0,
		jobscript.FlagArray:    len(s.Array) > 0,
		jobscript.FlagEach:     len(s.Each) > 0,
		jobscript.FlagTable:    s.Table != "",
		jobscript.FlagRetries:  s.Retries != 0,
		jobscript.FlagStdin:    s.Stdin != "",
		jobscript.FlagImage:    s.Image != "",
	} {
		if isSet {
			flags.Set = append(flags.Set, name)
		}
	}
	return flags
}

// command returns the command that runs the script, and finds the files and variables that it uses.
func (s *scriptFile) command(workDir string, words []string) *command.Command {
	c := command.JobScript(workDir, words, s.text, s.Shell)
	dir := s.Dir
	if path.IsAbs(dir) {
		dir = "."
	}
	s.used = jobscript.Uses(s.text, dir, c.InShell(), os.Getenv)
	return c
}

// applyScript applies the requests of the job script, if any, to the job.
func (r *resolver) applyScript() (err error) {
	j := r.job
	spec := &r.spec
	s := r.script
	if s == nil {
		return nil
	}
	s.Memory = cmp.Or(j.Memory, s.Memory)
	s.Walltime = cmp.Or(j.Walltime, s.Walltime)
	if s.Stdin, err = r.allowedStdin(s.locateStdin(j)); err != nil {
		return err
	}
	j.useScript(s.Script)
	if checkGPUModel(s.GPUModel, spec, &r.target) != nil {
		s.warn(hint.Add("the workers may get GPUs of other models than %s", "add --new, and omit --guests"), s.GPUModel)
	}
	if s.Requeue {
		j.Retries = 1
	}
	if s.NoRequeue && spec.OnFailure == "" {
		j.OnFailure = job.Cancel
	}
	if CheckName(s.Name) == nil {
		j.RunName = cmp.Or(spec.Name, s.Name)
		j.NameFromScript = spec.Name == ""
	}
	s.Name = jobName(cmp.Or(spec.Name, s.Name, filepath.Base(s.file)))
	s.SubmitHost, _ = os.Hostname()
	s.Array = arrayOf(j.Sweep)
	s.Path = j.Args[len(j.Args)-len(spec.Command)] // the script's path follows the interpreter's own arguments

	source := s.Prefix
	hasFlags := spec.Cores != 0 || spec.GPUs != 0 || spec.Memory != 0 || spec.Walltime != 0
	if hasFlags {
		source += " and your flags"
	}
	j.Remarks = append(j.Remarks, fmt.Sprintf("%s asks for %v (%s)", s.file, s.Script, source))
	if s.Mail && !j.HasOnEnd {
		j.Remarks = append(j.Remarks, hint.Add(s.file+" requests mail, but zorilla sends none", "add --on-end COMMAND to run a local command when the run ends"))
	}
	zone := valueOf(r.windows.environ(), "TZ")
	isZoneOfDirective := s.OnlyExport || valueOf(s.Export, "TZ") != ""
	if zone != "" && !isZoneOfDirective { // sbatch passes it on, and programs use it without naming it
		j.Env = slices.Concat([]string{"TZ=" + zone}, j.Env)
	}
	s.used.Variables = append(s.used.Variables, r.programVariablesOfScript()...)
	if j.Untrusted {
		s.dropNames()
	}
	if j.InPlace {
		s.UseDefaultOutput()
	}
	if err := s.locateFiles(j); err != nil {
		return err
	}
	r.sendScriptVariables()
	return s.Validate()
}

// jobName returns a valid value for [wire.Script.Name].
func jobName(name string) string {
	return strings.ToValidUTF8(format.Shortened(name, wire.MaxName/2), "_")
}

// directives returns the job script whose directives request the job's resources, or nil if there is none.
func (j *Job) directives() *jobscript.Script {
	if j.Script == nil || j.Script.Implied {
		return nil
	}
	return j.Script
}

// locateStdin returns the file that the script names as its standard input. As with a real scheduler, a
// file in the directory in which the script starts takes precedence.
func (s *scriptFile) locateStdin(j *Job) string {
	if s.Stdin == "" || path.IsAbs(s.Stdin) || s.Dir == "" {
		return s.Stdin
	}
	if file := path.Join(s.Dir, s.Stdin); exists(j.Path(file)) {
		return file
	}
	return s.Stdin
}

// useScript copies the resource requests and the standard input of a script to the job. The job's own disk
// space and standard input take precedence.
func (j *Job) useScript(s *jobscript.Script) {
	j.Script = s
	j.Cores = s.Cores
	j.GPUs = s.GPUs
	j.GPUModel = cmp.Or(j.GPUModel, s.GPUModel)
	j.Memory = s.Memory
	j.Walltime = s.Walltime
	j.Disk = cmp.Or(j.Disk, s.Disk)
	j.Stdin = cmp.Or(j.Stdin, s.Stdin)
}

// arrayOf describes the numbers of a sweep's tasks.
func arrayOf(sweep *tasks.Sweep) wire.Array {
	switch {
	case sweep == nil:
		return wire.Array{}
	case sweep.Numbers == nil:
		return wire.Array{First: 1, Last: sweep.Count(), Step: 1, Count: sweep.Count()}
	}
	return jobscript.ArrayOf(slices.Sorted(slices.Values(sweep.Numbers)))
}

// locateFiles decides where the script starts and where its output files are. Output files are
// always inside the worker's directory, so that they become results. It returns an error if the script's
// directory is neither sent nor an absolute path.
func (s *scriptFile) locateFiles(j *Job) error {
	start := "." // relative to the worker's directory
	inside := func(file string) (string, bool) { return path.Clean(file), filepath.IsLocal(file) && file[0] != '~' }
	if j.Project != nil {
		start = cmp.Or(j.Project.Dir, ".")
		inside = j.Project.Inside
	}

	dir := "."
	if s.Dir != "" {
		at, ok := inside(s.Dir)
		rel, err := filepath.Rel(start, cmp.Or(at, "."))
		switch {
		case ok && err == nil:
			dir = filepath.ToSlash(rel)
			s.Dir = dir
		case path.IsAbs(s.Dir):
			s.warn("the script starts in %s on the host, and files written there are not downloaded", s.Dir)
		default:
			err := fmt.Errorf("%s starts in the directory %s, which is not sent", s.file, s.Dir)
			return hint.Errorf(err, "name a directory in the project, or one on the host by its absolute path")
		}
	}

	place := func(file, defaultName string) string {
		if file == "" || strings.HasPrefix(file, "/dev/") {
			return ""
		}
		if !path.IsAbs(file) && file[0] != '~' {
			file = path.Join(dir, file)
		}
		if info, err := os.Stat(j.Path(file)); err == nil && info.IsDir() {
			file = path.Join(file, defaultName)
		}

		file = s.WithTaskIndex(file)
		at, ok := inside(file)
		if !ok {
			at = path.Join(start, path.Base(file))
			s.warn("%s is outside the directory that is sent, so the output is saved as %s in the results", file, path.Base(file))
		}
		if len(j.Outputs) > 0 {
			j.Outputs = append(slices.Clip(j.Outputs), outputPattern(at, s.Name))
		}
		return at
	}

	s.Stdout = place(s.Stdout, jobscript.StdoutName)
	s.Stderr = place(s.Stderr, jobscript.StderrName)
	return nil
}

// LogPatterns returns the patterns that match the files to which a job script's output goes, in a worker's directory.
func (j *Job) LogPatterns() (list []string) {
	if j.Script == nil {
		return nil
	}
	for _, file := range []string{j.Script.Stdout, j.Script.Stderr} {
		if file != "" {
			list = append(list, outputPattern(file, j.Script.Name))
		}
	}
	return list
}

// outputPattern returns a pattern for --return that matches a script's output file. It is as narrow as
// possible, because every match is returned, and may replace one of the user's files.
func outputPattern(file, name string) string {
	return batchjob.Expand(glob.Literal(file), func(field byte, _ int) string {
		switch field {
		case 'j', 'J', 'A', 'a':
			return "[0-9]*"
		case 'x':
			return strings.NewReplacer("*", "?", "[", "?", "{", "?", `\`, "?", "/", "?").Replace(name)
		}
		return "*"
	})
}

func (s *scriptFile) warn(format string, args ...any) {
	s.warnings = append(s.warnings, s.file+": "+fmt.Sprintf(format, args...))
}

// programVariablesOfScript returns the variables that the script's programs read, and that are treated like its own. All
// others are left to [resolver.sendReadVariables], which has stricter rules, because the user may not know that code.
func (r *resolver) programVariablesOfScript() (names []string) {
	isOwnImageJob := r.hasImage() && !involvesStrangers(r.job, &r.spec) // sendReadVariables ignores its programs
	environ := r.windows.environ()
	for name := range r.read.Variables {
		value := valueOf(environ, name)
		isSetting := isPlainSetting(name, value) && !describesMachine(name, value)
		followsScript := r.script.OnlyExport || (isOwnImageJob && isSetting)
		if followsScript && !r.read.Assigned[name] {
			names = append(names, name)
		}
	}
	return names
}

// sendScriptVariables gives the job the variables that its script reads.
func (r *resolver) sendScriptVariables() {
	j := r.job
	s := r.script
	given := variableNames(j.Env)
	environ := r.windows.environ()
	set := variableNames(environ) // unlike os.LookupEnv on Windows, a script minds the case of a name
	var withheld []string
	v := s.Choose(s.used.Variables, func(name string) (string, bool) {
		if slices.Contains(given, name) {
			return "", false
		}
		value := valueOf(environ, name)
		isSet := slices.Contains(set, name)
		if isSet && j.Untrusted && !jobscript.OfHost(name) { // an untrusted script must not choose the variables that it gets
			s.warn(hint.Add("not sending %s, which the script reads, to a sandbox", "add --env %[1]s"), name)
			if !s.OnlyExport {
				s.undecided = append(s.undecided, name)
			}
			withheld = append(withheld, name)
			return "", false
		}
		return value, isSet
	})

	j.Env = append(v.Set, j.Env...)
	s.Defaults = r.windows.variables(v.Defaults)
	s.Withheld = append(v.Withheld, withheld...)

	if names := variableNames(v.Defaults); len(names) > 0 {
		j.Remarks = append(j.Remarks, fmt.Sprintf("sending the %s %s, which %s reads", format.Plural(len(names), "variable"), strings.Join(names, ", "), s.file))
	}

	if !involvesStrangers(j, &r.spec) { // a possible secret follows the rule for other programs
		s.undecided = v.NeedFlag
		s.Withheld = slices.DeleteFunc(s.Withheld, func(name string) bool { return slices.Contains(v.NeedFlag, name) })
	} else if len(v.NeedFlag) > 0 {
		s.warn(hint.Add("not sending %s, which the script reads, because the value may be secret", "add --env %s"), strings.Join(v.NeedFlag, ", "), strings.Join(v.NeedFlag, " --env "))
	}
}
