package workload

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A RewriteError reports a command that has to be written in another way.
type RewriteError struct {
	// Problem says why the command cannot run as written.
	Problem string
	// Args is the command to use instead. It may begin with flags.
	Args []string
	// Sbatch is set if Args are arguments for "zorilla slurm" rather than for the zorilla command that
	// the user ran.
	Sbatch bool
}

func (e *RewriteError) Error() string {
	return hint.Add(e.Problem, "use this command instead: "+usershell.Join(e.Args...))
}

// readCommand sets the job's program and arguments from the command.
func (r *resolver) readCommand() error {
	list := r.commandList(r.job.Sweep)
	r.spec.Command = r.spec.sweepCommand()
	if _, hasShell, _ := command.LinePlaceholder(r.spec.Command); list != nil && !hasShell {
		r.spec.Command = []string{"eval {" + list.Name + "}"} // a shell command line
	}

	if len(r.spec.Command) == 0 {
		return ErrNoCommand
	}
	if err := checkForeignSyntax(r.spec.Command, r.spec.Outputs); err != nil {
		return err
	}

	name, err := r.parseCommand(r.locateProgram(r.spec.Command))
	if err != nil {
		return err
	}

	j := r.job
	c := r.command
	if list != nil {
		c.UseLines("{"+list.Name+"}", list.Values, j.SiteValues.FromSite(list))
		j.Lines = c.Lines // findProject rewrites their paths
	}

	if r.needsSiteJava() {
		c.UseSiteJava()
	}
	if filepath.Base(c.App) == "java" { // no pilot starts the JVM, so its options become arguments
		c.Args = slices.Concat(j.JVM, c.Args)
		j.JVM = nil
	}

	c.MayRead = r.boundary.MayRead
	r.calls = c.CallsIn(r.startDir())
	r.redirected = c.Redirected()
	j.App = c.App
	j.Args = c.Args
	j.Name = name
	j.ShellLine = c.IsLine()

	// An image's entry point may need the command without the words that were put before it, such as an interpreter.
	// See TestCommandInImage.
	isTyped := c.App == wire.EntryPoint || filepath.Base(c.App) == filepath.Base(r.spec.Command[0])
	hasImpliedWords := r.script == nil && !isTyped
	if hasImpliedWords && r.mayHaveEntrypoint() {
		j.Implied = 1 + len(c.Args) - len(r.spec.Command)
	}

	j.JVM = slices.Concat(c.JVMOpts, j.JVM)
	if c.Site {
		j.Runtime = "command"
	}
	j.Scripts = c.ScriptsIn(r.startDir())
	j.EachHasScripts = r.eachHasScripts()
	return nil
}

// parseCommand sets r.command from the words of the command, and returns the value for [Job.Name].
func (r *resolver) parseCommand(words []string) (name string, err error) {
	j := r.job
	if r.script != nil {
		r.command = r.script.command(j.Dir, words)
		return r.script.file, nil
	}

	program := words[0]
	detectsRuntime := r.spec.detectsRuntime()
	if r.hasImage() && (detectsRuntime || program == wire.EntryPoint) {
		r.command, err = r.readCommandInImage(words)
		return program, err
	}
	if !detectsRuntime {
		r.command = command.Literal(j.Dir, words, j.Runtime == "command")
		return "", nil
	}
	r.command, err = command.Read(j.Dir, words)
	return program, err
}

// needsSiteJava reports whether the program is a jar that must be run as "java -jar", instead of being started by a
// pilot. That is so in an image, which has its own java. It is also so if the JVM's options have placeholders, because a
// pilot starts a jar with the same options for all tasks.
func (r *resolver) needsSiteJava() bool {
	j := r.job
	c := r.command
	if c.Site {
		return false
	}

	isDetectedJar := r.spec.detectsRuntime() && filepath.Ext(c.App) == ".jar"
	needsJava := isDetectedJar || j.Runtime == "jvm" || len(c.JVMOpts) > 0
	if !needsJava {
		return false
	}

	optionsVary := j.Sweep != nil && slices.ContainsFunc(slices.Concat(c.JVMOpts, j.JVM), j.Sweep.HasPlaceholder)
	return optionsVary || r.hasImage()
}

// eachHasScripts reports whether the first task runs one of its own files, or a file in such a directory.
func (r *resolver) eachHasScripts() bool {
	j := r.job
	if j.Sweep == nil || len(j.Sweep.FileValues(0)) == 0 {
		return false
	}
	if j.SiteValues.ListAtSite || j.SiteValues.TableAtSite {
		return false // the values name files at a site
	}

	first, err := command.Read(j.Dir, j.Sweep.Command(r.spec.Command).Args(0))
	if err != nil {
		return false // the task will fail and report the error
	}

	first.MayRead = r.boundary.MayRead
	scripts := first.ScriptsIn(r.startDir()).Run
	return slices.ContainsFunc(j.Sweep.FileValues(0), func(value string) bool {
		own := project.Resolved(j.ValuePath(value))
		return slices.ContainsFunc(scripts, func(file string) bool { return disk.IsInside(own, file) })
	})
}

