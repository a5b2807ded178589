package record

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Event is something that happened in a run. The type of Data identifies the kind of event. Its JSON form
// is part of the command line's contract.
type Event struct {
	Time time.Time
	Run  string // the run's name
	Data EventData
}

// EventData is one of the event types of this package.
type EventData interface {
	// EventType returns the value of "type" in the JSON form.
	EventType() string
}

// RunStarted reports that a run has started, and is its first event. It is repeated when another launcher
// takes the run over.
type RunStarted struct {
	App      string   `json:"app"`                      // name of the job or its program; "session NAME" for a session
	Workers  int      `json:"workers"`                  // number of workers requested
	Min      int      `json:"min"`                      // smallest number of workers with which the job can start
	Cores    int      `json:"cores,omitempty"`          // cores of each worker; omitted if each worker gets one slot
	Memory   int64    `json:"memory,omitempty"`         // memory requested for each worker or task in bytes; omitted if none was requested, or a range
	Once     bool     `json:"once,omitempty"`           // true if only worker 0 runs the command, which starts processes in the other workers
	MaxCost  float64  `json:"max_usd,omitempty"`        // cap on the cost of all clouds together in US dollars; the jobs of a session share it
	InPlace  bool     `json:"in_place,omitempty"`       // true if the result files are moved to the command's directory at the end, as with --out .
	Out      string   `json:"out"`                      // path of the output directory
	Sites    []string `json:"sites"`                    // names of the sites that the run may use
	Inputs   string   `json:"inputs_summary,omitempty"` // short description of the files that are sent to the workers
	Resumed  bool     `json:"resumed,omitempty"`        // true if this launcher takes the run over from one that was killed
	Collects bool     `json:"collects,omitempty"`       // true if the run has ended, and this launcher only downloads its results

	Hints []string `json:"hints,omitempty"` // advice for the user about files that are not sent

	Sweep *SweepStarted `json:"sweep,omitempty"` // set only if the job is a sweep
}

// EventType implements [EventData].
func (RunStarted) EventType() string { return "run" }

// SiteChanged reports the state of a site and of its pilots.
type SiteChanged struct {
	Site      string    `json:"site"`                // name of the site
	State     SiteState `json:"state"`               // current state of the site
	Wanted    int       `json:"wanted"`              // number of pilots needed
	Submitted int       `json:"submitted"`           // number of pilots submitted
	Up        int       `json:"up"`                  // number of pilots that are running and connected
	Slots     int       `json:"slots"`               // total slots of the connected pilots
	Busy      int       `json:"busy,omitempty"`      // number of those slots that other users occupied when the pilots joined
	Error     string    `json:"error,omitempty"`     // why the site failed, in printed form
	Platform  string    `json:"platform,omitempty"`  // operating system and architecture, such as "linux/amd64"
	Leftovers int       `json:"leftovers,omitempty"` // number of resources that the cleanup could not remove

	Guest string `json:"guest,omitempty"` // for a guest: USER@HOST, as the guest claims it

	// the parts of Error, each with its "text", and with "code" and "hints" if it has them
	Failures hint.Failures `json:"failures,omitempty"`

	// The following fields are set for sites with a batch scheduler.

	// Files is the source of the pilot executable for compute nodes: a directory, "fetched from the hub"
	// or "handed over by the scheduler"
	Files     string    `json:"files,omitempty"`
	Queued    int       `json:"queued,omitempty"`        // number of pilots that are waiting in the scheduler's queue
	Held      int       `json:"held,omitempty"`          // number of queued pilots that will not start without intervention
	Reason    string    `json:"reason,omitempty"`        // the scheduler's reason why one of the queued pilots is waiting
	Hints     []string  `json:"hints,omitempty"`         // advice for the user about Reason
	Since     time.Time `json:"since,omitzero"`          // when the pilot that has waited longest entered the queue
	Start     time.Time `json:"expected_start,omitzero"` // earliest start of a queued pilot, as estimated by the scheduler
	CoreHours float64   `json:"core_hours,omitempty"`    // core hours that the pilots have used so far

	// Estimated is set if CoreHours includes a period that neither the launcher nor the site's hub has observed.
	Estimated bool `json:"core_hours_estimated,omitempty"`

	MaxCoreHours float64 `json:"max_core_hours,omitempty"` // cap on the core hours of the site's pilots

	// The following fields are set for clouds.

	Cost    float64 `json:"usd,omitempty"`     // upper bound on the cost of the site's instances so far in US dollars; an instance's traffic is added when it ends
	MaxCost float64 `json:"max_usd,omitempty"` // cap on that cost in US dollars
}

