package launcher

import (
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Types that describe a job and the machines on which it runs.
type (
	// A Spec describes a job. Only its Command is required.
	Spec = workload.Spec
	// WorkerOptions is the part of a Spec that concerns each worker: environment, limits and result files.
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
	// Warned is a warning for the user.
	Warned = record.Warned
	// RunEnded is the last event of a job.
	RunEnded = record.RunEnded
)

// Values of the Stream of an [OutputWritten].
const (
	Stdout = record.Stdout
	Stderr = record.Stderr
)

// A Result describes how a job ended, and names its output directory.
type Result = runner.Result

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

// Info is the state of a session: its sites, pilots and jobs.
type Info = runner.Info

// JobInfo is the state of one job in an [Info].
type JobInfo = runner.JobInfo

// MaxJobs is how many jobs a session runs at a time. Further jobs wait.
const MaxJobs = runner.MaxJobs

// A Stopper has two channels that end a job early when they are closed. Graceful stops the workers
// and collects their results. Now only cleans up. Either may be nil.
type Stopper = runner.Stopper

// A UsageError is a mistake in a [Config] or a [Spec], or in a file that one of them names.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }
func (e *UsageError) Unwrap() error { return e.Err }
