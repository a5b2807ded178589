package wire

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// A Reason explains why a node left, or why an attempt or a job ended. Programs decide by its
// Code only. The launcher turns a Reason into a sentence, in package launcher/format.
//
// The comment of each code names the other fields that it uses. The zero Reason means that there
// is nothing to explain.
type Reason struct {
	Code   ReasonCode    `cbor:"1,keyasint,omitempty" json:"code"`
	Name   string        `cbor:"2,keyasint,omitempty" json:"name,omitempty"`   // name of a host, program or signal, for example
	Detail string        `cbor:"3,keyasint,omitempty" json:"detail,omitempty"` // free text, which is shown and never parsed
	Number int64         `cbor:"4,keyasint,omitempty" json:"number,omitempty"`
	Total  int64         `cbor:"5,keyasint,omitempty" json:"total,omitempty"`
	Time   time.Duration `cbor:"6,keyasint,omitempty" json:"time,omitempty"`

	// Cause is the reason behind this one. Only a job's primary sets it, for its own launcher. It is never encoded, so
	// a peer cannot send a chain of reasons.
	Cause *Reason `cbor:"-" json:"-"`
}

// ErrorReason returns a Reason with the text of an error, cut to fit in a message.
// It returns the zero Reason for an empty text.
func ErrorReason(text string) Reason {
	if text == "" {
		return Reason{}
	}
	return Reason{Code: ReasonError, Detail: Text(text)}
}

// A ReasonedError is an error that has a [Reason] with a code of its own.
type ReasonedError interface {
	error
	Reason() Reason
}

// ReasonOf returns the Reason of the first [ReasonedError] in err's tree, or else a Reason with
// err's text. The result fits in a message. Err must not be nil.
func ReasonOf(err error) Reason {
	if e, ok := errors.AsType[ReasonedError](err); ok {
		return e.Reason().Clip(MaxReason)
	}
	return ErrorReason(err.Error())
}

// IsZero reports whether r is the zero Reason.
func (r Reason) IsZero() bool { return r == Reason{} }

// Because returns r with the given cause. A zero cause is ignored.
func (r Reason) Because(cause Reason) Reason {
	if !cause.IsZero() {
		r.Cause = &cause
	}
	return r
}

// Clip returns r with a Name and a Detail that are valid UTF-8 and have at most limit bytes together. The
// Name gets at most half of them.
func (r Reason) Clip(limit int) Reason {
	r.Name = Clip(r.Name, limit/2)
	r.Detail = Clip(r.Detail, limit-len(r.Name))
	return r
}

// String returns the code and the fields that are set. It is meant for logs.
func (r Reason) String() string {
	var b strings.Builder
	b.WriteString(string(r.Code))
	if r.Name != "" {
		b.WriteString(" " + r.Name)
	}
	if r.Number != 0 || r.Total != 0 {
		fmt.Fprintf(&b, " %d", r.Number)
	}
	if r.Total != 0 {
		fmt.Fprintf(&b, "/%d", r.Total)
	}
	if r.Time != 0 {
		b.WriteString(" " + r.Time.String())
	}
	if r.Detail != "" {
		b.WriteString(": " + r.Detail)
	}
	if r.Cause != nil {
		b.WriteString(" (" + r.Cause.String() + ")")
	}
	return b.String()
}

// Validate reports the first field that is out of its limits.
func (r Reason) Validate() error { return r.validate(MaxReason) }

// validate is Validate with another limit for the bytes in Name and Detail together.
func (r Reason) validate(limit int) error {
	if r.Code == "" && !r.IsZero() {
		return invalidf("reason has no code")
	}
	if len(r.Code) > maxReasonCode || strings.Trim(string(r.Code), "abcdefghijklmnopqrstuvwxyz-") != "" {
		return invalidf("malformed reason code %.32q", r.Code)
	}
	return firstError(checkText("reason", r.Name, limit), checkText("reason", r.Detail, limit-len(r.Name)))
}

// size returns an upper bound for the bytes that r takes in a message.
func (r Reason) size() int {
	if r.IsZero() {
		return 0
	}
	const keysAndNumbers = 48
	return keysAndNumbers + len(r.Code) + len(r.Name) + len(r.Detail)
}

