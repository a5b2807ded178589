package workload

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// manyTasks is the number of tasks above which a note suggests --pack-logs.
const manyTasks = 10_000

// readSweep lists the tasks, if the Spec or its job script asks for a sweep.
func (r *resolver) readSweep() error {
	spec := &r.spec
	script := r.script
	wanted := spec.sweepFlags()
	if script != nil && script.Tasks != "" {
		if spec.Jobs != 0 {
			script.Tasks, _, _ = strings.Cut(script.Tasks, "%")
		}
		wanted.Array = []string{script.Tasks}
	}

	if earlier := spec.Earlier; earlier != nil {
		r.job.continueSweep(spec)
		if earlier.Inherited != "" {
			r.job.Remarks = append(r.job.Remarks, "using the flags of an earlier rerun: "+earlier.Inherited)
		}
		if err := r.windows.checkValues(r.job.Sweep); err != nil || earlier.Same || earlier.Resume || !wanted.Any() {
			return err
		}
		return r.extendSweep(wanted)
	}

	const advice = "define the tasks with --array, --each, --table or --grid"
	switch {
	case !wanted.Any() && spec.Jobs != 0:
		return hint.Errorf(errors.New("--jobs applies only to a sweep"), advice)
	case !wanted.Any() && spec.PackLogs:
		return hint.Errorf(errors.New("--pack-logs applies only to a sweep"), advice)
	case !wanted.Any() && spec.AsData:
		return hint.Errorf(errors.New("--as-data applies only to a sweep"), advice)
	case !wanted.Any() && spec.MaxFails != 0:
		return hint.Errorf(errors.New("--max-fails applies only to a sweep"), advice)
	case !wanted.Any():
		return nil
	case spec.Workers != 0, spec.Min != 0:
		return hint.Errorf(errors.New("-n and --min apply to a parallel job, not to a sweep"), "a sweep uses all free slots; to run at most N tasks at once, use -j N")
	case slices.Contains(wanted.Each, "-") && spec.Stdin == "-":
		return errors.New("--each - and --stdin - cannot both read standard input")
	case wanted.Table == "-" && (spec.Stdin == "-" || slices.Contains(wanted.Each, "-")):
		return errors.New("--table - cannot share standard input with --each - or --stdin -")
	}

	sweep, err := r.parseSweep(wanted, r.values.glob)
	if err != nil {
		return err
	}
	sweep.MaxFails = max(spec.MaxFails, 0)
	sweep.PackLogs = spec.PackLogs
	r.job.Sweep = sweep

	if sweep.Count() > manyTasks && !sweep.PackLogs {
		text := fmt.Sprintf("each of the %d tasks gets a directory with its stdout and stderr, which takes time and disk space", sweep.Count())
		r.job.Remarks = append(r.job.Remarks, hint.Add(text, "add --pack-logs to store that output in one file, and read it with zorilla logs"))
	}
	return nil
}

// parseSweep returns the tasks that wanted names. It adds the lists that it reads to the job.
func (r *resolver) parseSweep(wanted tasks.Flags, glob func(string) ([]string, error)) (*tasks.Sweep, error) {
	var lists map[string][]byte
	read := func(name string) (data []byte, err error) {
		if lists == nil {
			lists = make(map[string][]byte)
		}
		lists[name], err = r.values.readList(name)
		return lists[name], err
	}

	reading := r.spec.reading()
	reading.Note = func(text string) { r.job.Remarks = append(r.job.Remarks, text) }
	reading.Warn = func(text string) { r.job.Warnings = append(r.job.Warnings, text) }

	sweep, err := tasks.Parse(wanted, tasks.Files{Read: read, Glob: glob, Reading: reading})
	if err != nil && len(wanted.Grid) == 0 {
		return nil, r.atArrayDirective(err)
	}
	if err != nil {
		return nil, err
	}

	r.windows.values(sweep, r.commandList(sweep))
	r.job.Lists = lists
	r.named = sweep
	return sweep, nil
}

// reading returns the rules for the lists and the sheet of a sweep.
func (s *FullSpec) reading() tasks.Reading {
	name, _, isCommand := command.LinePlaceholder(s.sweepCommand())
	reading := tasks.Reading{Command: s.Command, EachIsCommand: isCommand && name == "", AsData: s.AsData}
	if s.Earlier != nil {
		reading.Earlier = s.Earlier.Sweep
	}
	return reading
}

// atArrayDirective adds the position of the job script's array directive to err, if the sweep uses that directive.
func (r *resolver) atArrayDirective(err error) error {
	script := r.script
	if script == nil || script.Tasks == "" {
		return err
	}
	return fmt.Errorf("%s:%d: %w", script.file, script.Setting(jobscript.FlagArray).Line, err)
}

