package workload

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Job is the result of [Resolve], and is ready to run: its command has been interpreted, and its files
// and packages have been found. It is plain data, so it can be sent to a session in another process on
// this machine.
type Job struct {
	// WorkerOptions are passed to the executor unchanged.
	wire.WorkerOptions
	JobOptions
	// Resources include those of a job script, and the defaults of the session.
	sites.Resources

	// Request is the request that the job was resolved from. It is saved with the run.
	Request Request

	// Dir is the base of the job's relative paths. Empty means the current directory.
	Dir string

	App     string   // path of the program, or its name if Runtime is "command"
	Args    []string // arguments of the program
	Name    string   // name shown to the user; empty means App
	Runtime string   // "auto" or the name of a runtime; empty means "auto"
	// ShellLine is [wire.Program.ShellLine].
	ShellLine bool
	// Implied is [wire.Program.Implied].
	Implied int
	// UsesGit is [wire.Program.UsesGit]. It is set when the files are read.
	UsesGit bool
	// ImageDir is [wire.Program.ImageDir].
	ImageDir string
	// Scripts selects the files of which workers get a copy without Windows line endings.
	Scripts command.Scripts
	// EachHasScripts is set if Scripts also applies to the tasks' own files, from --each and --table.
	EachHasScripts bool
	// Script holds the directives if the program is a job script, or else is nil. The resources that
	// the script requests are already copied to the job's other fields. A command that only needs the
	// variables of a scheduler has a Script too; see [jobscript.Script.Implied].
	Script *jobscript.Script
	// Once is set if only worker 0 runs the program, which starts processes in the other workers.
	Once *wire.Once
	// Ranks is [wire.Program.Ranks].
	Ranks int

	// Sweep lists the tasks. If it is nil, each worker runs the program once. App and Args
	// contain the placeholders for the values of a task.
	Sweep *tasks.Sweep
	// Lists holds the contents of the files from which the values of Sweep were read, by name. A rerun uses those that
	// it cannot read again, such as standard input, and compares a sheet with its earlier contents.
	Lists map[string][]byte
	// Lines is [tasks.Command.Lines].
	Lines map[string]string
	// SiteValues describes the values of Sweep that concern files at sites.
	SiteValues SiteValues
	// EarlierRun is the ID of an earlier run whose unfinished tasks this job runs, in the same output
	// directory.
	EarlierRun string
	// InCopy is set if EarlierRun belongs to another copy of the project, which still needs that run's state.
	InCopy bool
	// Added is the number of tasks at the end of Sweep that EarlierRun did not have.
	Added int
	// Conflicts is [Earlier].Conflicts.
	Conflicts hint.Failures
	// Unnamed has the indices of the tasks of EarlierRun that the flags no longer name, in order. They do not run.
	Unnamed []int
	// Withdrawn has those of Unnamed whose rows were corrected or removed in their sheet, and whose results may still be
	// among the others. See [Job.Withdraws].
	Withdrawn []int
	// Same makes the tasks use the input files that were saved with the earlier run (see EarlierRun), instead
	// of the current files.
	Same bool
	// Repeat selects finished tasks that run again.
	Repeat Repeat
	// Selector is that of [Earlier]. Selected has the sorted indices of its tasks, once the job has been checked.
	Selector []string
	Selected []int
	// Touch, KeepOutdated and DryRun are those of [Earlier].
	Touch, KeepOutdated, DryRun bool
	// Resume takes over the earlier run, whose launcher was killed, instead of starting a new run.
	Resume bool

	Workers int // at least 1; in a sweep, 0 means as many as there are slots
	Min     int // workers needed to start; 0 means Workers

	// Sites restricts the job to these sites of its session. Empty means all sites.
	Sites []string
	// HubOnly lists the sites outside Sites whose hubs provide inputs or store results.
	HubOnly []string
	// Guests lets the job also run at guests, whatever Sites contains.
	Guests bool
	// TrustGuests is set if the user trusts guests as much as the user's own sites. It implies Guests.
	TrustGuests bool

	Retries int // how often a program that fails is restarted; lost hosts do not count

	// Project holds the local files that the workers get. If it is nil, they get App and Inputs.
	Project *project.Project
	Inputs  []Input
	// ProjectPath is set if workers are to see their copy at the project's own path; see [Job.MountedPath].
	ProjectPath *wire.ProjectPath
	// OwnPrograms lists the user's programs that such a job starts from the PATH. They may have the project's path.
	OwnPrograms []string
	// SiteFiles describes those of the Inputs that are at sites, as they were when the job was resolved.
	SiteFiles []sitefiles.File
	// SiteVersions has the result of [sitefiles.Client.Versions] for those inputs of a sweep, by SITE:/PATH. It omits
	// the inputs whose versions are unknown.
	SiteVersions map[string]map[string]string
	// Untrusted is set if the job or one of its sites has a sandbox. The content of the project has then not
	// chosen any variable or any file outside the project.
	Untrusted bool
	// Boundary limits the files that the command may send. It is zero unless the job is Untrusted.
	Boundary project.Boundary
	// Secrets decides whether a value of the sweep may select a file.
	Secrets project.Secrets
	// OwnSecrets lists the local paths of the secrets that are left out of the directories of single tasks. It is set
	// when the job is checked.
	OwnSecrets []string
	// ArgFiles has the workers' version of each of Java's argument files whose paths were rewritten, by its real path.
	ArgFiles map[string][]byte
	// ToolDirs lists the directories of the command's programs from outside the project, if those are not sent.
	ToolDirs []string
	// Packages are installed for the workers.
	Packages software.List
	// PackagesFrom is the query that found Packages. A launcher that takes over the run repeats the query.
	PackagesFrom software.Options
	// StartBytes is [sites.Needs].StartBytes. It is set when pilots at a scheduler are sized for this job alone. It is
	// saved with the job, so that a launcher that takes over the run chooses the same pilots.
	StartBytes int64
	// SearchPaths lists the directories that workers get in the search paths of their interpreters.
	SearchPaths []wire.SearchDir
	// Software is [wire.Program.Software].
	Software []wire.SearchDir
	// UntrustedDir is [wire.Program.Untrusted].
	UntrustedDir string
	// Interpreters is nil if the job's interpreters must not run on this machine.
	Interpreters *Interpreters
	// Locale, LocaleCategories and TimeZone are those of [wire.Program].
	Locale           string
	LocaleCategories []string
	TimeZone         string
	// Appended is [literals.Paths].Appended.
	Appended []string
	// MayRenameDir is [literals.Paths].MayRenameDir.
	MayRenameDir bool
	// PrefersJobNetwork is set if the command, its variables or the scripts that it starts use the host names worker-N.
	PrefersJobNetwork bool
	// ReadsPythonPath is set if the started program reads the variable PYTHONPATH.
	ReadsPythonPath bool
	// ReadEnv lists the entries of Env that the user has not named, and that are sent because the program reads them.
	ReadEnv []string

	// SetupVariables names the exported variables that the program reads, and that it gets from the setup of its sites.
	SetupVariables []string

	// Stale has the candidates for [wire.Program].Stale. It includes names that no pilot has.
	Stale []string
	// Unsent lists the user's environment variables, as K=V, that are not sent to the workers. The user is
	// warned if the program appears to read one of them.
	Unsent []string

	// Stdin is a file that every worker gets as standard input. Empty means none.
	Stdin string
	// StdinFrom is an open file to use as standard input instead of Stdin. A pipe is streamed to a single worker,
	// and is otherwise read to its end. A regular file is read from its current offset, which does not move. The caller
	// closes the file.
	StdinFrom File
	// StreamsStdin is set by the launcher if the worker reads a pipe that was still open at the job's submission.
	StreamsStdin bool
	// StdinUse decides whether [Job.OpenStdin] takes a pipe that the user has not named.
	StdinUse literals.StdinUse
	// MayMissPipe is set by [Job.OpenStdin] if the program may read a pipe that is still open, and does not get it.
	MayMissPipe bool
	// Channel is the path of a local Unix socket. If it is set, each worker's standard input is connected
	// to that socket instead of a file.
	Channel string

	// Umask applies to the workers and to all results. Zero means the umask of this process.
	Umask disk.Umask
	// Out is the output directory. Empty means zorilla-runs/RUN in Dir.
	Out string
	// SiteOut is the output directory at a site, or zero. Out then gets only the logs, the records, and the files that
	// match Outputs or Live.
	SiteOut sites.Path
	// SiteOutFiles lists the directories and files of the tasks in SiteOut, for a rerun. It is sorted, and omits hidden files.
	SiteOutFiles []string
	// InPlace moves the result files, at the end, to where a local run would have put them.
	InPlace bool
	// PlacedList records the results that are put in the project, for later runs.
	PlacedList project.PlacedList
	// History describes the results that earlier runs of the sweep have put in place. The tasks do not get those. It is
	// read when the job is checked, and is nil for a first run.
	History *project.SweepHistory
	// OnEnd is a shell command that is saved in the state of the run, for the caller to run.
	OnEnd string
	// HasOnEnd is set if the job has an OnEnd command, or inherits one from the earlier run.
	HasOnEnd bool

	// HideTaskOutput suppresses the events that carry the stdout and stderr of a sweep's tasks. That output is
	// still written to the output directory.
	HideTaskOutput bool

	// SweepCommand is set in a rerun. It is the command line of "zorilla run" for the sweep as it is now, without secrets.
	SweepCommand []string
	// UnnamedTasks is [record.Labels].UnnamedTasks.
	UnnamedTasks int
	// Renames is set if the user has given a rerun another name than its sweep has.
	Renames bool
	// NameFromScript is set if a job script has chosen RunName, and not the user.
	NameFromScript bool

	RunName     string   // see [Spec].Name
	CommandLine []string // the command line that ps and the report show
	Remarks     []string // informational messages, printed when the job starts
	Warnings    []string // warnings, printed when the job starts
}