// A ReasonCode identifies the kind of a [Reason]. It consists of lower-case letters and hyphens.
// Codes appear in logs and in events, so they do not change.
type ReasonCode string

// maxReasonCode is the length of the longest valid code.
const maxReasonCode = 24

// General reasons.
const (
	ReasonError   ReasonCode = "error"    // an error that has no code of its own; Reason.Detail holds its text
	ReasonNoSpace ReasonCode = "no-space" // inputs or packages do not fit on the pilot's disk; Reason.Detail holds the error's text
	ReasonExit    ReasonCode = "exit"     // only the [ExitReason] is known; Reason.Name holds it
)

// Reasons why a pilot or hub (an agent) cannot start on a host.
const (
	ReasonDenied         ReasonCode = "denied"          // the host's policy forbids Zorilla; Reason.Name holds the host and Reason.Detail the administrator's message
	ReasonSetupFailed    ReasonCode = "setup-failed"    // one of the site's setup commands failed; Reason.Detail holds its error
	ReasonMissingProgram ReasonCode = "missing-program" // a program is not on the PATH; Reason.Name holds the program and Reason.Detail a module that provides it, if any
	ReasonMissingGPU     ReasonCode = "missing-gpu"     // the host has no GPU of the model in Reason.Name; Reason.Detail lists the models that it has
	ReasonNotAdmitted    ReasonCode = "not-admitted"    // no hub admitted the node to the session within its lease; Reason.Detail holds the error
)

// Reasons why a node leaves the session.
const (
	ReasonWalltime      ReasonCode = "walltime"       // the wall time of the pilot is nearly over
	ReasonLifetime      ReasonCode = "policy"         // the host's policy limits how long pilots and hubs may run
	ReasonSignal        ReasonCode = "signal"         // the node received a signal; Reason.Name holds its name
	ReasonSecondSignal  ReasonCode = "second-signal"  // the node received a signal while it was already leaving; Reason.Name holds its name
	ReasonNoWork        ReasonCode = "no-work"        // the node's jobs have ended
	ReasonLeaseOver     ReasonCode = "lease-over"     // the node was disconnected from the session for a whole lease
	ReasonRequeued      ReasonCode = "requeued"       // the scheduler has restarted the pilot's batch job
	ReasonRunOver       ReasonCode = "run-over"       // the launcher closes the session
	ReasonLauncherGone  ReasonCode = "launcher-gone"  // the connection over which the launcher started the node has closed
	ReasonDrained       ReasonCode = "drained"        // the node was asked to stop its workers and leave, and no reason was given
	ReasonRetired       ReasonCode = "retired"        // the node was asked to shut down (see [Retire]), and no reason was given
	ReasonSpotReclaimed ReasonCode = "spot-reclaimed" // the cloud provider reclaims the instance
	ReasonTrafficUsed   ReasonCode = "traffic-used"   // the instance has nearly used its traffic quota
	ReasonNotNeeded     ReasonCode = "not-needed"     // the launcher releases the instance
	ReasonRevoked       ReasonCode = "revoked"        // the user has revoked the guest's invitation
	ReasonReplaced      ReasonCode = "replaced"       // the guest has joined again as another node
)

// Reasons why a node is considered dead.
const (
	ReasonKilled        ReasonCode = "killed"         // the launcher saw the node's process end
	ReasonInstanceEnded ReasonCode = "instance-ended" // the node's cloud instance has ended
	ReasonEnded         ReasonCode = "ended"          // the node was silent, and its scheduler or host reports its end; Reason.Detail holds the scheduler's reason, if any
	ReasonDisconnected  ReasonCode = "disconnected"   // the node's connection closed, and it did not reconnect
	ReasonSilent        ReasonCode = "silent"         // the node sent no heartbeat for the duration in Reason.Time
	ReasonOrphaned      ReasonCode = "orphaned"       // the node's hub died, and the node found no other
	ReasonUnreachable   ReasonCode = "unreachable"    // the launcher has no route to the node
	ReasonReportedGone  ReasonCode = "reported-gone"  // the node's hub reported it gone, and gave no reason
)