// continueSweep sets up the job to run the unfinished tasks of the sweep in spec.Earlier.
func (j *Job) continueSweep(spec *FullSpec) {
	earlier := spec.Earlier
	sweep := *earlier.Sweep
	sweep.MaxFails = max(spec.MaxFails, 0)
	if spec.Jobs != 0 {
		sweep.MaxConcurrent = max(spec.Jobs, 0)
	}
	j.Conflicts = earlier.Conflicts
	j.SweepCommand = earlier.SweepCommand
	j.UnnamedTasks = earlier.UnnamedTasks
	j.Renames = earlier.Renames
	j.Sweep = &sweep
	j.Lists = earlier.Lists
	j.Withdrawn = earlier.Withdrawn
	j.Same = earlier.Same
	j.InCopy = earlier.InCopy
	if j.Repeat != RepeatSelected { // a job that is taken over keeps its selection
		j.Repeat = earlier.Repeat
		j.Selector = earlier.Selector
	}
	j.Touch = earlier.Touch
	j.KeepOutdated = earlier.KeepOutdated
	j.DryRun = earlier.DryRun
	j.continueRun(earlier)
}

// continueRun sets up the job to write to the output directory of an earlier run.
func (j *Job) continueRun(earlier *Earlier) {
	j.Out = earlier.Out
	j.EarlierRun = earlier.Run
	j.Resume = earlier.Resume
	if j.Resume { // also apply the umask of the killed launcher whose run is taken over
		j.Umask = cmp.Or(j.Umask, disk.ProcessUmask()) | earlier.Umask
	}
}

// preparePlaceholders checks the placeholders in the command of a sweep, and prepares it for the values.
func (r *resolver) preparePlaceholders() error {
	j := r.job
	c := r.command
	words := r.spec.Command
	if j.Sweep == nil {
		return nil
	}
	if err := j.Sweep.CheckPlaceholders(words); err != nil {
		return err
	}

	if err := r.checkInterpreterArgs(); err != nil {
		return err
	}

	j.Workers = 0
	typed := j.Sweep.Command(words)
	if err := r.checkArrayInGrid(typed); err != nil {
		return r.atArrayDirective(err)
	}
	for i, p := range j.Sweep.Params {
		if !p.Column && !typed.Uses(i) {
			c.Notes = append(c.Notes, fmt.Sprintf("the command does not contain {%s}, so the values of --grid %[1]s are not passed to it", p.Name))
		}
	}
	if err := r.checkColumnNames(typed); err != nil {
		return err
	}
	if err := r.checkWords(typed); err != nil {
		return err
	}

	if err := c.Separate(j.Sweep.IsPlaceholder, j.Sweep.Each() >= 0); err != nil {
		return err
	}
	j.Args = c.Args
	return nil
}

// checkWords checks the placeholders for the words of a line, such as {1}. It warns if a line of options is one argument.
func (r *resolver) checkWords(typed *tasks.Command) error {
	sweep := r.job.Sweep
	c := r.command
	if c.Lines != nil { // the lines are the commands
		return nil
	}

	text := strings.Join(r.spec.Command, " ")
	isWholeArgument := wholeValue.MatchString(text) || !strings.Contains(text, "{") // a value without a placeholder is appended
	if sweep.ListsOptions() && isWholeArgument && !strings.Contains(text, "eval ") {
		c.Notes = append(c.Notes, hint.Add("each line of --each is passed as a single argument", "to pass its words separately, write the command as "+tasks.AllWordsForm))
	}
	return cmp.Or(sweep.CheckNumbered(r.spec.Command), typed.CheckWords())
}

// wholeValue matches {} as an argument of its own.
var wholeValue = lazyregexp.New(`\s\{\}(\s|$)`)

// arrayIndex matches the variables in which schedulers pass the index of an array.
var arrayIndex = lazyregexp.New(`\b(SLURM_ARRAY_TASK_ID|SGE_TASK_ID|PBS_ARRAY_INDEX|PBS_ARRAYID|LSB_JOBINDEX)\b`)

// checkArrayInGrid returns an error if a sweep has both --array and --grid, and its program may expect the number of
// --array in a variable. The variables have the task's number, which differs.
func (r *resolver) checkArrayInGrid(typed *tasks.Command) error {
	i := r.job.Sweep.Array()
	if i < 0 {
		return nil
	}

	text := strings.Join(r.spec.Command, " ")
	if r.script != nil {
		text += "\n" + r.script.text
	}
	if name := arrayIndex.FindString(text); name != "" {
		return hint.Errorf(fmt.Errorf("with --grid, %s counts all tasks, and is not the number of --array", name), "pass that number as an argument with {}, and remove %s", name)
	}
	if !typed.Uses(i) {
		return hint.Errorf(errors.New("with --grid, a task gets the number of --array only through {}"), "add {} to the command; to only repeat each task, replace --array with --grid repeat=1-10")
	}

	// The program itself may read the variables.
	if r.spec.Earlier == nil {
		r.job.Remarks = append(r.job.Remarks, "{} is the number of --array, but ZORILLA_TASK and SLURM_ARRAY_TASK_ID count all tasks of the grid")
	}
	return nil
}