// Equal reports whether c and other have the same fields.
func (c SiteChanged) Equal(other SiteChanged) bool { return reflect.DeepEqual(c, other) }

// SetFailures records why the site failed. An empty list clears the previous error.
func (c *SiteChanged) SetFailures(failures hint.Failures) {
	c.Error = failures.String()
	c.Failures = failures
}

// EventType implements [EventData].
func (SiteChanged) EventType() string { return "site" }

// PilotChanged reports that a pilot or a hub has joined or left.
type PilotChanged struct {
	Site  string     `json:"site"`            // name of the site
	Node  string     `json:"node"`            // unique ID of the pilot or hub
	Name  string     `json:"name"`            // name of its host
	Role  wire.Role  `json:"role"`            // "pilot", which runs workers, or "hub", which relays traffic
	State PilotState `json:"state"`           // whether the node has joined or left
	Slots int        `json:"slots,omitempty"` // number of slots that the pilot offers
	Cores int        `json:"cores,omitempty"` // total cores of all its slots

	Reason string   `json:"reason,omitempty"` // why the node is gone, as a message for people
	Hints  []string `json:"hints,omitempty"`  // advice for the user about Reason
	// Code identifies the reason, with values such as "walltime", "no-work", "run-over", "signal", "killed",
	// "silent" or "spot-reclaimed"
	Code wire.ReasonCode `json:"code,omitempty"`
}

// EventType implements [EventData].
func (PilotChanged) EventType() string { return "pilot" }

// WorkerChanged reports the state of one attempt of a worker.
type WorkerChanged struct {
	Rank        int          `json:"rank"`                  // number of the worker, from 0
	Attempt     int          `json:"attempt"`               // number of the attempt, from 1; it increases each time the worker restarts
	Site        string       `json:"site,omitempty"`        // name of the site
	Node        string       `json:"node,omitempty"`        // ID of the pilot that runs the attempt
	Host        string       `json:"host,omitempty"`        // name of the pilot's host
	State       WorkerState  `json:"state"`                 // current state of the attempt
	Exit        *int         `json:"exit,omitempty"`        // exit status of the program, once it is known
	Signal      string       `json:"signal,omitempty"`      // the signal that ended the program, such as "SIGKILL"
	Reason      string       `json:"reason,omitempty"`      // why the attempt ended, as a message for people
	Hints       []string     `json:"hints,omitempty"`       // advice for the user about Reason
	Resumes     bool         `json:"resumes,omitempty"`     // true in the state "granted" if the attempt resumes from the files that the previous attempt saved
	Undelivered *Undelivered `json:"undelivered,omitempty"` // set if some of the worker's output files were not delivered to this machine
	Memory      int64        `json:"memory,omitempty"`      // peak memory use of all the worker's processes in bytes; omitted if unknown
	CPU         float64      `json:"cpu_s,omitempty"`       // user and system time of the worker's processes in seconds, once the program has ended
	Seconds     float64      `json:"seconds,omitempty"`     // running time of the program in seconds as its host measured it, once it has ended

	// Code identifies the reason, with values such as "over-time", "over-memory", "walltime", "pilot-silent",
	// "gang-restart" or "job-ended"
	Code wire.ReasonCode `json:"code,omitempty"`
}

// EventType implements [EventData].
func (WorkerChanged) EventType() string { return "worker" }

// OutputWritten reports a piece of the output of a worker or task, as it arrives. Data is valid only
// during the call that delivers the event.
type OutputWritten struct {
	Rank    int
	Attempt int // output of a lost attempt may arrive after the next one was granted
	Stream  Stream
	Data    []byte
	Task    bool // Rank is a task number; a task's output arrives in one piece
	More    bool // the next event is output too and follows at once, so a writer need not flush; not in the JSON form
}

// EventType implements [EventData].
func (OutputWritten) EventType() string { return "output" }

// Transferred reports the bytes that were sent to and received from a site since the run started.
type Transferred struct {
	Site string `json:"site"` // name of the site
	Up   int64  `json:"up"`   // bytes sent to the site
	Down int64  `json:"down"` // bytes received from the site
}

// EventType implements [EventData].
func (Transferred) EventType() string { return "transfer" }

// Warned reports a warning for the user.
type Warned struct {
	Site  string      `json:"site,omitempty"`  // the site that the warning is about, if any
	Text  string      `json:"text"`            // the message for people
	Hints []string    `json:"hints,omitempty"` // advice for the user
	Code  WarningCode `json:"code,omitempty"`  // the code of the error that is reported, if it has one, or a kind of warning that scripts can recognize

	Worker *int   `json:"worker,omitempty"` // rank of the worker, if the warning is about one worker
	Detail string `json:"detail,omitempty"` // Text without the worker's rank, if Worker is set
}

