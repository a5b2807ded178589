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
	Of   string    `json:"of"`             // such as "worker-0" or "task-17"
	Step *int64    `json:"step,omitempty"` // step number that the program reported
	Time time.Time `json:"saved,omitzero"` // when it was saved; zero if no checkpoint is safely stored
	Home bool      `json:"home"`           // this machine has a copy
	Site string    `json:"site,omitempty"` // another site that has a copy
	Path string    `json:"path,omitempty"` // path in the output directory, if the run ended without a result
	Done bool      `json:"done,omitempty"` // there is a result, so the checkpoint was dropped
}

// EventType implements [EventData].
func (Checkpoint) EventType() string { return "checkpoint" }

// String describes the checkpoint in one line for the user.
func (c Checkpoint) String() string {
	var places []string
	if c.Home {
		places = append(places, "here")
	}
	if c.Site != "" {
		places = append(places, "at "+c.Site)
	}
	if places == nil {
		return c.Of + ": no checkpoint is safe"
	}
	what := "the checkpoint"
	if c.Step != nil {
		what = fmt.Sprintf("step %d", *c.Step)
	}
	return fmt.Sprintf("%s: %s of %s is safe %s", c.Of, what, c.Time.Local().Format(time.TimeOnly), strings.Join(places, " and "))
}

// maxInStatus is how many checkpoints a [Status] lists.
const maxInStatus = 8

// checkpoints holds the latest Checkpoint event of each worker or task.
type checkpoints map[string]Checkpoint

// list returns the checkpoints ordered by worker or task number. It includes those marked Done only if
// done is set.
func (m checkpoints) list(done bool) (list []Checkpoint) {
	for _, c := range m {
		if done || !c.Done {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b Checkpoint) int { return cmp.Or(len(a.Of)-len(b.Of), cmp.Compare(a.Of, b.Of)) })
	return list
}
