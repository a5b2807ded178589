// Package kind is the interface between the runner and the two kinds of job, which packages gang and sweep implement.
//
// The runner chooses the kind once, when it checks the job. Each later step of the job then yields a value that is
// complete for that step:
//
//	check   [Plan]      nothing has been created
//	open    [Results]   the output directory exists
//	enter   [Run]       the job is in a session
package kind

import (
	"context"
	"log/slog"
	"net"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/failure"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
)

// Traits are the properties of a job that depend on its kind.
type Traits struct {
	// Remaining is the number of tasks that an earlier run left unfinished, at least 1. It is 0 in a first run.
	Remaining int
	// Rerunnable is set if "zorilla rerun" can continue the job. The job then needs its saved request, and a digest of
	// each input file.
	Rerunnable bool
	// Stateful is set if a worker cannot simply be replaced by another one. Such a worker streams its output, may
	// depend on the other workers, and needs its files or a checkpoint to continue elsewhere.
	Stateful bool
	// NeedsLauncher is set if no hub can be the job's primary while this machine is offline.
	NeedsLauncher bool
	// OwnOutside names the files from outside the project that single tasks get, in a phrase. It may be empty.
	OwnOutside string
}

// A Plan is a job that has been checked.
type Plan interface {
	Traits() Traits

	// Review compares the job with the results of the earlier run that it continues, if any. It changes no file. The job's
	// project must have been scanned. State is as for ReopenOut, and list has the sites of the job.
	Review(ctx context.Context, state string, app runtimes.App, list []*sites.Site) error

	// Describe adds to the output of "zorilla plan".
	Describe(*provision.Plan)

	// Generate is [inputs.Reader.Generate].
	Generate(dir string) ([]staging.Input, error)

	// ReopenOut opens the output directory of the earlier run that the job continues. State names the user's state
	// directory, as for [record.OpenState].
	ReopenOut(state string) (*record.Out, error)

	// Open reads the results that the output directory already has. The job's project must have been scanned. Name is
	// the name of the run.
	Open(name string, out *record.Out) (Results, error)
}

// An IdleError reports that a rerun runs nothing. That is not a failure, and Err is the last line for the user.
type IdleError struct {
	Err      error
	Notes    []string
	WouldRun []string        // for a dry run, the tasks and the reasons
	Warnings []record.Warned // about the existing results

	HasCancelled bool // see [Conclusion]
}

func (e *IdleError) Error() string { return e.Err.Error() }
func (e *IdleError) Unwrap() error { return e.Err }

// An OutdatedError refuses a rerun until the user has chosen what happens to the results of older inputs.
type OutdatedError struct {
	Err     error
	Warning record.Warned // describes those results, and has the code [record.WarnOutdated]
}

func (e *OutdatedError) Error() string { return e.Err.Error() }
func (e *OutdatedError) Unwrap() error { return e.Err }

// Results are the contents of a job's output directory.
type Results interface {
	// Announce adds to the first event of the run.
	Announce(*record.RunStarted)

	// Units describes the directories of the job's workers or tasks.
	Units() follow.Units

	// AddPlaces adds the local files that belong to single directories, for "--out .".
	AddPlaces(*inplace.Run)

	// Enter returns the job as a member of a session. Its background work ends with ctx.
	Enter(ctx context.Context, env Env) Run

	// Close writes the last results of a job that has not entered a session. Otherwise [Run.Close] does that.
	Close(emit func(record.EventData))

	// Conclude judges the results, which must be closed.
	Conclude() Conclusion

	// RemoveSaved removes the files that only a take-over needs from the job's state directory.
	RemoveSaved(dir string)
}

// A Conclusion describes the results of a job that has ended. The zero value has nothing to report.
type Conclusion struct {
	Missing   error // results are missing, which turns a success into a failure
	Unwritten error // the last write to the output directory has failed

	HasCancelled bool // results are missing because the user has cancelled their tasks
	IsSteered    bool // the output directory has the only record of cancelled or dropped tasks, which a rerun needs

	Undelivered []record.Undelivered // the places at sites that hold results, for the report
	Warnings    []record.Warned      // a warning for each of those places, and for outdated results
}

// Env holds the dependencies that the runner provides to a [Run].
type Env struct {
	ID     wire.JobID
	Record *record.Dir
	Out    *record.Out
	// Resumable is set if another launcher could take the job over while it runs.
	Resumable bool
	// OnlyCollects is set if the job has ended under an earlier launcher, and this one only downloads its results.
	OnlyCollects bool
	// Ended reports whether the job's primary has ended the job.
	Ended func() bool

	Session  *session.Session
	Agent    *agent.Agent
	Demand   *session.Demand
	Outputs  *results.Outputs
	Follower *follow.Follower

	Events    *record.Emitter
	Warnings  *attempt.Warnings
	Explainer *failure.Explainer
	Log       *slog.Logger
}

