package record

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Event is something that happened in a run. The type of Data identifies the kind of event. Its JSON form
// is part of the command line's contract.
type Event struct {
	Time time.Time
	Run  string // the session's name
	Data EventData
}

// EventData is one of the event types of this package.
type EventData interface {
	// EventType returns the value of "type" in the JSON form.
	EventType() string
}

// RunStarted is the first event of a run.
type RunStarted struct {
	App     string   `json:"app"`
	Workers int      `json:"workers"`
	Min     int      `json:"min"`
	Cores   int      `json:"cores,omitempty"` // cores of each worker; 0 means one slot's
	Out     string   `json:"out"`
	Sites   []string `json:"sites"`
	Takes   string   `json:"takes,omitempty"` // short description of the files that are sent

	Sweep *SweepStarted `json:"sweep,omitempty"` // nil unless the job is a sweep
}

// EventType implements [EventData].
func (RunStarted) EventType() string { return "run" }

// SiteChanged reports the state of a site.
type SiteChanged struct {
	Site      string    `json:"site"`
	State     SiteState `json:"state"`
	Wanted    int       `json:"wanted"`             // pilots wanted
	Submitted int       `json:"submitted"`          // pilots submitted
	Up        int       `json:"up"`                 // pilots up
	Slots     int       `json:"slots"`              // slots of the pilots that are up
	Error     string    `json:"error,omitempty"`    // why it failed
	Platform  string    `json:"platform,omitempty"` // such as "linux/amd64"
	Leftovers int       `json:"leftovers,omitempty"`

	// The following fields are set for sites with a batch scheduler.
	Files     string    `json:"files,omitempty"`         // where nodes get the pilot from: a directory, "fetched from the hub" or "handed over by the scheduler"
	Queued    int       `json:"queued,omitempty"`        // pilots that wait in the queue
	Held      int       `json:"held,omitempty"`          // those of Queued that will not start without intervention
	Reason    string    `json:"reason,omitempty"`        // the scheduler's reason for one waiting job
	Since     time.Time `json:"since,omitzero"`          // start of the longest wait in the queue
	Start     time.Time `json:"expected_start,omitzero"` // earliest start that the scheduler expects
	CoreHours float64   `json:"core_hours,omitempty"`    // core hours that the pilots have used so far
}

// EventType implements [EventData].
func (SiteChanged) EventType() string { return "site" }

// PilotChanged reports that a pilot or a hub has joined or left.
type PilotChanged struct {
	Site  string     `json:"site"`
	Node  string     `json:"node"` // node ID
	Name  string     `json:"name"` // host name
	Role  wire.Role  `json:"role"`
	State PilotState `json:"state"`
	Slots int        `json:"slots,omitempty"`
	Cores int        `json:"cores,omitempty"` // cores of all slots together

	Reason string          `json:"reason,omitempty"` // why it is gone, as a sentence
	Code   wire.ReasonCode `json:"code,omitempty"`   // identifies the Reason for programs
}

// EventType implements [EventData].
func (PilotChanged) EventType() string { return "pilot" }

// WorkerChanged reports the state of one attempt of a worker.
type WorkerChanged struct {
	Rank    int         `json:"rank"`
	Attempt int         `json:"attempt"`
	Site    string      `json:"site,omitempty"`
	Node    string      `json:"node,omitempty"`
	Host    string      `json:"host,omitempty"`
	State   WorkerState `json:"state"`
	Exit    *int        `json:"exit,omitempty"`   // exit status, once it is known
	Signal  string      `json:"signal,omitempty"` // the signal that ended it, such as "SIGKILL"
	Reason  string      `json:"reason,omitempty"`
	GoesOn  bool        `json:"goes_on,omitempty"` // with WorkerGranted: it resumes from the files that the previous attempt saved
	Away    *Away       `json:"away,omitempty"`    // set if some of its output files were not delivered
	Memory  int64       `json:"memory,omitempty"`  // peak use of all its processes in bytes; measured only with --memory

	Code wire.ReasonCode `json:"code,omitempty"` // identifies the Reason for programs
}

// EventType implements [EventData].
func (WorkerChanged) EventType() string { return "worker" }