// Labels returns what lists of runs need to know about the job.
func (j *Job) Labels() record.Labels {
	return record.Labels{SweepCommand: j.SweepCommand, UnnamedTasks: j.UnnamedTasks, NameFromScript: j.NameFromScript}
}

// Needs returns the description of the job from which the size of its pilots is chosen.
func (j *Job) Needs() sites.Needs {
	needs := sites.Needs{
		Resources: j.Resources,
		Workers:   j.Workers,
		Min:       j.Min,
		Elastic:   j.Sweep != nil,
		Whole:     j.Once != nil,
		MPI:       j.Once != nil && j.Script == nil,
		Script:    j.directives(),
		HubOnly:   j.HubOnly,

		StartBytes: j.StartBytes,
	}
	if j.Sweep != nil {
		needs.Tasks = j.Sweep.Count()
		needs.MayEnlarge = !j.Unlisted
	}
	return needs
}

// AllowsSite reports whether the job may run at the named site of its session.
func (j *Job) AllowsSite(name string) bool {
	needs := wire.Requirements{Sites: j.Sites, Guests: j.Guests}
	return needs.AllowsSite(name)
}

// MayProvide reports whether the job's packages, its inputs or its own PATH may contain the named program.
func (j *Job) MayProvide(program string) bool {
	hasInputPrograms := slices.ContainsFunc(j.SearchPaths, func(entry wire.SearchDir) bool { return entry.Variable == "PATH" })
	if j.Packages.HasFallbackFor(program) || hasInputPrograms || valueOf(j.Env, "PATH") != "" {
		return true
	}
	programs := j.Packages.Programs()
	return programs == software.AnyProgram || (programs == software.LanguagePrograms && command.Packaged(program))
}

