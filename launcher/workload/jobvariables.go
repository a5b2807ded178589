package workload

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
)

// provideJobVariables makes sure that the command's shell code gets the variables of a scheduler that it reads. A script
// that removes /scratch/$USER/$SLURM_JOB_ID at its end would otherwise remove all of the user's files there.
//
// A command that needs such a variable runs as a job script without directives, as with sbatch --wrap. No other command
// does, because libraries change their behaviour when they see a scheduler. A variable that is still missing then may
// stop the run.
func (r *resolver) provideJobVariables() error {
	if r.spec.Pool != nil {
		return nil
	}
	commands := r.shellCommands()
	if r.script != nil {
		return r.refuseMissing(r.unsetReads(commands, r.script.Script), r.script.Script)
	}

	reads := r.neededReads(commands, nil)
	script, first := r.impliedScript(reads)
	if script == nil {
		return r.refuseMissing(reads, nil)
	}

	// With the scheduler's variables, the script may take other branches.
	reads = append(reads, r.neededReads(commands, script)...)
	requestCounts(script, reads)
	if err := r.checkParallel(reads, first); err != nil {
		return err
	}
	if err := r.refuseMissing(r.unsetReads(commands, script), script); err != nil {
		return err
	}

	j := r.job
	j.Script = script
	j.Remarks = append(j.Remarks, fmt.Sprintf("running as a job script for %s, because %s", script.Title(), r.describeRead(first)))
	if i := slices.IndexFunc(reads, isArrayBound); i >= 0 && j.Added > 0 {
		j.Warnings = append(j.Warnings, changedBoundWarning(reads[i].Name))
	}
	return script.Validate()
}

// neededReads is like unsetReads, but leaves out the variables that a parallel job only prints. As a job script, each of
// its workers would appear to be rank 0 of a job of its own, which is too high a price for a line in a log.
func (r *resolver) neededReads(commands []*command.Command, script *jobscript.Script) []command.UnsetRead {
	isNeedless := func(read command.UnsetRead) bool { return read.Use == command.Printed && r.job.Workers > 1 }
	return slices.DeleteFunc(r.unsetReads(commands, script), isNeedless)
}

func isArrayBound(read command.UnsetRead) bool { return arrayBound.MatchString(read.Name) }

// maxExaminedTasks is the number of tasks whose scripts are examined, if the values of a sweep choose the script.
const maxExaminedTasks = 10_000

// shellCommands returns the job's command. If the values of a sweep choose the scripts that run, the commands of the
// tasks follow.
func (r *resolver) shellCommands() []*command.Command {
	j := r.job
	list := []*command.Command{r.command}
	if j.Sweep == nil || j.Lines != nil || j.SiteValues.ListAtSite || j.SiteValues.TableAtSite {
		return list
	}

	typed := j.Sweep.Command(r.spec.Command)
	isOfTask := func(script string) bool { return !slices.Contains(j.Scripts.Run, script) }
	isScriptValue := func(arg string) bool { return filepath.Ext(arg) == ".sh" && !slices.Contains(r.spec.Command, arg) }
	for i := range min(j.Sweep.Count(), maxExaminedTasks) {
		c, err := command.Read(j.Dir, typed.Args(i))
		if err != nil {
			continue // the task will fail and report the error
		}
		c.MayRead = r.boundary.MayRead
		if i == 0 && !slices.ContainsFunc(c.Args, isScriptValue) && !slices.ContainsFunc(c.ScriptsIn(r.startDir()).Run, isOfTask) {
			break
		}
		list = append(list, c)
	}
	return list
}

