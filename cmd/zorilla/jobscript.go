package main

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A scriptFile is the job script that a command begins with. Its directives stand in for the flags
// that are not given.
type scriptFile struct {
	*jobscript.Script
	file, text string
	used       jobscript.Used
	notes      []string
	warnings   []string
}

// readScript returns the job script of a command line; nil when the command is none.
func readScript(c *cli.Context, list []*sites.Site) (*scriptFile, error) {
	file := c.Args().First()
	if submit := []string{"sbatch", "qsub", "bsub"}; slices.Contains(submit, file) && jobscript.Read(command.ScriptText(c.Args().Get(1)), jobscript.Flags{}) != nil {
		return nil, fmt.Errorf("leave %s out: zorilla reads the directives of %s itself", file, c.Args().Get(1))
	}
	flags := jobscript.Flags{Set: c.LocalFlagNames(), Cores: c.Int("cores"), GPUs: c.Int("gpus")}
	if wantedTasks(c).Any() {
		flags.Set = append(flags.Set, jobscript.FlagArray)
	}
	text := command.ScriptText(locateProgram(&workload.Job{}, []string{file}, c.String("dir"))[0])
	kinds := jobscript.Read(text, flags)
	if len(kinds) == 0 || c.String("runtime") != "auto" {
		return nil, nil
	}
	var schedulers []string
	for _, site := range list {
		schedulers = append(schedulers, provision.TraitsOf(site).Scheduler)
	}
	s := &scriptFile{Script: jobscript.Prefer(kinds, schedulers), file: file, text: text}
	s.warnings = s.Warnings(file)
	if err := s.Err(file); err != nil {
		return nil, &refusedScript{err, s.Directives}
	}
	return s, nil
}

// refusedScript is the error of a script that cannot run; a plan shows its other lines all the same.
type refusedScript struct {
	error
	directives []jobscript.Directive
}

// setCommand gives a job the script as its program.
func (s *scriptFile) setCommand(j *workload.Job, argv []string) *command.Command {
	c := command.JobScript(argv, s.text, s.Shell)
	useCommand(j, c, s.file)
	dir := s.Dir
	if path.IsAbs(dir) {
		dir = "."
	}
	s.used = jobscript.Uses(s.text, dir, c.InShell(), os.Getenv)
	return c
}

// tasksError is an error in the numbers of the script's array, with its line.
func (s *scriptFile) tasksError(err error) error {
	return fmt.Errorf("%s:%d: %w", s.file, s.Setting(jobscript.FlagArray).Line, err)
}

// apply gives a job, which has all that the command line says, what the script asks for.
func (s *scriptFile) apply(c *cli.Context, j *workload.Job) error {
	j.Script = s.Script
	j.Cores, j.GPUs = s.Cores, s.GPUs
	s.Memory, s.Walltime = cmp.Or(j.Memory, s.Memory), cmp.Or(j.Walltime, s.Walltime)
	j.Memory, j.Walltime, j.Disk = s.Memory, s.Walltime, cmp.Or(j.Disk, s.Disk)
	j.Stdin = cmp.Or(j.Stdin, s.Stdin)
	if s.Requeue {
		j.Retries = 1
	}
	if s.NoRequeue && !c.IsSet("on-failure") {
		j.OnFailure = job.Cancel
	}
	s.Name = strings.ToValidUTF8(format.Shortened(cmp.Or(s.Name, filepath.Base(s.file)), wire.MaxName/2), "_")
	s.SubmitHost, _ = os.Hostname()
	s.Array = arrayOf(j.Sweep)
	s.Path = j.Args[len(j.Args)-c.NArg()] // after the interpreter's own arguments

	from := s.Prefix
	if slices.ContainsFunc([]string{"cores", "gpus", "memory", "walltime"}, c.IsSet) {
		from += " and your flags"
	}
	s.notes = append(s.notes, fmt.Sprintf("%s asks for %v (%s)", s.file, s.Script, from))
	if s.Mail && !c.IsSet("on-end") {
		s.notes = append(s.notes, s.file+" asks for mail, which is not sent; --on-end COMMAND runs a command here when the run ends")
	}
	s.placeFiles(j)
	s.sendVariables(j)
	return s.Validate()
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

// placeFiles decides where the script starts and where its output files are. These are always in
// the worker's directory, from which they come home.
func (s *scriptFile) placeFiles(j *workload.Job) {
	start := "." // in the worker's directory
	inside := func(file string) (string, bool) { return path.Clean(file), filepath.IsLocal(file) && file[0] != '~' }
	if j.Project != nil {
		start, inside = cmp.Or(j.Project.Dir, "."), j.Project.Inside
	}
	dir := "."
	if s.Dir != "" {
		at, ok := inside(s.Dir)
		if rel, err := filepath.Rel(start, cmp.Or(at, ".")); ok && err == nil {
			s.Dir, dir = filepath.ToSlash(rel), filepath.ToSlash(rel)
		} else if path.IsAbs(s.Dir) {
			s.warn("it starts in %s on hosts that have that directory, and what it writes there stays there; elsewhere it starts in its copy of this one", s.Dir)
		} else {
			s.warn("%s does not go along: it starts in its copy of this directory", s.Dir)
			s.Dir = ""
		}
	}
	for i, to := range []*string{&s.Stdout, &s.Stderr} {
		file := *to
		if *to = ""; file == "" || strings.HasPrefix(file, "/dev/") {
			continue
		}
		if !path.IsAbs(file) && file[0] != '~' {
			file = path.Join(dir, file)
		}
		if info, err := os.Stat(file); err == nil && info.IsDir() {
			file = path.Join(file, []string{jobscript.StdoutName, jobscript.StderrName}[i])
		}
		var ok bool
		if *to, ok = inside(file); !ok {
			*to = path.Join(start, path.Base(file))
			s.warn("%s lies outside of the results: the file is %s in them", file, path.Base(file))
		}
		if len(j.Outputs) > 0 {
			j.Outputs = append(j.Outputs, batchjob.Expand(*to, func(byte, int) string { return "*" }))
		}
	}
}

func (s *scriptFile) warn(format string, args ...any) {
	s.warnings = append(s.warnings, s.file+": "+fmt.Sprintf(format, args...))
}

// sendVariables has the variables go along that the script reads.
func (s *scriptFile) sendVariables(j *workload.Job) {
	v := s.Choose(s.used.Variables, func(name string) (string, bool) {
		if slices.ContainsFunc(j.Env, func(kv string) bool { return strings.HasPrefix(kv, name+"=") }) {
			return "", false
		}
		return os.LookupEnv(name)
	})
	j.Env = append(v.Set, j.Env...)
	s.Defaults, s.Withheld = v.Defaults, v.Withheld
	var names []string
	for _, kv := range v.Defaults {
		name, _, _ := strings.Cut(kv, "=")
		names = append(names, name)
	}
	if len(names) > 0 {
		s.notes = append(s.notes, fmt.Sprintf("takes the %s %s along, which %s reads", format.Plural(len(names), "variable"), strings.Join(names, ", "), s.file))
	}
	if len(v.NeedFlag) > 0 {
		s.warn("it reads %s, which may be secret and stays here; to send it write --env %s", strings.Join(v.NeedFlag, ", "), strings.Join(v.NeedFlag, " --env "))
	}
}

// nameFiles has the files go along that the script's commands name. A nil script has none.
func (s *scriptFile) nameFiles(p *project.Project) {
	if s != nil {
		p.Script(s.used.Reads, s.used.Writes)
	}
}