// startDir returns the local directory in which the command runs. Like the project's directory, it has no symbolic
// links.
func (r *resolver) startDir() string {
	dir := r.job.Path(".")
	if r.spec.Project != "" && r.spec.Project != NoProject {
		dir = r.job.Path(r.spec.Project)
	}
	dir, _ = filepath.Abs(dir) // without a current directory, no file is found
	if r.spec.Project == NoProject {
		return dir
	}
	return project.Real(dir)
}

func (s *Spec) detectsRuntime() bool { return s.Runtime == "" || s.Runtime == "auto" }

// schedulerPattern matches a placeholder in the name of an output file of sbatch.
var schedulerPattern = lazyregexp.New(`%[0-9]*[jJAaxNnut]`)

// hasScriptBlock reports whether PowerShell has taken a placeholder such as {} for a script block. It passes a
// script block to every program in a form that only PowerShell itself understands.
func hasScriptBlock(words []string) bool {
	isPowerShell := func(word string) bool {
		name := strings.TrimSuffix(strings.ToLower(filepath.Base(word)), ".exe")
		return name == "pwsh" || name == "powershell"
	}
	hasEncodedBlock := slices.Contains(words, "-encodedCommand") && slices.Contains(words, "-inputFormat")
	return hasEncodedBlock && !slices.ContainsFunc(words, isPowerShell)
}

// checkForeignSyntax refuses the syntax of PowerShell, GNU parallel and sbatch, which means something else here.
func checkForeignSyntax(words, outputs []string) error {
	if hasScriptBlock(words) {
		return hint.Errorf(errors.New("PowerShell replaced the braces in the command with -encodedCommand"),
			"quote each argument that contains braces, as in '{}' or 'out-{seed}.txt'")
	}

	for _, word := range words[1:] {
		if word == ":::" || word == "::::" {
			return hint.Errorf(fmt.Errorf("%s is GNU parallel syntax, which zorilla does not support", word),
				"give the values before the command, with --each 'GLOB', --each @FILE, --table FILE, --array 1-100 or --grid NAME=VALUES")
		}
	}

	for _, output := range outputs {
		if schedulerPattern.MatchString(output) {
			return hint.Errorf(fmt.Errorf("%s looks like a log file name for sbatch, but --return, and its alias --output, select the result files to download", output),
				"use --out DIR; the printed output is saved there as worker-0/stdout or task-1/stdout")
		}
	}
	return nil
}

// locateProgram returns the command in a form in which its program can be found. The program may differ
// from task to task, or be in the directory that Spec.Project names.
func (r *resolver) locateProgram(words []string) []string {
	j := r.job
	variesByTask := j.Sweep != nil && j.Sweep.HasPlaceholder(words[0])
	hasShellSyntax := strings.ContainsAny(words[0], " \t\n|;&<>=")
	if variesByTask && !hasShellSyntax {
		return append([]string{"env"}, words...) // all tasks start env, which finds each task's program
	}
	if r.spec.Project == "" || r.spec.Project == NoProject {
		return words
	}

	for _, file := range []string{words[0], filepath.Join(r.spec.Project, words[0])} {
		if info, err := os.Stat(j.Path(file)); err == nil && info.Mode().IsRegular() {
			abs, _ := filepath.Abs(j.Path(file))
			return append([]string{filepath.ToSlash(abs)}, words[1:]...)
		}
	}
	return words
}

// checkProgram refuses a program that is not on the PATH, if the workers have the same PATH.
func (r *resolver) checkProgram() error {
	j := r.job
	usesLocalPath := r.target.SamePath && j.Runtime == "command"
	if !usesLocalPath || j.MayProvide(j.App) {
		return nil
	}

	program := j.App
	if filepath.Base(program) != program {
		program = j.Path(program)
	}
	_, err := exec.LookPath(program)
	advice := format.WithHint(filepath.Base(j.App))
	if err != nil && r.target.system() == "windows" {
		if j.ShellLine { // checkSystem has found sh, which runs every line there
			return nil
		}
		_, err = runtimes.FindProgram(program, os.Getenv("PATH")) // python3 may be called python
		advice = "install it, or add --site with a host that runs Linux; put cmd /c before a command of cmd.exe, such as echo"
	}

	if err != nil {
		return hint.Errorf(fmt.Errorf("%s is neither a local file nor a program on the PATH", j.App), "%s", advice)
	}
	return nil
}