// IsGoodbye reports whether a node that is gone for this reason has announced its departure itself. A pilot does that
// after it has removed its files. For all other reasons, another node has concluded that it is gone.
func (r Reason) IsGoodbye() bool {
	switch r.Code {
	case ReasonKilled, ReasonEnded, ReasonInstanceEnded, ReasonDisconnected, ReasonSilent, ReasonOrphaned, ReasonUnreachable, ReasonReportedGone,
		ReasonRequeued, ReasonRevoked, ReasonReplaced:
		return false
	}
	return !r.IsZero()
}

// Reasons why an attempt of a worker or a task ends, or why a pilot gets no more attempts.
const (
	ReasonPilotSilent       ReasonCode = "pilot-silent"       // the pilot did not renew the job's lease; Reason.Time holds the lease's duration
	ReasonGrantIgnored      ReasonCode = "grant-ignored"      // the pilot does not answer the messages that assign workers to it
	ReasonUnknownAttempt    ReasonCode = "unknown-attempt"    // the pilot reports that it has no such attempt
	ReasonClaimForgotten    ReasonCode = "claim-forgotten"    // the pilot no longer has the slots that it reserved for the attempt
	ReasonClaimReleased     ReasonCode = "claim-released"     // the pilot withdrew its claim without a reason
	ReasonUnknownClaim      ReasonCode = "unknown-claim"      // the pilot has no claim with the given number
	ReasonUnknownJob        ReasonCode = "unknown-job"        // the pilot has no reserved slots or workers for the job
	ReasonClaimExpired      ReasonCode = "claim-expired"      // the job did not use or renew the offered slots in time
	ReasonOlderJob          ReasonCode = "older-job"          // an older job needs the slots
	ReasonSuperseded        ReasonCode = "superseded"         // a newer attempt has replaced this one
	ReasonHistoryDiverged   ReasonCode = "history-diverged"   // the pilot has membership events that were lost in a change of the primary
	ReasonTaskCancelled     ReasonCode = "task-cancelled"     // the user has cancelled the task
	ReasonJobEnded          ReasonCode = "job-ended"          // the job is ending; Reason.Name holds its outcome
	ReasonResultsPileUp     ReasonCode = "results-pile-up"    // the pilot has no place for further results
	ReasonEnoughWorkers     ReasonCode = "enough-workers"     // the job does not need this worker
	ReasonCommandEnded      ReasonCode = "command-ended"      // the command that runs in worker 0 has ended
	ReasonMajoritySilent    ReasonCode = "majority-silent"    // most workers of a gang were at silent sites, so the others restart too
	ReasonGangRestart       ReasonCode = "gang-restart"       // all workers restart together
	ReasonRankChanged       ReasonCode = "rank-changed"       // a node that took over the job has given the worker another rank
	ReasonHeldByHub         ReasonCode = "held-by-hub"        // a manager knows that the hub has a copy of the worker's results
	ReasonNoMoreTasks       ReasonCode = "no-more-tasks"      // the sweep has no tasks left for the worker
	ReasonOverTime          ReasonCode = "over-time"          // the attempt reached its wall time limit
	ReasonOverMemory        ReasonCode = "over-memory"        // the attempt exceeded its memory limit; Reason.Number holds the bytes used and Reason.Total the limit
	ReasonWriterKilled      ReasonCode = "writer-killed"      // a process outlived the program, and was killed before it had finished; Reason.Detail holds the result that it wrote, if that is known
	ReasonScriptRequeued    ReasonCode = "script-requeued"    // the job script asked to run again
	ReasonKilledByOther     ReasonCode = "killed-by-other"    // something other than the pilot killed the process
	ReasonNoNetwork         ReasonCode = "no-network"         // the host cannot give the job its own network; Reason.Detail holds the error
	ReasonCollectFailed     ReasonCode = "collect-failed"     // the worker's output files could not be fetched; Reason.Detail holds the error
	ReasonSaveLost          ReasonCode = "save-lost"          // the saved files of a stopped attempt could not be fetched; Reason.Cause is why it was stopped, and Reason.Detail holds the error
	ReasonResultsNotStored  ReasonCode = "results-not-stored" // a pilot or the launcher could not store results; Reason.Detail may hold the error
	ReasonResultsUnreadable ReasonCode = "results-unreadable" // the pilot could not read the task's results; Reason.Detail holds the error
	ReasonHolderGone        ReasonCode = "holder-gone"        // the node that had the results has not reported them
	ReasonDirectoryGone     ReasonCode = "directory-gone"     // the session's directory on the host Reason.Name has disappeared, with any results in it
	ReasonHubDied           ReasonCode = "hub-died"           // the hub on the host Reason.Name has died, and its pilots had no other place for results
	ReasonHubInstanceEnded  ReasonCode = "hub-instance-ended" // the instance Reason.Name has ended, with any results that its hub held
	ReasonResultsLost       ReasonCode = "results-lost"       // the task's results could not be fetched; Reason.Detail holds the error
	ReasonRetry             ReasonCode = "retry"              // the task failed and has a retry left
	ReasonCompared          ReasonCode = "compared"           // the task runs on another host, to find out whether its host is at fault
	ReasonHostBroken        ReasonCode = "host-broken"        // tasks fail on the pilot's host, but succeed on other hosts
	ReasonKillsPilots       ReasonCode = "kills-pilots"       // pilots died while they ran the task; Reason.Number counts them, Reason.Total holds the memory of one, and Reason.Detail the scheduler's reason, if known
	ReasonPilotMemory       ReasonCode = "pilot-memory"       // like ReasonKillsPilots, when the pilots exceeded the scheduler's memory limit
	ReasonOutlastsPilots    ReasonCode = "outlasts-pilots"    // the wall time of its pilots stopped the task; Reason.Number counts them, and Reason.Time holds its longest run time
	ReasonFailedAtGuest     ReasonCode = "failed-at-guest"    // the task failed at a guest, and runs again at the user's own sites
	ReasonGuestOverdue      ReasonCode = "guest-overdue"      // a task that the guest had for too long was finished elsewhere first
)