// A WarningCode identifies a warning that programs treat specially.
type WarningCode string

// The codes of warnings.
const (
	WarnPilotExcluded      WarningCode = "pilot-excluded"      // a job assigns no more workers to a pilot
	WarnPilotRestarted     WarningCode = "pilot-restarted"     // a pilot on a host has ended, and the launcher starts another
	WarnSilent             WarningCode = "silent"              // pilots do not answer, and keep their work until the site's node_timeout
	WarnSuspended          WarningCode = "suspended"           // the scheduler has suspended pilots, which keep their work
	WarnHostReinstalled    WarningCode = "host-reinstalled"    // the session's files have disappeared from a host, and are uploaded again
	WarnHubUnreachable     WarningCode = "hub-unreachable"     // compute nodes cannot reach the hub, so pilots connect through the scheduler
	WarnCleanupUnconfirmed WarningCode = "cleanup-unconfirmed" // a pilot on a compute node did not confirm that it had removed its files
	WarnPackagesDiffer     WarningCode = "packages-differ"     // workers have other packages than this machine, or than another site
	WarnHubSubmitted       WarningCode = "hub-submitted"       // the hub submitted or cancelled pilots while the launcher was disconnected
	WarnHubFull            WarningCode = "hub-full"            // the hub stopped submitting pilots, because it could not store their results
	WarnJobCancelled       WarningCode = "job-cancelled"       // a person cancelled batch jobs, which are not replaced
	WarnEmulated           WarningCode = "emulated"            // virtual machines run without KVM
	WarnAwaitsGuests       WarningCode = "awaits-guests"       // a job has no room, and waits for guests
	WarnCheckpointLost     WarningCode = "checkpoint-lost"     // a worker or task cannot continue from its newest checkpoint
	WarnResultsAtRisk      WarningCode = "results-at-risk"     // a cluster without a hub has no usable shared directory, so its results end with their pilots
	WarnStopTimedOut       WarningCode = "stop-timed-out"      // a stopped run has ended without the results that only a silent pilot had
	WarnResultsLost        WarningCode = "results-lost"        // finished tasks or workers run again, because no copy of their results is left
	WarnInstanceLost       WarningCode = "instance-lost"       // the instance that ran a hub has ended, with any results and checkpoints that it held
	WarnOutdated           WarningCode = "outdated"            // a rerun does not start without a choice about results of older inputs
	WarnSubstitute         WarningCode = "substitute"          // a result has another name or form, because this machine cannot represent it
)

// ErrorWarning returns a warning with the text, the code and the hints of err, which must not be nil. The
// site may be empty.
func ErrorWarning(site string, err error) Warned {
	failures := hint.Of(err)
	return Warned{Site: site, Text: failures.Text(), Hints: failures.Hints(), Code: WarningCode(failures[0].Code)}
}

// TextWarning returns the warning for a message that may end with hints from [hint.Add]. It is needed only
// for events that do not pass through [Emitter.Emit].
func TextWarning(message string) Warned {
	text, hints := hint.Split(message)
	return Warned{Text: text, Hints: hints}
}

// WorkerWarning returns a warning about one worker. The message may end with hints.
func WorkerWarning(site string, rank int, message string) Warned {
	w := TextWarning(message)
	w.Site = site
	w.Worker = &rank
	w.Detail = w.Text
	w.Text = fmt.Sprintf("worker %d: %s", rank, w.Detail)
	return w
}

// EventType implements [EventData].
func (Warned) EventType() string { return "warning" }

// Noted reports information for the user, such as a choice that was made automatically and how to override
// it.
type Noted struct {
	Site  string   `json:"site,omitempty"`  // the site that the note is about, if any
	Text  string   `json:"text"`            // the message for people
	Hints []string `json:"hints,omitempty"` // advice for the user
	Code  NoteCode `json:"code,omitempty"`  // the kind of note, if scripts can recognize it
	Sites []string `json:"sites,omitempty"` // with the code "site-continues", all sites that can continue without this machine

	Renting []string `json:"renting,omitempty"` // with the code "site-continues", the clouds that still need this machine to rent instances
	AtRisk  []string `json:"at_risk,omitempty"` // with the code "site-continues", the clusters that lack a usable shared directory
}

// A NoteCode identifies a note that programs treat specially.
type NoteCode string