// adoptRanks sets the number of workers to N for a command such as "mpirun -np N", unless the user has
// chosen the number. It warns if the numbers of processes and workers differ. It does nothing for a job
// script, whose directives set the number.
func (r *resolver) adoptRanks() error {
	j := r.job
	c := r.command
	spec := &r.spec
	launch := c.MPILaunch()
	if launch.Ranks < 2 || r.script != nil || spec.Pool != nil {
		return nil
	}

	starts := fmt.Sprintf("%s starts %d processes", launch.Starter, launch.Ranks)
	warn := func(text, advice string) {
		c.Notes = append(c.Notes, hint.Add(starts+text, fmt.Sprintf(advice, launch.Ranks)))
	}

	switch {
	case j.Sweep != nil:
		if spec.Cores == 0 && r.target.Size.Cores == 0 {
			warn(", but each task has only one slot", "add --cores %d to reserve a core for each process")
		}
	case spec.Workers != 0: // the user has chosen the number
		if spec.Workers > 1 && spec.Workers != launch.Ranks {
			warn(fmt.Sprintf(", but -n asks for %d workers", spec.Workers), "use -n %d to get one worker for each process")
		}
	case launch.Hosts:
		warn(" on the hosts that its options name, so the job has only one worker", "remove the host options to get %d workers")
	case !c.IsMPIRun() && !spec.Once: // the call is inside a script or shell line, which every worker would run
		if spec.Cores < launch.Ranks {
			warn(", but the job has only one worker", "add -n %d --once to get one worker for each process")
		}
	default:
		j.Workers = launch.Ranks
		remark := fmt.Sprintf("%s, so the job has %d workers", starts, j.Workers)
		if spec.Cores > 1 {
			remark = hint.Add(fmt.Sprintf("%s with %d cores each", remark, spec.Cores), "add -n 1 to run all processes in one worker")
		}
		j.Remarks = append(j.Remarks, remark)
	}
	return nil
}

// decideOnce decides whether only worker 0 runs the command. Such a command, for example mpirun, starts
// the processes in the other workers itself.
func (r *resolver) decideOnce() error {
	j := r.job
	spec := &r.spec
	script := r.script
	manyHosts := script != nil && script.Hosts > 1

	if j.Sweep != nil {
		if manyHosts {
			return r.sweepOnManyHosts()
		}
		if spec.Once {
			return errors.New("--once cannot be used in a sweep: it applies only to a parallel job (-n N)")
		}
		return nil
	}

	// A scheduler runs a job script only on the first of its hosts.
	if manyHosts {
		if spec.Workers != 0 && j.Workers != script.Hosts {
			return hint.Errorf(fmt.Errorf("-n conflicts with %s, which requests %d hosts with one worker each", script.file, script.Hosts),
				"remove -n, or change the number of nodes in the script")
		}
		j.Workers = script.Hosts
		return r.runOnce()
	}

	if j.Workers < 2 {
		return nil
	}
	if script != nil {
		startsOtherProcesses := spec.Once || r.command.Starter() != ""
		if startsOtherProcesses {
			return hint.Errorf(fmt.Errorf("-n conflicts with %s, which requests one host", script.file),
				"remove -n, and request %d nodes in the script's directives", j.Workers)
		}
	}
	if spec.Once || r.command.IsMPIRun() {
		return r.runOnce()
	}
	return r.checkMPI()
}

// runOnce makes only worker 0 run the command. It returns an error if the job may run without some of its workers.
func (r *resolver) runOnce() error {
	j := r.job
	mayStartWithFewer := j.Min != 0 && j.Min < j.Workers
	if mayStartWithFewer || j.OnFailure == job.Ignore {
		return hint.Errorf(errors.New("a command that runs only in worker 0 needs all of its workers"), "remove --min and --on-failure ignore")
	}

	j.Once = &wire.Once{MPI: r.command.MPIRun()}
	return nil
}

// sweepOnManyHosts returns the error for a sweep whose job script asks for several hosts.
func (r *resolver) sweepOnManyHosts() error {
	spec := &r.spec
	script := r.script
	problem := fmt.Sprintf("%s requests %d hosts, but each task of a sweep runs on one host", script.file, script.Hosts)
	isOnlyArray := len(spec.Each)+len(spec.Table)+len(spec.Grid) == 0
	suitsSbatch := script.Scheduler == wire.Slurm && isOnlyArray
	if !suitsSbatch {
		return hint.Errorf(errors.New(problem), "request one node in the script, or start a separate run for each task")
	}

	words := []string{"sbatch", "--wait"}
	if len(spec.Array) > 0 {
		words = append(words, "--array", strings.Join(spec.Array, ","))
	}
	return &RewriteError{
		Problem: problem,
		Args:    append(words, spec.Command...),
		Sbatch:  true,
	}
}

// checkMPI refuses an MPI command whose processes would all be started by every worker, or would
// not find each other.
func (r *resolver) checkMPI() error {
	c := r.command
	workers := r.job.Workers
	switch starter := c.Starter(); starter {
	case "":
		// The command has no starter, but its program may need one.
	case "srun":
		return hint.Errorf(fmt.Errorf("each of the %d workers would run srun and start all of its processes", workers),
			"remove srun, because -n %d already starts %[1]d processes; for MPI, use -n %[1]d mpirun PROGRAM", workers)
	default:
		return &RewriteError{
			Problem: fmt.Sprintf("each of the %d workers would run %s and start all of its processes", workers, starter),
			Args:    append([]string{"--once"}, r.spec.Command...),
		}
	}

	if user := c.MPIUser(); user != "" {
		return &RewriteError{
			Problem: user + " uses MPI, so its processes must be started by mpirun",
			Args:    append([]string{"mpirun", c.App}, c.Args...),
		}
	}
	return nil
}
