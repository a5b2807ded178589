package workload

import (
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Spec describes a job as the user asks for it. Only Command or Image is required. Most fields correspond
// to a flag of "zorilla run", whose help has the details.
type Spec struct {
	// Dir is the directory in which the command would run locally, and the base of all relative
	// paths. Empty means the current directory.
	Dir string `json:"dir,omitempty"`
	// Command is the program and its arguments, a job script and its arguments, or a single line
	// for the shell.
	Command []string `json:"command,omitempty"`
	// Runtime is "command", "native" or "jvm". If it is empty or "auto", it is detected.
	Runtime string `json:"runtime,omitempty"`

	// Resources holds the requirements of each worker. A zero field defaults to the job script's value. If Cores or
	// GPUs is still zero, it defaults to the session's value. Set GPUs to [None] to request no GPU.
	sites.Resources
	// WorkerOptions are passed to the executor of each worker. In a Spec, an entry of Env may also be only
	// a name, which stands for the value of that variable in this process.
	wire.WorkerOptions
	// JobOptions concern the job as a whole.
	JobOptions

	// Workers is the number of processes of a parallel job. Zero means 1.
	Workers int `json:"workers,omitempty"`
	// Min is the number of workers that must have a slot before the job starts. Zero means all.
	Min int `json:"min,omitempty"`
	// Once runs the command only in worker 0. The command, for example mpirun, starts the processes in the
	// other workers itself.
	Once bool `json:"once,omitempty"`

	// Array, Each, Table and Grid make the job a sweep. They take the values of the flags of these
	// names, such as "1-100", "data/*.csv", "samples.csv" and "lr=0.1,0.01".
	Array []string `json:"array,omitempty"`
	Each  []string `json:"each,omitempty"`
	Table string   `json:"table,omitempty"`
	Grid  []string `json:"grid,omitempty"`
	// Jobs limits the number of tasks that run at once. Zero means the limit in Array, if any.
	// [None] means no limit.
	Jobs int `json:"jobs,omitempty"`
	// MaxFails ends a sweep when this many tasks have failed. Zero means no limit.
	MaxFails int `json:"max_fails,omitempty"`
	// PackLogs stores the short stdout and stderr of all tasks in one file, which "zorilla logs" reads. Only tasks
	// with other files then get a directory. A rerun always has the value of the sweep's first run.
	PackLogs bool `json:"pack_logs,omitempty"`
	// AsData accepts the doubtful lines and cells of a list or sheet, such as a line that starts with "#x" or the cell
	// "0,5", and passes them to tasks as they are.
	AsData bool `json:"as_data,omitempty"`

	// Retries is how often a program that failed is started again. Zero means what the job script
	// asks for. [None] means never.
	Retries int `json:"retries,omitempty"`

	// Project is the directory that the workers get, or [NoProject]. Empty means the project that
	// Dir belongs to, if the command needs it.
	Project string `json:"project,omitempty"`
	// Inputs are further files and directories for each worker.
	Inputs []Input `json:"inputs,omitempty"`
	// Stdin is a file that each worker gets as standard input. "-" is the caller's standard input.
	Stdin string `json:"stdin,omitempty"`
	// Packages is a file that lists the packages to install, "conda" or "none". Empty means the
	// packages of the project.
	Packages string `json:"packages,omitempty"`
	// With lists conda packages to install in addition, such as "r-base" or "openmpi>=5".
	With []string `json:"with,omitempty"`
	// Build allows packages to be built from source and to run their install scripts.
	Build bool `json:"build,omitempty"`

	// Image is the container image or virtual machine in which the workers run: a reference to a registry, a
	// local file, or SITE:/PATH. Empty means the system of each host.
	Image string `json:"image,omitempty"`

	// Guests lets the job also run at the guests of its session. A guest can read the job's files, arguments
	// and variables, and can fake its results.
	Guests bool `json:"guests,omitempty"`
	// TrustGuests implies Guests. It is required if the job would let a guest run code on this machine or
	// at the user's own sites.
	TrustGuests bool `json:"trust_guests,omitempty"`

	// Out is the output directory, which must be new or empty. Empty means zorilla-runs/RUN in Dir. If
	// Out is Dir itself, result files go where a local run would have put them. If it is SITE:/PATH, they go to
	// that directory at a site, and zorilla-runs/RUN gets the logs and the files that match Outputs.
	Out string `json:"out,omitempty"`
	// OnEnd is a shell command that runs on this machine when the job has ended.
	OnEnd string `json:"on_end,omitempty"`

	// Name is a name for the run, which commands accept in place of its ID. Several runs may have the same name.
	// Empty means the name that the job script gives, if any.
	Name string `json:"name,omitempty"`
	// CommandLine is what "zorilla ps" and the report show. Nil means Command.
	CommandLine []string `json:"command_line,omitempty"`
}

// JobOptions is the part of a [Spec] that the launcher applies to the job as a whole. [Resolve] copies it to
// the [Job].
type JobOptions struct {
	// OnFailure is "replace", "ignore" or "cancel": what to do when a worker is lost with its
	// machine. Empty means what the job script asks for, else "replace".
	OnFailure job.FailurePolicy `json:"on_failure,omitempty"`
	// GangWait is how long a parallel job keeps pilots reserved while it waits for the rest of its slots.
	// Zero means 10 minutes.
	GangWait time.Duration `json:"gang_wait,omitempty"`

	// Network is "host" or "job". Empty means "host" if all workers are at one site, else "job".
	Network wire.Network `json:"network,omitempty"`
	// ReversePorts are ports of this machine that workers reach at their own localhost.
	ReversePorts []uint16 `json:"reverse_ports,omitempty"`

	// Unlisted hides the job from "zorilla ps" and "zorilla logs". It gets no report and cannot be run again.
	Unlisted bool `json:"unlisted,omitempty"`
}

// A FullSpec is a [Spec] with the fields that only Zorilla's own front ends set. These are not part of the
// stable API.
type FullSpec struct {
	Spec

	// Umask applies to the workers and to all results. Zero means the umask of this process.
	Umask disk.Umask `json:"umask,omitempty"`
	// ScriptImage replaces the image that the job script names. [Resolve] sets it in the saved request, so that a
	// rerun uses the same digest.
	ScriptImage string `json:"script_image,omitempty"`
	// View holds the display flags, which are saved with the run for the zorilla command. It has no effect
	// on the job.
	View View `json:"view,omitzero"`
	// RerunFlags are the flags that reruns have added to a sweep, each with its value and without secrets. They are
	// saved only for display.
	RerunFlags [][]string `json:"rerun_flags,omitempty"`

	// Repeats lists the earlier runs of a single command that this job repeats, newest first. The job may use their Out.
	Repeats []string `json:"repeats,omitempty"`
	// Omitted lists the flags that a saved request lacks.
	Omitted []Omission `json:"omitted,omitempty"`
	// Foreign is set if the command and the tasks come from somebody else's record; see [Request.Distrust]. They then
	// select no secret and no file outside the project. All later reruns inherit it.
	Foreign bool `json:"foreign,omitempty"`
	// UnsavedStdin is set in a saved request if the job has read the standard input of its caller.
	UnsavedStdin bool `json:"unsaved_stdin,omitempty"`

	// Earlier is set if the job finishes the sweep of an earlier run, or takes a run over. See [ReadRequest].
	Earlier *Earlier `json:"earlier,omitempty"`
	// Batch is set by Zorilla's sbatch.
	Batch *Batch `json:"batch,omitempty"`
	// Pool is set if the job provides the workers of a process pool from Zorilla's Python package.
	Pool *Pool `json:"pool,omitempty"`
}

// None is an explicit zero, for the fields of [Spec] in which zero means a default.
const None = -1

// NoProject is the value of Spec.Project that sends only the program and the inputs.
const NoProject = "none"

// View says how the zorilla command displays a run.
type View struct {
	JSON    bool `json:"json,omitempty"`
	Prefix  bool `json:"prefix,omitempty"`
	Quiet   bool `json:"quiet,omitempty"`
	Verbose bool `json:"verbose,omitempty"`
	UI      bool `json:"ui,omitempty"`
}

// Earlier describes an earlier run.
type Earlier struct {
	Run string `json:"run"`
	// Sweep has the tasks of that run. It may be nil only with Resume.
	Sweep *tasks.Sweep `json:"sweep"`
	Out   string       `json:"out"` // absolute path of its output directory
	Umask disk.Umask   `json:"umask"`
	// HasOnEnd is set if that run has an OnEnd command, which the next run inherits.
	HasOnEnd bool `json:"has_on_end,omitempty"`
	// Image identifies the image of that run, if it had one.
	Image string `json:"image,omitempty"`
	// Lists is [Job].Lists of that run.
	Lists map[string][]byte `json:"lists,omitempty"`
	// Withdrawn is [Job].Withdrawn of that run.
	Withdrawn []int `json:"withdrawn,omitempty"`

	// Given holds the flags that [FullSpec.Extend] has put in place of the earlier ones.
	Given tasks.Flags `json:"given,omitzero"`
	// Inherited lists the flags of earlier reruns that apply to this one, as they would be typed.
	Inherited string `json:"inherited,omitempty"`
	// SweepCommand is [Job].SweepCommand.
	SweepCommand []string `json:"sweep_command,omitempty"`
	// UnnamedTasks is [Job].UnnamedTasks of that run.
	UnnamedTasks int `json:"unnamed_tasks,omitempty"`
	// Renames is [Job].Renames.
	Renames bool `json:"renames,omitempty"`
	// Same gives the tasks the files that the earlier run had, not the current ones. It adds no tasks.
	Same bool `json:"same,omitempty"`
	// InCopy is [Job].InCopy.
	InCopy bool `json:"in_copy,omitempty"`
	// Repeat selects finished tasks that run again.
	Repeat Repeat `json:"repeat,omitempty"`
	// Selector has the words that name the tasks of [RepeatSelected]; see package selector.
	Selector []string `json:"selector,omitempty"`
	// Touch accepts the present inputs for all finished tasks, so that their results count as current.
	Touch bool `json:"touch,omitempty"`
	// KeepOutdated lets the rerun start although it keeps results of older inputs. They are marked as outdated.
	KeepOutdated bool `json:"keep_outdated,omitempty"`
	// DryRun only reports which tasks would run.
	DryRun bool `json:"dry_run,omitempty"`
	// Resume takes over the earlier run, whose launcher was killed, and starts no new run.
	Resume bool `json:"resume,omitempty"`

	// Conflicts says why results of that run could not be put in place. It becomes the error of a rerun that has no task to run.
	Conflicts hint.Failures `json:"conflicts,omitempty"`
}

// A Repeat selects finished tasks for a rerun. The zero value selects only those whose own inputs have changed, or whose
// results were deleted.
type Repeat string

// The other values of Repeat.
const (
	RepeatOutdated Repeat = "outdated"
	RepeatAll      Repeat = "all"
	RepeatSelected Repeat = "selected" // no other task runs, even if it is unfinished
)

// Limits of a job.
const (
	maxWorkers = 100_000
	maxCores   = 1 << 16
	maxRetries = 1000
)

// CheckName returns an error if a run cannot have a name.
func CheckName(name string) error {
	const maxLength = 64
	isForbidden := func(r rune) bool { return r == '/' || r == '\\' || !unicode.IsPrint(r) || r == utf8.RuneError }

	var problem string
	switch {
	case len(name) > maxLength:
		problem = fmt.Sprintf("the name is longer than %d bytes", maxLength)
	case strings.ContainsFunc(name, isForbidden), strings.HasPrefix(name, "-"):
		problem = "a name cannot contain slashes or control characters, or start with -"
	case strings.Trim(name, "0123456789") == "":
		problem = "a name cannot be a number, because that means a task"
	case name == "zorilla-last":
		problem = "that name means the newest run"
	default:
		return nil
	}
	return fmt.Errorf("--name %.100q: %s", name, problem)
}

// CheckWorkers returns an error if a job cannot have n workers.
func CheckWorkers(n int) error {
	if n < 1 || n > maxWorkers {
		return fmt.Errorf("-n %d: the number of workers must be between 1 and %d", n, maxWorkers)
	}
	return nil
}

// CheckMin returns an error if a job with the given workers cannot start with n of them.
func CheckMin(n, workers int) error {
	if n < 1 || n > workers {
		return fmt.Errorf("--min %d: the value must be between 1 and the number of workers, %d", n, workers)
	}
	return nil
}

// CheckCores returns an error if a worker cannot have n cores.
func CheckCores(n int) error { return checkRange("--cores", n, 1, maxCores) }

// CheckGPUs returns an error if a worker cannot have n GPUs.
func CheckGPUs(n int) error { return checkRange("--gpus", n, 0, sites.MaxGPUs) }

// CheckRetries returns an error if a program cannot be started n more times.
func CheckRetries(n int) error { return checkRange("--retries", n, 0, maxRetries) }

func checkRange(flag string, n, low, high int) error {
	if n < low || n > high {
		return fmt.Errorf("%s %d: the value must be between %d and %d", flag, n, low, high)
	}
	return nil
}

// count returns 0 if n is [None], and n otherwise.
func count(n int) int {
	if n == None {
		return 0
	}
	return n
}

// IsInPlace reports whether Out of a saved Spec stands for "--out .".
func (s *Spec) IsInPlace() bool {
	return s.Out != "" && project.Resolved(format.PathIn(s.Dir, s.Out)) == project.Real(s.Dir)
}

// sweepFlags returns the fields that describe a sweep.
func (s *Spec) sweepFlags() tasks.Flags {
	return tasks.Flags{Array: s.Array, Each: s.Each, Table: s.Table, Grid: s.Grid, MaxConcurrent: count(s.Jobs)}
}
