package record

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Checkpoint tells which checkpoint a worker or task would go on from, and where that is safe.
type Checkpoint struct {
	Of   string    `json:"of"`             // such as "worker-0" or "task-17"
	Step *int64    `json:"step,omitempty"` // that the program named
	Time time.Time `json:"saved,omitzero"` // zero: none is safe
	Home bool      `json:"home"`           // this machine has it
	Site string    `json:"site,omitempty"` // another site that has it
	Path string    `json:"path,omitempty"` // in the output directory, when the run has ended without a result
	Done bool      `json:"done,omitempty"` // there is a result, so the checkpoint was dropped
}

// EventType implements [EventData].
func (Checkpoint) EventType() string { return "checkpoint" }

// String says it in one line for people.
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

// checkpoints has the last event of each worker or task.
type checkpoints map[string]Checkpoint

// list returns them in the order of their numbers.
func (m checkpoints) list(done bool) (list []Checkpoint) {
	for _, c := range m {
		if done || !c.Done {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b Checkpoint) int { return cmp.Or(len(a.Of)-len(b.Of), cmp.Compare(a.Of, b.Of)) })
	return list
}