// Decisions of a sweep that the user should know about.
const (
	ReasonHostPaused    ReasonCode = "host-paused"    // tasks fail on the host in Reason.Name, so it only gets probes
	ReasonHostRecovered ReasonCode = "host-recovered" // a task has succeeded on the paused host in Reason.Name
	ReasonAwaitingHosts ReasonCode = "awaiting-hosts" // tasks fail on all hosts, and the sweep waits for another, for at most Reason.Time
	ReasonIsolating     ReasonCode = "isolating"      // two pilots died while they ran the same tasks, which now run separately; Reason.Number counts the tasks
)

// Reasons why a sweep starts no more tasks.
const (
	ReasonAllHostsFailed ReasonCode = "all-hosts-failed" // the first tasks and a sample of the others failed on every host
	ReasonMaxFails       ReasonCode = "max-fails"        // the limit on failed tasks is reached; Reason.Number counts them
)

// Reasons why a job fails.
const (
	ReasonAttemptLost      ReasonCode = "attempt-lost"      // a worker's attempt was lost; Reason.Number holds the rank of the latest one and Reason.Cause why it was lost
	ReasonWorkerLost       ReasonCode = "worker-lost"       // a worker was given up; Reason.Number holds its rank and Reason.Cause the reason
	ReasonOutputIncomplete ReasonCode = "output-incomplete" // some output files of a worker are missing; Reason.Number holds its rank and Reason.Cause the reason
	ReasonWorkersFailed    ReasonCode = "workers-failed"    // workers failed; Reason.Number counts them, out of Reason.Total
	ReasonWorkerOverTime   ReasonCode = "worker-over-time"  // a worker reached the job's wall time; Reason.Number holds its rank and Reason.Time the limit
	ReasonNoProgress       ReasonCode = "no-progress"       // a worker saved nothing before its latest pilot ended; Reason.Number holds its rank and Reason.Total counts the pilots that it outlived
	ReasonTooManyMoves     ReasonCode = "too-many-moves"    // a worker lost its state each time it moved to another site; Reason.Number holds its rank and Reason.Total counts the moves
	ReasonPilotsExpired    ReasonCode = "pilots-expired"    // the wall time of the pilots ended a job that cannot restart
	ReasonTasksFailed      ReasonCode = "tasks-failed"      // Reason.Number of Reason.Total tasks failed; Reason.Cause, if set, is why the sweep stopped; Reason.Time, if set, is a wall time limit that a task reached
)

// IsPlanned reports whether a pilot has left for a reason of its own, so that its scheduler has nothing to explain.
func (r Reason) IsPlanned() bool {
	return r.Code == ReasonWalltime || r.Code == ReasonLifetime || r.Code == ReasonNoWork
}
