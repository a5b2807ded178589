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
	MaxRetries       = 1000
	DefaultLease     = 10 * time.Minute
	defaultGangWait  = 10 * time.Minute
	defaultKillGrace = 5 * time.Second
)

// FailurePolicy says what happens when a worker is lost: its node died, its pilot
// left, we killed it, or it could not be started.
type FailurePolicy string

// The policies.
const (
	Replace FailurePolicy = "replace" // start the rank again on other slots
	Ignore  FailurePolicy = "ignore"  // go on without it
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
	Min     int // workers without which nothing starts; 0 means Want
	Needs   wire.Requirements
	Program wire.Program

	OnFailure FailurePolicy // empty means Replace
	Retries   int           // how often, for each rank, a program that failed by itself is started again

	// Sweep makes the job one: the workers run task after task, as many at once as there are
	// slots, up to Want. Its own Retries count.
	Sweep *sweep.Spec

	// Mandate lets a node that is no launcher manage the job.
	Mandate *wire.Mandate

	// Managers lets a launcher's sweep go on without it: it returns the terms of a site. The node calls
	// it now and then. Nil means that the job has no managers.
	Managers func(site string) Terms
	// Beat is the longest time between two adverts of such a sweep; 0 means one that suits the leases.
	Beat time.Duration
	// Epoch is over 1 when this launcher takes over the sweep of one that died.
	Epoch uint32

	// Lease is how long the primary waits for a node that is cut off before its workers are
	// lost. 0 means [DefaultLease].
	Lease time.Duration
	// Alone is how long the job's workers go on without a sign of life from the primary; what
	// they leave then waits for it, see [Stay]. 0 means Lease.
	Alone time.Duration
	// Shortest is the shortest lease that a pilot has of its own, in place of Alone. The primary
	// gives signs of life often enough for it. 0 means that no pilot has one.
	Shortest time.Duration
	// GangWait is the longest time for which claims are held while there are
	// fewer than Min; then they are refused and the job starts to gather again.
	// 0 means defaultGangWait.
	GangWait time.Duration
}

// maxBeat is the usual time between two adverts of a sweep that has managers.
const maxBeat = 10 * time.Second

// stay is how long results wait for home.
const stay = 3 * 24 * time.Hour

// Stay returns how long results wait that are not home, at a node whose workers go on alone for
// so long: three days, or longer where workers do. Who wants all to be gone within less than
// [DefaultLease] means results too.
func Stay(alone time.Duration) time.Duration {
	if alone < DefaultLease {
		return alone
	}
	return max(alone, stay)
}

// Complete fills in what is unset and checks the rest.
func (s Spec) Complete() (Spec, error) {
	if s.Sweep != nil {
		if err := s.Sweep.Validate(); err != nil {
			return s, err
		}
		if s.Program.Table == "" {
			return s, errors.New("sweep without a table of tasks")
		}
		s.Want, s.Min, s.OnFailure = min(s.Want, s.Sweep.Tasks), 1, Replace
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
	if s.Sweep == nil {
		s.Beat = 0
	} else if s.Managers != nil && s.Beat == 0 {
		s.Beat = max(wire.MinBeat, min(maxBeat, s.Shortest/10))
	}
	if s.GangWait == 0 {
		s.GangWait = defaultGangWait
	}
	if s.OnFailure == "" {
		s.OnFailure = Replace
	}
	_, unknown := ParseFailurePolicy(string(s.OnFailure))
	switch {
	case s.ID == wire.JobID{}:
		return s, errors.New("job without identity")
	case s.Want < 1 || s.Want > wire.MaxRanks:
		return s, fmt.Errorf("job of %d workers", s.Want)
	case s.Min < 1 || s.Min > s.Want:
		return s, fmt.Errorf("at least %d of %d workers", s.Min, s.Want)
	case s.Program.Once != nil && (s.Min < s.Want || s.Sweep != nil):
		return s, errors.New("a program that runs once needs all its workers")
	case unknown != nil:
		return s, fmt.Errorf("policy %w", unknown)
	case s.Retries < 0 || s.Retries > MaxRetries:
		return s, fmt.Errorf("%d retries", s.Retries)
	case s.Lease < time.Second || s.Lease > wire.MaxTime:
		return s, fmt.Errorf("lease of %v", s.Lease)
	case s.Alone < time.Second || s.Alone > wire.MaxTime:
		return s, fmt.Errorf("workers that go on alone for %v", s.Alone)
	case s.GangWait < 0 || s.GangWait > wire.MaxTime:
		return s, fmt.Errorf("gang wait of %v", s.GangWait)
	}
	if err := s.Needs.Validate(); err != nil {
		return s, err
	}
	s.Program.GPUs = s.Needs.GPUs
	return s, s.Program.Validate()
}

// Outcome says how a job ended.
type Outcome string

// The outcomes.
const (
	OK          Outcome = "ok"          // every worker that counts exited with status 0
	App         Outcome = "app"         // the program failed
	Usage       Outcome = "usage"       // what the user wrote was wrong, and no job began
	Sites       Outcome = "sites"       // there were no resources, or they failed
	Limit       Outcome = "limit"       // a limit of the user ended it
	Interrupted Outcome = "interrupted" // the user ended it
)

// Exit statuses that the program itself does not decide.
const (
	ExitUsage       = 2
	ExitSites       = 3
	ExitLimit       = 4
	ExitInterrupted = 130
)
