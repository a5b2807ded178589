package job

import (
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Limits and defaults of a job.
const (
	MaxRetries      = 1000
	DefaultLease    = 10 * time.Minute
	DefaultGangWait = 10 * time.Minute
)

// FailurePolicy selects what happens when a worker is lost: its node died, its pilot left or killed it, or
// it could not be started.
type FailurePolicy string

// The policies.
const (
	Replace FailurePolicy = "replace" // start the rank again on other slots
	Ignore  FailurePolicy = "ignore"  // continue without the rank
	Cancel  FailurePolicy = "cancel"  // end the job
)

// ParseFailurePolicy reads the name of a policy.
func ParseFailurePolicy(s string) (FailurePolicy, error) {
	switch p := FailurePolicy(s); p {
	case Replace, Ignore, Cancel:
		return p, nil
	}
	return "", fmt.Errorf("%q: want replace, ignore or cancel", s)
}

// Spec describes a job to its primary.
type Spec struct {
	ID      wire.JobID
	Want    int // workers wanted, at least 1
	Min     int // workers needed before any is started; 0 means Want
	Needs   wire.Requirements
	Program wire.Program

	OnFailure FailurePolicy // empty means Replace
	Retries   int           // restarts per rank after the program itself has failed

	// Sweep, if not nil, makes the job a sweep. Its workers run one task after another, and there are as
	// many workers as slots allow, up to Want. Sweep.Retries applies instead of Retries.
	Sweep *sweep.Spec

	// Managers enables the job to continue without its launcher. It returns the terms for a site's managers, and
	// is called periodically. Nil means that the job has no managers. It must be nil for a gang of more than
	// [wire.MaxManagedRanks] workers.
	Managers func(site string) Terms
	// Beat is the maximum time between two adverts of a job that can have managers. 0 means a value derived from
	// the leases.
	Beat time.Duration
	// Epoch is greater than 1 if this launcher takes over the job of a launcher that died.
	Epoch uint32
	// Earlier is the state of a gang as that launcher recorded it. It is nil for other jobs.
	Earlier *Earlier

	// OnlyCollects is set for a job that has ended under an earlier launcher. Its roll call never ends, so the primary
	// accepts the results that nodes report, but starts and replaces nothing. It requires Managers.
	OnlyCollects bool

	appointment *wire.Appointment // set if the primary is a manager

	// Lease is how long the job's primary waits for an unreachable pilot before that pilot's workers count as lost. 0
	// means [DefaultLease].
	Lease time.Duration
	// Alone is how long the job's workers continue without a heartbeat from the job's primary. 0 means Lease.
	Alone time.Duration
	// Shortest is the shortest lease that any pilot uses in place of Alone. The job's primary sends heartbeats often
	// enough for that lease. 0 means that no pilot overrides Alone.
	Shortest time.Duration
	// GangWait is the maximum time for which slots stay reserved while they cover fewer than Min workers.
	// After that the job releases them and starts to collect slots again. 0 means DefaultGangWait.
	GangWait time.Duration
}

// maxBeat is the usual heartbeat interval of a job that can have managers.
const maxBeat = 10 * time.Second

// Complete returns s with defaults for the unset fields, or an error if s is invalid.
func (s Spec) Complete() (Spec, error) {
	if s.Sweep != nil {
		if err := s.Sweep.Validate(); err != nil {
			return s, err
		}
		if s.Program.Table == "" {
			return s, errors.New("the sweep has no task table")
		}
		useful := s.Sweep.Tasks
		if s.Needs.Guests {
			useful++ // for a backup while guests have all tasks
		}
		s.Want = min(s.Want, useful)
		s.Min = 1
		s.OnFailure = Replace
	}

	if s.Min == 0 {
		s.Min = s.Want
	}
	if s.Lease == 0 {
		s.Lease = DefaultLease
	}
	if s.Alone == 0 {
		s.Alone = s.Lease
	}
	if s.Shortest <= 0 {
		s.Shortest = s.Alone
	}
	s.Shortest = min(s.Shortest, s.Alone, s.Lease)
	if s.Managers != nil && s.Beat == 0 {
		s.Beat = max(wire.MinBeat, min(maxBeat, s.Shortest/10))
	}
	if s.GangWait == 0 {
		s.GangWait = DefaultGangWait
	}
	if s.OnFailure == "" {
		s.OnFailure = Replace
	}

	_, unknown := ParseFailurePolicy(string(s.OnFailure))
	switch {
	case s.ID == wire.JobID{}:
		return s, errors.New("the job has no ID")
	case s.Want < 1 || s.Want > wire.MaxRanks:
		return s, fmt.Errorf("invalid number of workers %d: want 1 to %d", s.Want, wire.MaxRanks)
	case s.Min < 1 || s.Min > s.Want:
		return s, fmt.Errorf("invalid minimum of %d workers: want 1 to %d", s.Min, s.Want)
	case s.Program.Once != nil && (s.Min < s.Want || s.Sweep != nil):
		return s, errors.New("a program that runs only in worker 0 cannot be a sweep or start with fewer workers")
	case s.Sweep == nil && s.Beat > 0 && s.Want > wire.MaxManagedRanks:
		return s, fmt.Errorf("a job of more than %d workers cannot continue without its launcher", wire.MaxManagedRanks)
	case unknown != nil:
		return s, fmt.Errorf("invalid failure policy %w", unknown)
	case s.Retries < 0 || s.Retries > MaxRetries:
		return s, fmt.Errorf("invalid number of retries %d: want 0 to %d", s.Retries, MaxRetries)
	case s.Lease < time.Second || s.Lease > wire.MaxTime:
		return s, fmt.Errorf("invalid lease %v: want 1s to %v", s.Lease, wire.MaxTime)
	case s.Alone < time.Second || s.Alone > wire.MaxTime:
		return s, fmt.Errorf("invalid time %v for workers to continue without the launcher: want 1s to %v", s.Alone, wire.MaxTime)
	case s.GangWait < 0 || s.GangWait > wire.MaxTime:
		return s, fmt.Errorf("invalid time %v to wait for all workers: want at most %v", s.GangWait, wire.MaxTime)
	}

	if err := s.Needs.Validate(); err != nil {
		return s, err
	}
	s.Program.GPUs = s.Needs.GPUs
	return s, s.Program.Validate()
}

// Outcome is the category of a job's end.
type Outcome string

// The outcomes.
const (
	OK          Outcome = "ok"          // every worker that counts exited with status 0
	App         Outcome = "app"         // the program failed
	Usage       Outcome = "usage"       // the user's input was invalid, and no job started
	Sites       Outcome = "sites"       // there were no resources, or they failed
	Limit       Outcome = "limit"       // the job reached a limit that the user set
	Interrupted Outcome = "interrupted" // the user interrupted the job
)

// Exit statuses that the program itself does not decide.
const (
	ExitUsage       = 2
	ExitSites       = 3
	ExitLimit       = 4
	ExitInterrupted = 130
)