// HasSiteOut reports whether the results go to a directory at a site.
func (j *Job) HasSiteOut() bool { return j.SiteOut.Site != "" }

// OnlyOutputs returns the globs of the only files that are results, or nil if all are. With a directory at a site, --return
// discards nothing.
func (j *Job) OnlyOutputs() []string {
	if j.HasSiteOut() {
		return nil
	}
	return j.Outputs
}

// TypedCommand returns the command as the user wrote it.
func (j *Job) TypedCommand() []string { return j.Request.Spec.Command }

// Submitted reports whether the job was given to Zorilla's sbatch.
func (j *Job) Submitted() bool { return j.Script != nil && j.Script.Submitted != nil }

// Path resolves a file name given by the user against Dir.
func (j *Job) Path(name string) string { return format.PathIn(j.Dir, name) }

// Locate resolves the job's relative local paths (program, standard input and inputs) against Dir.
func (j *Job) Locate() {
	if j.Runtime != "command" {
		j.Name = cmp.Or(j.Name, j.App)
		j.App = j.Path(j.App)
	}
	j.Stdin = j.Path(j.Stdin)
	j.Inputs = slices.Clone(j.Inputs)
	for i, in := range j.Inputs {
		if !in.IsRemote() {
			j.Inputs[i].Src = j.Path(in.Src)
		}
	}
}
