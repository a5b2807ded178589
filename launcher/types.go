package launcher

import (
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A Config describes a session. The zero value uses all sites of the user's sites file, or this machine if
// there is no such file.
//
// These are its main fields. The first group, from [Machines] and [Settings], is promoted from the embedded
// field Machines.
//
//	Sites      []string       site names, SSH hosts, or URLs such as "local:" and "slurm+ssh://me@host"
//	SitesFile  string         the sites file; empty means the user's own
//	Set        []string       overrides keys of that file, such as "das.account=physics"
//	Size       Size           the workers and resources to request from queues and clouds
//	Idle       time.Duration  how long a pilot waits for work; zero means 10 minutes
//	Lease      time.Duration  how long workers run without contact with this machine; zero means the default of --lease
//	MaxCost    iaas.Money     the consent to spend this much at cloud sites
//
//	Ask        gat.Asker      prompts for passwords and codes; if it is nil, a site that needs one fails
//	Events     func(Event)    receives the events of the session itself, and must not block for long
//	Backends   []gat.Backend  the kinds of middleware that sites may use; nil means all built-in ones
//	StateDir   string         holds the records of runs; empty means that of the zorilla command
//	Log        *slog.Logger   receives messages for developers; it may be nil
//	Self       bool           lets the session execute this program as a pilot; see RunRole
//
// See [frontend.Config] and [workload.Machines] for all fields.
type Config = frontend.Config

// A Spec describes a job. Only Command or Image is required. Most fields correspond to a flag of "zorilla run".
//
// These are its main fields:
//
//	Command     []string  the program or job script and its arguments, or a single line for the shell
//	Dir         string    the directory in which the command would run locally; empty means the current one
//	Workers     int       the number of processes of a parallel job; zero means 1
//	Array       []string  makes a sweep with a task for each number, such as "1-100"
//	Each        []string  makes a sweep with a task for each file, such as "data/*.csv"
//	Table       string    makes a sweep with a task for each row of a file, such as "samples.csv"
//	Grid        []string  makes a sweep with a task for each combination of values, such as "lr=0.1,0.01"
//	Retries     int       how often a program that failed is started again
//	Project     string    the directory that workers get, or "none"; empty means the project of Dir
//	Inputs      []Input   further files and directories for each worker
//	Packages    string    a file that lists packages, "conda" or "none"; empty means those of the project
//	Image       string    the container image or virtual machine in which workers run
//	Out         string    the output directory; empty means zorilla-runs/RUN in Dir
//	Name        string    a name for the run
//
// These are promoted from the embedded [Resources], and apply to each worker:
//
//	Cores       int            zero means the value of the job script or the session
//	GPUs        int            likewise; None requests no GPU
//	Memory      int64          in bytes
//	Walltime    time.Duration  how long a worker may run
//
// These are promoted from the embedded [WorkerOptions] and [JobOptions]:
//
//	Env         []string       variables as NAME=VALUE, or as NAME for the value in this process
//	Outputs     []string       globs of the result files; empty means all new and changed files
//	Checkpoint  []string       globs of the files that are restored when a worker starts again
//	Sandbox     bool           confines each worker to its own files, and to the network of its job
//	OnFailure   FailurePolicy  what to do when a worker is lost with its machine
//	Network     Network        the network between the workers
//
// See [workload.Spec] for all fields.
type Spec = workload.Spec

// Parts of a [Spec] or a [Config].
type (
	// Resources is the part of a Spec or a Size that says what each worker needs: cores, GPUs, memory, disk and time.
	Resources = sites.Resources
	// WorkerOptions is the part of a Spec that concerns each worker: environment, sandbox and result files.
	WorkerOptions = wire.WorkerOptions
	// JobOptions is the part of a Spec that concerns the job as a whole: its network, and lost workers.
	JobOptions = workload.JobOptions
	// An Input is a file or directory that each worker gets.
	Input = workload.Input
	// Machines selects the sites of a session, and sets its limits.
	Machines = workload.Machines
	// Settings is the part of Machines that is fixed when a session starts.
	Settings = workload.Settings
	// Size is the amount of resources that a session requests from queues and clouds. Without Workers, sweeps add to it.
	Size = sites.Size
)

// A Network is the kind of network between the workers of a job.
type Network = wire.Network

// The values of [Network].
const (
	NetworkHost = wire.NetworkHost // each worker uses its host's network
	NetworkJob  = wire.NetworkJob  // a private network for the job, carried by the overlay
	NetworkAuto = wire.NetworkAuto // NetworkHost if all workers are at one site, otherwise NetworkJob
)

// A FailurePolicy says what a job does when it loses a worker.
type FailurePolicy = job.FailurePolicy

// The values of [FailurePolicy].
const (
	Replace = job.Replace // start the rank again on other slots
	Ignore  = job.Ignore  // continue without the rank
	Cancel  = job.Cancel  // end the job
)

// None is an explicit zero, for the fields of a [Spec] in which zero means a default.
const None = workload.None

// An Event is something that happened in a session or a job. Its Data is usually one of this package's
// event types, such as [RunStarted] or [WorkerChanged]. Later versions may add types.
type Event = record.Event

// Types of an event's Data.
type (
	// RunStarted is the first event of a job.
	RunStarted = record.RunStarted
	// SiteChanged reports the state of a site.
	SiteChanged = record.SiteChanged
	// PilotChanged reports that a pilot has joined or left.
	PilotChanged = record.PilotChanged
	// WorkerChanged reports the state of a worker.
	WorkerChanged = record.WorkerChanged
	// TasksEnded reports tasks of a sweep that have ended.
	TasksEnded = record.TasksEnded
	// OutputWritten carries a piece of the standard output or error of a worker or task.
	OutputWritten = record.OutputWritten
	// Progressed reports the progress of a slow step, such as an upload.
	Progressed = record.Progressed
	// Noted is a remark for the user.
	Noted = record.Noted
	// A NoteCode is a word that identifies a note, such as "site-continues". Later versions may add codes.
	NoteCode = record.NoteCode
	// Warned is a warning for the user.
	Warned = record.Warned
	// RunEnded is the last event of a job.
	RunEnded = record.RunEnded
)

// Types of the fields of events.
type (
	// EventData is the Data of an [Event].
	EventData = record.EventData
	// SweepStarted is the part of [RunStarted] that describes a sweep.
	SweepStarted = record.SweepStarted
	// TaskTotal counts the results that a rerun keeps, in [SweepStarted].
	TaskTotal = record.TaskTotal
	// TaskEnded is one task in [TasksEnded].
	TaskEnded = record.TaskEnded
	// TaskUsage is the CPU time and memory in a [TaskEnded].
	TaskUsage = tasks.Usage
	// Undelivered describes result files that have not reached this machine.
	Undelivered = record.Undelivered

	// SiteState is the state in a [SiteChanged].
	SiteState = record.SiteState
	// PilotState is the state in a [PilotChanged].
	PilotState = record.PilotState
	// WorkerState is the state in a [WorkerChanged].
	WorkerState = record.WorkerState
	// Role distinguishes pilots from hubs in a [PilotChanged].
	Role = wire.Role
	// Stream is the output stream of an [OutputWritten].
	Stream = record.Stream

	// A ReasonCode is a word that says why a pilot, worker or task ended, such as "over-memory". Later versions
	// may add codes.
	ReasonCode = wire.ReasonCode
	// A WarningCode is a word that identifies a warning, such as "packages-differ". Later versions may add codes.
	WarningCode = record.WarningCode
)

// The values of [SiteState].
const (
	SiteConnecting   = record.SiteConnecting   // the launcher is logging in
	SiteProbing      = record.SiteProbing      // the launcher is inspecting the host
	SiteUploading    = record.SiteUploading    // the pilot binary is being copied to the site
	SiteStarting     = record.SiteStarting     // the hub and the pilots are starting
	SiteQueued       = record.SiteQueued       // all pilots are waiting in the batch queue
	SiteUp           = record.SiteUp           // the site is ready to run workers
	SiteDetached     = record.SiteDetached     // the connection is lost, but work continues at the site
	SiteStandby      = record.SiteStandby      // a cloud site has no instances at present
	SiteSkipped      = record.SiteSkipped      // the site is not used, because it lacks a path of the command that another site has
	SiteFailed       = record.SiteFailed       // the site cannot be used
	SiteCleaning     = record.SiteCleaning     // the launcher is removing what the run created
	SiteClean        = record.SiteClean        // everything was removed
	SiteUnclean      = record.SiteUnclean      // something could not be removed
	SiteDisconnected = record.SiteDisconnected // the guest has lost its connection, and may return
	SiteLeft         = record.SiteLeft         // the guest has left the session
	SiteRevoked      = record.SiteRevoked      // the user has removed the guest
)

// The values of [PilotState].
const (
	PilotUp   = record.PilotUp   // the node has joined the session
	PilotGone = record.PilotGone // the node has left the session, or is considered dead
)

// The values of [WorkerState].
const (
	WorkerGranted = record.WorkerGranted // a pilot has reserved a slot
	WorkerStaging = record.WorkerStaging // the pilot is fetching the input files
	WorkerRunning = record.WorkerRunning // the program is running
	WorkerExited  = record.WorkerExited  // the program has ended, and its output files are being fetched
	WorkerDone    = record.WorkerDone    // the exit status is final, whether zero or not
	WorkerLost    = record.WorkerLost    // the pilot or its host failed
	WorkerStopped = record.WorkerStopped // the job stopped the attempt, or will retry it
)

// The values of [Role].
const (
	RolePilot    = wire.RolePilot    // offers slots
	RoleHub      = wire.RoleHub      // relays for others and admits pilots of its site
	RoleLauncher = wire.RoleLauncher // holds the user's logins and the session's CA
)

// The values of [Stream].
const (
	Stdout = record.Stdout
	Stderr = record.Stderr
)

// An Outcome classifies how a job ended.
type Outcome = record.Outcome

// The values of [Outcome].
const (
	OutcomeOK          = record.OutcomeOK          // all workers or tasks succeeded
	OutcomeApp         = record.OutcomeApp         // the program failed
	OutcomeUsage       = record.OutcomeUsage       // the Spec has a mistake
	OutcomeSites       = record.OutcomeSites       // the sites failed, or results are missing
	OutcomeCancelled   = record.OutcomeCancelled   // the user has cancelled tasks of the sweep
	OutcomeLimit       = record.OutcomeLimit       // a limit that the user has set ended the job
	OutcomeInterrupted = record.OutcomeInterrupted // the job was cancelled
)

// Errors, and the types of their fields.
type (
	// A UsageError is a mistake in a [Config] or a [Spec], or in a file that one of them names.
	UsageError = frontend.UsageError
	// A SessionSkippedError explains why [Connect] does not use a background session. It matches [ErrNoSession].
	SessionSkippedError = frontend.SessionSkippedError
	// A LeftoverError reports that a session could not remove everything from its sites.
	LeftoverError = frontend.LeftoverError
	// A Leftover is a resource that may remain at a site.
	Leftover = record.Leftover
	// A ResourceKind is a word for the kind of a [Leftover], such as "dir" or "job". Later versions may add kinds.
	ResourceKind = record.Kind
)
