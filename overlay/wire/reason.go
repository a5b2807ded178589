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

	// Cause is the reason behind this one. Only the node that manages a job sets it, for its own launcher.
	// It is never encoded, so a peer cannot send a chain of reasons.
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
	ReasonError ReasonCode = "error" // Detail is the text of an error that has no code of its own
	ReasonExit  ReasonCode = "exit"  // Name is the [ExitReason]; nothing more is known
)

// Reasons why a pilot or hub (an agent) cannot start on a host.
const (
	ReasonDenied         ReasonCode = "denied"          // the policy of host Name forbids it; Detail is the administrator's message
	ReasonSetupFailed    ReasonCode = "setup-failed"    // a setup line of the site failed; Detail is its error
	ReasonMissingProgram ReasonCode = "missing-program" // the program Name is not on the PATH; Detail is a module that provides it, if any
	ReasonMissingGPU     ReasonCode = "missing-gpu"     // the host has no GPU of model Name; Detail lists the models that it has
	ReasonNotAdmitted    ReasonCode = "not-admitted"    // no hub admitted the node to the session within its lease; Detail is the error
)

// Reasons why a node leaves the session.
const (
	ReasonWalltime      ReasonCode = "walltime"       // the wall time of the pilot is nearly over
	ReasonLifetime      ReasonCode = "policy"         // the host's policy limits how long pilots and hubs may run
	ReasonSignal        ReasonCode = "signal"         // the node received the signal Name
	ReasonSecondSignal  ReasonCode = "second-signal"  // the node received the signal Name while it was leaving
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
)

// Reasons why a node is considered dead.
const (
	ReasonKilled        ReasonCode = "killed"         // the launcher saw the node's process end
	ReasonInstanceEnded ReasonCode = "instance-ended" // the node's cloud instance has ended
	ReasonDisconnected  ReasonCode = "disconnected"   // the node's connection closed, and it did not reconnect
	ReasonSilent        ReasonCode = "silent"         // the node sent no heartbeat for Time
	ReasonAccused       ReasonCode = "accused"        // a majority of the hubs get no heartbeat from the node
	ReasonOrphaned      ReasonCode = "orphaned"       // the node's hub died, and the node found no other
	ReasonUnreachable   ReasonCode = "unreachable"    // the launcher has no route to the node
	ReasonReportedGone  ReasonCode = "reported-gone"  // the node's hub reported it gone, and gave no reason
)

// Reasons why an attempt of a worker or a task ends, or why a pilot gets no more attempts.
const (
	ReasonPilotSilent       ReasonCode = "pilot-silent"       // the pilot did not renew the job's lease, which lasts Time
	ReasonGrantIgnored      ReasonCode = "grant-ignored"      // the pilot does not answer the messages that assign workers to it
	ReasonUnknownAttempt    ReasonCode = "unknown-attempt"    // the pilot reports that it has no such attempt
	ReasonClaimForgotten    ReasonCode = "claim-forgotten"    // the pilot no longer has the slot reservation (claim) of the attempt
	ReasonClaimReleased     ReasonCode = "claim-released"     // the pilot withdrew its offer of slots without a reason
	ReasonUnknownClaim      ReasonCode = "unknown-claim"      // the pilot has no offer of slots (claim) with the given number
	ReasonUnknownJob        ReasonCode = "unknown-job"        // the pilot has no reserved slots or workers for the job
	ReasonClaimExpired      ReasonCode = "claim-expired"      // the job did not use or renew the offered slots in time
	ReasonOlderJob          ReasonCode = "older-job"          // an older job needs the slots
	ReasonSuperseded        ReasonCode = "superseded"         // a newer attempt has replaced this one
	ReasonJobEnded          ReasonCode = "job-ended"          // the job ends with the outcome Name
	ReasonEnoughWorkers     ReasonCode = "enough-workers"     // the job does not need this worker
	ReasonCommandEnded      ReasonCode = "command-ended"      // the command that runs in worker 0 has ended
	ReasonGangRestart       ReasonCode = "gang-restart"       // all workers restart together
	ReasonRankChanged       ReasonCode = "rank-changed"       // a node that took over the job has given the worker another rank
	ReasonNoMoreTasks       ReasonCode = "no-more-tasks"      // the sweep has no tasks left for the worker
	ReasonOverTime          ReasonCode = "over-time"          // the attempt reached its wall time limit
	ReasonOverMemory        ReasonCode = "over-memory"        // the attempt used Number bytes of memory, and its limit is Total
	ReasonScriptRequeued    ReasonCode = "script-requeued"    // the job script asked to run again
	ReasonKilledByOther     ReasonCode = "killed-by-other"    // something other than the pilot killed the process
	ReasonNoNetwork         ReasonCode = "no-network"         // the host cannot give the job its own network; Detail is the error
	ReasonCollectFailed     ReasonCode = "collect-failed"     // the worker's output files could not be fetched; Detail is the error
	ReasonSaveLost          ReasonCode = "save-lost"          // the attempt was stopped for Cause, and its saved files could not be fetched; Detail is the error
	ReasonResultsNotStored  ReasonCode = "results-not-stored" // the pilot could not store the task's results; Detail is the error
	ReasonResultsUnreadable ReasonCode = "results-unreadable" // the pilot could not read the task's results; Detail is the error
	ReasonResultsLost       ReasonCode = "results-lost"       // the task's results could not be fetched; Detail is the error
	ReasonRetry             ReasonCode = "retry"              // the task failed and has a retry left
	ReasonHostBroken        ReasonCode = "host-broken"        // tasks have failed on the pilot's host before
	ReasonFirstTasksFailed  ReasonCode = "first-tasks-failed" // the first Number tasks failed on this host, but not on others
)

// Reasons why a sweep starts no more tasks.
const (
	ReasonAllHostsFailed ReasonCode = "all-hosts-failed" // the first tasks failed on every host
	ReasonMaxFails       ReasonCode = "max-fails"        // Number tasks have failed, which reaches the limit
)

// Reasons why a job fails.
const (
	ReasonAttemptLost      ReasonCode = "attempt-lost"      // the latest attempt to be lost had rank Number, and was lost for Cause
	ReasonWorkerLost       ReasonCode = "worker-lost"       // worker Number was given up for Cause
	ReasonOutputIncomplete ReasonCode = "output-incomplete" // some output files of worker Number are missing for Cause
	ReasonWorkersFailed    ReasonCode = "workers-failed"    // Number of Total workers failed
	ReasonWorkerOverTime   ReasonCode = "worker-over-time"  // worker Number ran for the job's wall time, Time
	ReasonNoProgress       ReasonCode = "no-progress"       // worker Number outlived Total pilots, and saved nothing the last time
	ReasonTooManyMoves     ReasonCode = "too-many-moves"    // worker Number moved to another site Total times, and lost its state each time
	ReasonPilotsExpired    ReasonCode = "pilots-expired"    // the wall time of the pilots ended a job that cannot restart
	ReasonTasksFailed      ReasonCode = "tasks-failed"      // Number of Total tasks failed; Cause stopped the sweep, if set; a task reached the wall time Time, if set
)
