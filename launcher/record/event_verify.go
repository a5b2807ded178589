package record

import (
	"maps"
	"slices"
)

// TaskVerified reports that a task of a guest has run again at one of the user's own sites, because of
// --verify, and that the two results were compared.
type TaskVerified struct {
	Task  int    `json:"task"`  // number of the task
	Guest string `json:"guest"` // the guest that ran the task first
	Site  string `json:"site"`  // the site that ran it again, and whose result counts

	Differs   bool   `json:"differs,omitempty"`   // true if the exit status, the stdout or a result file differs
	GuestExit int    `json:"guest_exit"`          // exit status at the guest
	Exit      int    `json:"exit"`                // exit status at the user's site
	File      string `json:"file,omitempty"`      // the first file that differs, relative to the task's directory
	GuestDir  string `json:"guest_dir,omitempty"` // directory with the guest's different result, relative to the output directory
}

// EventType implements [EventData].
func (TaskVerified) EventType() string { return "verified" }

// Verification sums up the [TaskVerified] events of a run.
type Verification struct {
	Guests      map[string]GuestVerified `json:"guests,omitempty"`      // by the guest's name
	Differences []TaskVerified           `json:"differences,omitempty"` // the first 1,000 tasks with different results
}

// GuestVerified counts the verified tasks of one guest.
type GuestVerified struct {
	Verified  int `json:"verified"`
	Different int `json:"different"` // number of the verified tasks whose results differ
}

const maxDifferences = 1000

// Add counts one more task.
func (v *Verification) Add(d TaskVerified) {
	if v.Guests == nil {
		v.Guests = make(map[string]GuestVerified)
	}
	guest := v.Guests[d.Guest]
	guest.Verified++
	if d.Differs {
		guest.Different++
	}
	v.Guests[d.Guest] = guest
	if d.Differs && len(v.Differences) < maxDifferences {
		v.Differences = append(v.Differences, d)
	}
}

func (v *Verification) clone() Verification {
	return Verification{maps.Clone(v.Guests), slices.Clone(v.Differences)}
}
