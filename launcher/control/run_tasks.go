package control

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A RunningTask is a task of a sweep that has started and has not ended.
type RunningTask struct {
	Task    int       `json:"task"` // number of the task
	Site    string    `json:"site"`
	Host    string    `json:"host"`
	Started time.Time `json:"started,omitzero"`
}

// RunningTasks lists the tasks that are running.
func (c *RunClient) RunningTasks(ctx context.Context) ([]RunningTask, error) { return nil, nil }

// A TailRequest asks for the end of the output of a running task.
type TailRequest struct {
	Task   int           `json:"task"` // number of the task
	Stream record.Stream `json:"stream"`
}

// A Tail is the end of the output that a running task has written so far.
type Tail struct {
	Running bool   `json:"running"`        // false if the task has not started or has ended; the other fields are then empty
	Size    int64  `json:"size"`           // total bytes written so far
	Data    []byte `json:"data,omitempty"` // the last bytes, at most 64 KiB
}

// Tail returns the end of the output of a running task.
func (c *RunClient) Tail(ctx context.Context, request TailRequest) (Tail, error) { return Tail{}, nil }
