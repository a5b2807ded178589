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

// Types that describe a job and the machines on which it runs.
type (
	// A Config describes a session. The zero value uses all sites of the user's sites file, or this machine if
	// there is no such file.
	Config = frontend.Config
	// A Spec describes a job. Only its Command is required.
	Spec = workload.Spec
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
	// Size is the amount of resources that a session requests from queues and clouds.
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