// A Run is a job in a session.
type Run interface {
	Submission
	Handler

	// AddActions adds to the requests that the run's control socket serves.
	AddActions(*control.RunActions)

	// ReportDemand tells the session how much work is left. It is called periodically.
	ReportDemand()

	// Flush brings the records in the output directory up to date.
	Flush(context.Context) error

	// Close writes the last results, and closes the snapshot of the inputs. The job has left the session, and the
	// context of [Results.Enter] has ended.
	Close()

	// HasUnstarted reports whether some tasks have no result. That is possible even if the primary has ended the job
	// normally.
	HasUnstarted() bool

	// HasStored reports whether the output directory has the results of a bundle that a site holds. It may be called after
	// Close, and concurrently.
	HasStored(*wire.HeldBundle) bool

	// Placement returns what "--out ." needs to know of a closed job, given the names of the sites on this machine. It
	// reports false if the results must not be moved yet.
	Placement(localSites []string) (Placement, bool)
}

// Tasks is the optional ability of a [Run] whose users name tasks instead of workers.
type Tasks interface {
	// Reach passes a request to the pilot that runs the task with the given number, and returns the connection. If
	// the task is not running, the error has its state.
	Reach(ctx context.Context, number int, r access.Request) (net.Conn, error)
}

// Passes is the optional ability of a [Run] to repeat tasks with more memory. Each pass is a job of its own.
type Passes interface {
	// NextPass returns the pass that follows this one, given its end. The result is nil if this pass is the last.
	NextPass(core.JobEnded) *NextPass

	// KeepInputs saves the snapshot of the inputs for the next pass, and keeps [Run.Close] from removing it.
	KeepInputs() error

	// OpenNext is like [Plan.Open] for the next pass, whose plan must be of the same kind. This pass must be closed.
	OpenNext(*NextPass, Plan) (Results, error)

	// EndPasses returns the end of the whole job, given the end of this pass, which is its last.
	EndPasses(core.JobEnded) core.JobEnded
}

// A NextPass describes the pass that follows one which has ended.
type NextPass struct {
	Memory int64         // for each task
	Tasks  []uint32      // the indices of the tasks, in ascending order
	Names  string        // names the tasks, as in "tasks 3,7-9"
	Inputs *inputs.Index // the snapshot of the inputs
}

// A Submission has the steps that submit a job. The runner calls them once, in this order.
type Submission interface {
	// Freeze takes the snapshot of the inputs, and returns the file set that every worker gets. It is not called for a
	// job with [inputs.Late] files, or with [Env.OnlyCollects].
	Freeze(context.Context, *inputs.Reader) (*staging.Set, error)

	// Specify completes the specification for the job's primary.
	Specify(*job.Spec)

	// Restore adds the state of the earlier launchers to the specification. It is called only for a take-over.
	Restore(*job.Spec)

	// Save prepares for a take-over by another launcher. It calls register, now or in the background, to make the job
	// known to that launcher. It is called only if [Env.Resumable] is set, and not for a take-over.
	Save(spec *job.Spec, register func() error) error

	// Start starts the follower. It returns the last changes of the workers that earlier launchers have collected. It
	// runs on the event loop of the launcher's node, just before that gets the job.
	Start() ([]core.WorkerChanged, error)
}

// A Handler handles the events and requests of the network for a job.
type Handler interface {
	// Event handles an event about the job's workers or tasks. It runs on the event loop of the launcher's node.
	Event(core.Event)

	// Continues reports whether a newly granted attempt continues the work of the previous one, whose output must
	// then be kept. It runs on the event loop of the launcher's node.
	Continues(core.WorkerChanged) bool

	// Collect downloads a bundle of results; see [session.Jobs].
	Collect(context.Context, core.Collect) error

	// OutputMissing is [results.Config.Missing]. It is called only for the take-over of a [Traits.Stateful] job.
	OutputMissing(a wire.Attempt, text string)

	// TaskInputs builds and offers the file set with the files that only the given tasks get.
	TaskInputs(context.Context, []wire.Range) (staging.Name, error)

	// AwaitSaved waits until [Submission.Save] has registered the job, or ctx ends.
	AwaitSaved(ctx context.Context)
}

// A Placement describes the directories of results, by name, for "--out .".
type Placement struct {
	Failed       map[string]bool // the directories that may get other results later
	Unsuccessful map[string]bool // the directories whose files are not moved
	Local        map[string]bool // the directories whose files were written on this machine, in this run
}
