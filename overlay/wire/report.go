package wire

import "time"

// WorkerState is the state of an attempt as seen by its pilot. States only increase, so of two reports
// about an attempt the one with the higher state is newer.
type WorkerState uint8

// The states of an attempt, in order.
const (
	WorkerGranted WorkerState = 1 // the attempt has slots
	WorkerStaging WorkerState = 2 // the input files are being fetched
	WorkerRunning WorkerState = 3 // the process is running
	WorkerExited  WorkerState = 4 // the process has ended; its output files wait to be collected
	WorkerGone    WorkerState = 5 // the pilot has no record of the attempt
)

func (s WorkerState) String() string {
	switch s {
	case WorkerGranted:
		return "granted"
	case WorkerStaging:
		return "staging"
	case WorkerRunning:
		return "running"
	case WorkerExited:
		return "exited"
	case WorkerGone:
		return "gone"
	}
	return "invalid"
}

// ExitReason is the reason why an attempt ended. Only ExitProgram is caused by the program itself.
type ExitReason uint8

// The reasons why an attempt ends.
const (
	ExitProgram       ExitReason = 1 // the program ended by itself
	ExitStagingFailed ExitReason = 2 // the input files could not be fetched
	ExitStartFailed   ExitReason = 3 // the program could not be started on this host
	ExitKilled        ExitReason = 4 // the pilot killed the program: stopped, superseded, or over its memory limit
	ExitDrained       ExitReason = 5 // the pilot is shutting down
	ExitLost          ExitReason = 6 // the process, or its node, vanished
	ExitLease         ExitReason = 7 // the job's primary was silent for the job's lease
	ExitLimit         ExitReason = 8 // the program reached its wall time limit
)

func (r ExitReason) String() string {
	switch r {
	case ExitProgram:
		return "exited"
	case ExitStagingFailed:
		return "staging-failed"
	case ExitStartFailed:
		return "start-failed"
	case ExitKilled:
		return "killed"
	case ExitDrained:
		return "drained"
	case ExitLost:
		return "lost"
	case ExitLease:
		return "lease"
	case ExitLimit:
		return "limit"
	}
	return "invalid"
}

// Why returns the [Reason] of an attempt about which nothing more is known.
func (r ExitReason) Why() Reason { return Reason{Code: ReasonExit, Name: r.String()} }

// Exit describes how an attempt ended.
type Exit struct {
	Reason ExitReason `cbor:"1,keyasint"`
	Code   int32      `cbor:"2,keyasint,omitempty"` // exit status of the program
	Signal uint8      `cbor:"3,keyasint,omitempty"` // Linux number of the signal that ended the program; 0 means none
	Why    Reason     `cbor:"4,keyasint,omitzero"`  // the exact reason, if more is known
}

// OK reports whether the program ended by itself with status 0.
func (e Exit) OK() bool { return e.Reason == ExitProgram && e.Code == 0 && e.Signal == 0 }

// Stopped reports whether the program was still running when its job was stopped. Its status does not matter, because
// a program that saves its state on SIGTERM may exit with 0.
func (e Exit) Stopped() bool { return e.Reason == ExitKilled && e.Why.Code == ReasonJobEnded }

// Cancelled reports whether a task was stopped, or did not start, because the user has cancelled it.
func (e Exit) Cancelled() bool { return e.Why.Code == ReasonTaskCancelled }

// Validate reports the first field that is out of its limits.
func (e *Exit) Validate() error {
	if e.Reason < ExitProgram || e.Reason > ExitLimit {
		return invalidf("unknown exit reason %d", e.Reason)
	}
	if e.Signal > 64 {
		return invalidf("signal number %d is out of range", e.Signal)
	}
	return e.Why.Validate()
}

// Result describes an ended attempt and the output that can be collected from it.
type Result struct {
	Exit   Exit   `cbor:"1,keyasint"`
	Root   Digest `cbor:"2,keyasint"`           // manifest of the output files, or of all changed files if the attempt was asked to stop; zero means none
	Stdout int64  `cbor:"3,keyasint,omitempty"` // total bytes written to standard output
	Stderr int64  `cbor:"4,keyasint,omitempty"` // total bytes written to standard error

	Warnings []string `cbor:"5,keyasint,omitempty"` // warnings for the user, such as a glob that matched nothing

	// Missing counts the output files that are left out of the results because they could not be read or
	// sent. The Warnings field names the first of them.
	Missing uint32 `cbor:"6,keyasint,omitempty"`

	Times Digest `cbor:"7,keyasint,omitzero"` // digest of the output files' modification times; zero means unknown

	// Memory is the peak total memory of the attempt's processes, in bytes. CPU is their total processor
	// time, and Took is the run time of the program. Each is 0 if unknown.
	Memory int64         `cbor:"8,keyasint,omitempty"`
	CPU    time.Duration `cbor:"11,keyasint,omitempty"`
	Took   time.Duration `cbor:"12,keyasint,omitempty"`

	// FullWalltime reports that a stopped attempt ran for nearly the longest time that a pilot at its site can
	// provide.
	FullWalltime bool `cbor:"9,keyasint,omitempty"`

	// Requeued reports that a job script asked to be restarted. The next attempt gets the full wall time.
	Requeued bool `cbor:"10,keyasint,omitempty"`

	// Unfit is the scope, this pilot or its whole site, in which no worker of the job can start. 0 means
	// that no such scope is known.
	Unfit Unfit `cbor:"20,keyasint,omitempty"`

	Mounts Mounts `cbor:"13,keyasint,omitempty"`
}