// OutputWritten is a piece of a worker's output, emitted as it arrives. Data is valid only during the call
// that delivers the event.
type OutputWritten struct {
	Rank    int
	Attempt int // output of a lost attempt may arrive after the next one was granted
	Stream  Stream
	Data    []byte
	Task    bool // Rank is a task number; a task's output arrives in one piece
}

// EventType implements [EventData].
func (OutputWritten) EventType() string { return "output" }

// Transferred counts bytes moved to or from a site since the run began.
type Transferred struct {
	Site string `json:"site"`
	Up   int64  `json:"up"`   // bytes sent to the site
	Down int64  `json:"down"` // bytes received from it
}

// EventType implements [EventData].
func (Transferred) EventType() string { return "transfer" }

// Warned is a warning for the user.
type Warned struct {
	Site string      `json:"site,omitempty"`
	Text string      `json:"text"`
	Code WarningCode `json:"code,omitempty"` // empty for most warnings

	// Worker and Detail are set for a warning about one worker: its rank, and Text without the rank.
	Worker *int   `json:"worker,omitempty"`
	Detail string `json:"detail,omitempty"`
}

// A WarningCode identifies a warning that programs treat specially.
type WarningCode string

// WarnPilotShunned is the code of the warning that a job gives a pilot no more workers.
const WarnPilotShunned WarningCode = "pilot-shunned"

// WorkerWarning returns a warning about one worker.
func WorkerWarning(site string, rank int, text string) Warned {
	return Warned{
		Site:   site,
		Text:   fmt.Sprintf("worker %d: %s", rank, text),
		Worker: &rank,
		Detail: text,
	}
}

// EventType implements [EventData].
func (Warned) EventType() string { return "warning" }

// PackagesFound reports the packages that are sent with a job.
type PackagesFound struct {
	From  string `json:"from"`            // the source that lists them, such as "uv.lock"
	Doing string `json:"doing,omitempty"` // the slow step in progress, if any
	Bytes int64  `json:"bytes,omitempty"` // size for one host, once they are on this machine
}

// EventType implements [EventData].
func (PackagesFound) EventType() string { return "packages" }

// Noted is an informational message, such as a choice that was made for the user and how to override it.
type Noted struct {
	Site string `json:"site,omitempty"`
	Text string `json:"text"`
}

// EventType implements [EventData].
func (Noted) EventType() string { return "note" }

// Progressed reports how far a slow step has come. It is not written to the events file.
type Progressed struct {
	Step     string `json:"step"`               // such as "reading inputs"; identifies the step
	Done     int64  `json:"done"`               // bytes processed
	Total    int64  `json:"total,omitempty"`    // bytes in all; 0 if unknown
	Finished bool   `json:"finished,omitempty"` // the step has ended, with or without success
}

// EventType implements [EventData].
func (Progressed) EventType() string { return "progress" }

// JobSubmitted reports that the job's inputs have been read and its packages prepared. From then on it
// only waits for slots.
type JobSubmitted struct {
	Standby []string `json:"standby,omitempty"` // sites that are contacted only when they are needed
}

// EventType implements [EventData].
func (JobSubmitted) EventType() string { return "submitted" }

// RunEnded is the last event of a run.
type RunEnded struct {
	Outcome Outcome `json:"outcome"`
	Exit    int     `json:"exit"`
	Error   string  `json:"error,omitempty"`
	Out     string  `json:"out,omitempty"`
	Wall    float64 `json:"wall_s"`
	Idle    float64 `json:"held_idle_core_s,omitempty"` // see [Report]

	// NotStarted reports that the run failed before its program started anywhere. Out is then empty,
	// unless the output directory is one that the user chose or that has earlier results.
	NotStarted bool `json:"not_started,omitempty"`

	// Reported is set if Error only counts the workers or tasks whose failures earlier events reported.
	Reported bool `json:"reported,omitempty"`

	// Stopped explains why a sweep did not start all its tasks. Error contains it too.
	Stopped string `json:"stopped,omitempty"`
}

// EventType implements [EventData].
func (RunEnded) EventType() string { return "end" }
