package record

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Checkpoint reports the checkpoint that a worker or task would resume from, and where it is stored.
type Checkpoint struct {
	Owner      string    `json:"owner"`          // the worker or task, such as "worker-0" or "task-17"
	Step       *int64    `json:"step,omitempty"` // step number that the program reported, if any
	Time       time.Time `json:"saved,omitzero"` // when the checkpoint was saved; omitted if no checkpoint is safely stored
	AtLauncher bool      `json:"at_launcher"`    // true if this machine has a copy on disk
	Site       string    `json:"site,omitempty"` // the site whose hub has a copy, if any
	Path       string    `json:"path,omitempty"` // path of the checkpoint in the output directory, if the run ended without a result
	Done       bool      `json:"done,omitempty"` // true if the worker or task has a result, so that its checkpoint was deleted
}

// EventType implements [EventData].
func (Checkpoint) EventType() string { return "checkpoint" }

// String describes the checkpoint in one line for the user.
func (c Checkpoint) String() string {
	var places []string
	if c.AtLauncher {
		places = append(places, "on this machine")
	}
	if c.Site != "" {
		places = append(places, "at "+c.Site)
	}
	if places == nil {
		return c.Owner + ": no checkpoint is stored yet"
	}
	what := "the checkpoint"
	if c.Step != nil {
		what = fmt.Sprintf("step %d", *c.Step)
	}
	return fmt.Sprintf("%s: %s, saved at %s, is stored %s", c.Owner, what, c.Time.Local().Format(time.TimeOnly), strings.Join(places, " and "))
}

// maxInStatus is the maximum number of checkpoints that a [Status] lists.
const maxInStatus = 8

// checkpoints holds the latest Checkpoint event of each worker or task.
type checkpoints map[string]Checkpoint

// list returns the checkpoints ordered by worker or task number. It includes those marked Done only if
// done is set.
func (cps checkpoints) list(done bool) (list []Checkpoint) {
	for _, c := range cps {
		if done || !c.Done {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b Checkpoint) int { return cmp.Or(len(a.Owner)-len(b.Owner), cmp.Compare(a.Owner, b.Owner)) })
	return list
}