// unsetReads returns the places in which commands read a job variable that they do not get as the given job script. That
// is nil for an ordinary program. It first sends those variables that are the user's own.
func (r *resolver) unsetReads(commands []*command.Command, script *jobscript.Script) (reads []command.UnsetRead) {
	var given []string
	chosen := variableNames(r.spec.Env) // their values may be empty
	if r.job.Sweep != nil {
		given = batchjob.IndexVariables
	}
	if script != nil {
		given = slices.Concat(given, r.variablesOf(script))
		chosen = append(chosen, variableNames(script.Export)...)
	}

	presence := func(name string) command.Presence {
		switch {
		case !batchjob.IsJobVariable(name) || slices.Contains(chosen, name):
			return command.MaybeSet
		case slices.Contains(given, name):
			return command.Set
		case script == nil && batchjob.IsSetting(name): // only a job script loses it
			return command.MaybeSet
		}
		return command.Unset
	}

	for _, c := range commands {
		reads = append(reads, c.UnsetReads(r.startDir(), presence)...)
	}
	isScriptsOwn := func(read command.UnsetRead) bool {
		return read.MayBeAssigned && isCommonName(read.Name) && read.Use != command.InPath
	}
	return r.sendOwnVariables(slices.DeleteFunc(reads, isScriptsOwn))
}

// variablesOf returns the names of the variables that this job gets from the scheduler of script.
func (r *resolver) variablesOf(script *jobscript.Script) []string {
	j := r.job
	job := batchjob.Allocation{
		Script: script.Script,
		Memory: cmp.Or(j.Memory, script.Memory),
		GPUs:   cmp.Or(j.GPUs, script.GPUs),
	}
	job.Array = arrayOf(j.Sweep)
	return job.VariableNames()
}

// isCommonName reports whether a job variable has a name that scripts also use for variables of their own.
func isCommonName(name string) bool { return slices.Contains(batchjob.CommonNames, name) }

// sendOwnVariables sends the variables of the terminal that only look like those of a job, as --env would. It returns the
// reads of the other variables.
func (r *resolver) sendOwnVariables(reads []command.UnsetRead) (others []command.UnsetRead) {
	inJob := batchjob.SetsCommonNames(os.Environ())
	isExcluded := r.script != nil && r.script.OnlyExport
	if inJob || isExcluded || r.job.Untrusted { // an untrusted script must not choose the variables that it gets
		return reads
	}

	for _, read := range reads {
		value := os.Getenv(read.Name)
		mayBeUsersOwn := isCommonName(read.Name) || batchjob.IsSetting(read.Name)
		if !mayBeUsersOwn || value == "" || jobscript.IsSecret(read.Name, value) {
			others = append(others, read)
		} else if !slices.Contains(r.spec.Env, read.Name) {
			r.spec.Env = append(slices.Clip(r.spec.Env), read.Name)
		}
	}
	return others
}

// impliedScript returns a job script for the scheduler that provides most of the variables that are read, and the first
// read that it serves. The script is nil if no scheduler provides any.
func (r *resolver) impliedScript(reads []command.UnsetRead) (best *jobscript.Script, first command.UnsetRead) {
	if len(reads) == 0 {
		return nil, first
	}
	j := r.job
	mostServed := 0
	for _, script := range jobscript.Implied() {
		script.Cores = cmp.Or(j.Cores, r.target.Size.Cores, 1)
		script.GPUs = cmp.Or(j.GPUs, r.target.Size.GPUs)
		script.Array = arrayOf(j.Sweep)
		script.Name = jobName(cmp.Or(r.spec.Name, filepath.Base(cmp.Or(r.command.Script, j.App))))
		script.Path = r.command.Script
		script.SubmitHost, _ = os.Hostname()
		script.Defaults = batchjob.CommonDefaults()
		requestCounts(script, reads)

		names := r.variablesOf(script)
		served := slices.DeleteFunc(slices.Clone(reads), func(read command.UnsetRead) bool { return !slices.Contains(names, read.Name) })
		if len(served) > mostServed {
			best = script
			first = served[0]
			mostServed = len(served)
		}
	}
	return best, first
}