// The codes of notes.
const (
	NoteSiteContinues NoteCode = "site-continues" // some sites can continue the job while the launcher is offline
	NoteNeedsLauncher NoteCode = "needs-launcher" // no site can
	NoteSitesLend     NoteCode = "sites-lend"     // some sites can also exchange tasks while the launcher is offline
	NoteNeedsRoom     NoteCode = "needs-room"     // a cluster without a hub keeps only the results that fit into its shared directory
	NoteWouldRun      NoteCode = "would-run"      // tasks that a rerun would run, and why; only with --dry-run
	NoteRequest       NoteCode = "request"        // the number of cores that Zorilla has chosen to request from a scheduler
	NotePipeEnded     NoteCode = "pipe-ended"     // the pipe that is streamed to the worker has ended
	NoteRoutine       NoteCode = "routine"        // a step has succeeded as expected
)

// IsDetail reports whether a note with this code is printed only with --verbose.
func (c NoteCode) IsDetail() bool {
	return slices.Contains([]NoteCode{NoteSitesLend, NoteRequest, NotePipeEnded, NoteRoutine}, c)
}

// IsReadiness reports whether a note with this code says what happens while the launcher is offline. Such a note
// replaces the previous one.
func (c NoteCode) IsReadiness() bool { return c == NoteSiteContinues || c == NoteNeedsLauncher }

// EventType implements [EventData].
func (Noted) EventType() string { return "note" }

// Progressed reports the progress of a slow step, such as reading the inputs.
// It is not written to the events file.
type Progressed struct {
	Step     string `json:"step"`               // name of the step, such as "reading inputs"
	Site     string `json:"site,omitempty"`     // the site that the step is for, if any
	Done     int64  `json:"done"`               // bytes processed so far
	Total    int64  `json:"total,omitempty"`    // total bytes to process; omitted if unknown
	Finished bool   `json:"finished,omitempty"` // true if the step has ended, with or without success
}

// EventType implements [EventData].
func (Progressed) EventType() string { return "progress" }

// JobSubmitted reports that the job's inputs have been read and its packages prepared. From then on the
// job only waits for slots.
type JobSubmitted struct {
	Standby []string `json:"standby,omitempty"` // names of the sites that are contacted only when they are needed
	Piped   bool     `json:"piped,omitempty"`   // true if the standard input is still being read; a note with the code "pipe-ended" reports its end
}

// EventType implements [EventData].
func (JobSubmitted) EventType() string { return "submitted" }

// RunEnded reports how a run ended, and is its last event.
type RunEnded struct {
	// Outcome is "ok", "app" (the program failed), "usage" (invalid input), "sites" (no resources, or they
	// failed), "limit" (a limit that the user set was reached), "cancelled" (tasks were cancelled) or "interrupted"
	Outcome Outcome `json:"outcome"`
	Exit    int     `json:"exit"`                       // exit status of the zorilla command
	Error   string  `json:"error,omitempty"`            // why the run failed, in printed form
	Out     string  `json:"out,omitempty"`              // path of the output directory
	Wall    float64 `json:"wall_s"`                     // duration of the run in seconds
	Idle    float64 `json:"held_idle_core_s,omitempty"` // core-seconds for which slots were reserved for workers that waited for other workers

	// SiteOut is the output directory at a site, as SITE:/PATH, if the run has one; Out then has the logs
	SiteOut string `json:"site_out,omitempty"`

	// NotStarted is true if the run failed before its program started anywhere; Out is then omitted,
	// unless the user chose the directory or it has earlier results
	NotStarted bool `json:"not_started,omitempty"`

	// Attachable is true if a site may have results that were not downloaded; "zorilla attach" gets them
	Attachable bool `json:"attachable,omitempty"`

	// CutShort is true if the run was stopped, and ended before all its pilots had reported; a task without a result may
	// then have run
	CutShort bool `json:"cut_short,omitempty"`

	Reported bool `json:"reported,omitempty"` // true if Error only counts the workers or tasks whose failures earlier events reported

	// why a sweep did not start all its tasks, with "code", "text" and any "hints"; Error contains this text too
	Stopped hint.Failure `json:"stopped,omitzero"`

	// the parts of Error, each with its "text", and with "site", "code" and "hints" if it has them
	Failures hint.Failures `json:"failures,omitempty"`
}

// SetError records why the run failed. A nil error changes nothing.
func (e *RunEnded) SetError(err error) {
	if err != nil {
		err = PublicError(err)
		e.Error = err.Error()
		e.Failures = hint.Of(err)
	}
}

// EventType implements [EventData].
func (RunEnded) EventType() string { return "end" }