// Mounts is a bit set of the mounts that a program ran with, although the user did not ask for them.
type Mounts uint8

// The kinds of mounts.
const (
	MountOverlayfs    Mounts = 1 << iota // the working directory is on overlayfs
	MountData                            // a site's data is read-only, in a mount namespace made for that purpose
	MountIsolatedData                    // a site's data is read-only, in the job's sandbox or image
)

// Validate reports the first field that is out of its limits.
func (r *Result) Validate() error {
	usage := Usage{CPU: r.CPU, Memory: r.Memory}
	if err := firstError(usage.validate(), checkTime("run time", r.Took)); err != nil {
		return err
	}
	if r.Stdout < 0 || r.Stderr < 0 {
		return invalidf("negative size of stdout (%d) or stderr (%d)", r.Stdout, r.Stderr)
	}
	warningBytes := 0
	for _, w := range r.Warnings {
		warningBytes += len(w)
	}
	if warningBytes > MaxWarningBytes {
		return invalidf("warnings are too large: %d bytes", warningBytes)
	}
	return firstError(checkList("warnings", r.Warnings, MaxWarnings, MaxReason), r.Exit.Validate())
}

// Status is the state of one attempt.
type Status struct {
	Attempt Attempt     `cbor:"1,keyasint"`
	State   WorkerState `cbor:"2,keyasint"`
	PID     int32       `cbor:"3,keyasint,omitempty"` // set while the process runs
	Result  *Result     `cbor:"4,keyasint,omitempty"` // set if and only if State is WorkerExited

	// Of is the pilot that ran the attempt. It is set only when a hub reports its copy of the pilot's results;
	// see [Handover].
	Of NodeID `cbor:"6,keyasint,omitzero"`

	Sandbox Sandbox `cbor:"7,keyasint,omitzero"` // set once the attempt has started in a sandbox
	Origin  Origin  `cbor:"8,keyasint,omitzero"` // set for the workers of a gang that can have managers
}

// Report sends a job's primary the status of those attempts on a pilot that have changed since the last
// acknowledged Report, earliest change first.
type Report struct {
	Job     JobID    `cbor:"1,keyasint"`
	Epoch   uint32   `cbor:"2,keyasint"`
	Seq     uint64   `cbor:"3,keyasint"` // number of the latest change included; 0 means no Ack is needed
	Workers []Status `cbor:"4,keyasint,omitempty"`
	Hubs    []NodeID `cbor:"5,keyasint,omitempty"` // hubs that relay to the pilot, best first; set if the primary has changed
}

// Kind implements [Message].
func (*Report) Kind() Kind { return KindReport }

// Validate implements [Message].
func (r *Report) Validate() error {
	if len(r.Workers) > MaxWorkers {
		return invalidf("report lists too many workers: %d", len(r.Workers))
	}
	for i := range r.Workers {
		s := &r.Workers[i]
		if s.Attempt.Attempt == 0 || s.Attempt.Rank >= MaxRanks {
			return invalidf("attempt %d of rank %d is out of range", s.Attempt.Attempt, s.Attempt.Rank)
		}
		if s.State < WorkerGranted || s.State > WorkerGone || s.PID < 0 {
			return invalidf("worker has an invalid state (%d) or process ID", s.State)
		}
		if err := firstError(s.Sandbox.validate(), s.Origin.validate()); err != nil {
			return err
		}
		if (s.State == WorkerExited) != (s.Result != nil) {
			return invalidf("worker in state %v must have a result if and only if it has exited", s.State)
		}
		if !s.Of.IsZero() && s.State != WorkerExited {
			return invalidf("worker in state %v cannot have been handed over to a hub", s.State)
		}
		if s.Result != nil {
			if err := s.Result.Validate(); err != nil {
				return err
			}
		}
	}
	return checkHubs(NodeID{}, r.Hubs)
}