// requestCounts adds the options that the user would have given to sbatch, if the script reads the variables that only
// they set. The worker's cores go to one process, unless the script asks only for the number of processes.
func requestCounts(script *jobscript.Script, reads []command.UnsetRead) {
	readsAny := func(names ...string) bool {
		return slices.ContainsFunc(reads, func(read command.UnsetRead) bool { return slices.Contains(names, read.Name) })
	}

	if readsAny("SLURM_CPUS_PER_TASK") {
		script.ProcessCores = script.Cores
	}
	script.PerHost = readsAny("SLURM_NTASKS_PER_NODE")
	if script.PerHost || readsAny("SLURM_NTASKS", "SLURM_NPROCS") {
		script.Processes = script.Cores / max(script.ProcessCores, 1)
	}
}

// layoutVariable matches the variables that describe the processes and nodes of a parallel job.
var layoutVariable = lazyregexp.New(`PROCID|LOCALID|NODEID|NTASKS|NPROCS|NODES|NODELIST|NODEFILE|HOSTS|HOSTFILE|NUMPROC|_NP$`)

// checkParallel refuses an implied job script whose workers would need to form one job. Each worker of a job script is a
// job of its own, unless directives request several nodes.
func (r *resolver) checkParallel(reads []command.UnsetRead, first command.UnsetRead) error {
	j := r.job
	i := slices.IndexFunc(reads, func(read command.UnsetRead) bool { return layoutVariable.MatchString(read.Name) })
	switch {
	case j.Workers < 2 || (i < 0 && j.Once == nil):
		return nil
	case i >= 0:
		first = reads[i]
	}
	return hint.Errorf(fmt.Errorf("%s, which the workers of a parallel job do not get", r.describeRead(first)),
		"use $ZORILLA_RANK, $ZORILLA_SIZE or $ZORILLA_JOB, or run a job script that requests %d nodes", j.Workers)
}

// refuseMissing returns an error for the first read of a variable that must not be empty. The script is nil for an
// ordinary program.
//
// An empty element of a path is always refused. Otherwise a script with directives runs as it would under its scheduler.
// Without directives, the user may have given the scheduler an option that is missing here, such as --array.
func (r *resolver) refuseMissing(reads []command.UnsetRead, script *jobscript.Script) error {
	hasDirectives := script != nil && !script.Implied
	for _, read := range reads {
		isOnlyOfScheduler := batchjob.IsProvided(read.Name) && !isCommonName(read.Name) // a host may set a common name
		isAlwaysComputed := read.Use == command.Computed && !read.Conditional
		isNeeded := isAlwaysComputed && !hasDirectives && isOnlyOfScheduler
		if !read.MayBeAssigned && (isNeeded || read.Use == command.InPath) {
			return hint.Errorf(fmt.Errorf("%s, which this job does not get", r.describeRead(read)),
				"%sset it with --env %[2]s=VALUE, or give it a default, as in ${%[2]s:-VALUE}", r.flagAdvice(read.Name), read.Name)
		}
	}
	return nil
}

// arrayVariable matches the variables that only the tasks of a job array get.
var arrayVariable = lazyregexp.New(`ARRAY|SGE_TASK_|JOBINDEX`)

// flagAdvice returns the beginning of a hint with the flag that provides the named variable, or "" if there is none.
func (r *resolver) flagAdvice(name string) string {
	switch {
	case arrayVariable.MatchString(name) && r.job.Sweep == nil:
		return "add --array with the numbers of the tasks, "
	case name == "SLURM_MEM_PER_NODE":
		return "add --memory SIZE, "
	case strings.Contains(name, "GPUS") && r.job.GPUs == 0:
		return "add --gpus N, "
	}
	return ""
}

// describeRead returns a clause such as "calc.sh reads $SLURM_JOB_ID".
func (r *resolver) describeRead(read command.UnsetRead) string {
	if read.Script == "" {
		return "the command reads $" + read.Name
	}
	file, err := filepath.Rel(r.startDir(), read.Script)
	if err != nil {
		file = read.Script
	}
	return fmt.Sprintf("%s reads $%s", format.Shown(file), read.Name)
}
