package control

import (
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A RunningTask is a task of a sweep that has started and whose end has not been recorded.
type RunningTask = record.RunningTask

// RunningTasks lists the tasks that are running, in no particular order. The list is empty if the run is
// not a sweep.
//
// It is meant to be polled. The launcher follows its pilots only while it gets requests, and does not wait
// for slow ones, so the first replies may lack the tasks of distant hosts. After that, a start shows within
// half a second plus the network's delay. A listed task stays listed until the event about its end has been
// emitted, or until it has to run again.
func (c *RunClient) RunningTasks(ctx context.Context) ([]RunningTask, error) {
	hosts, err := runningRoute.Call(ctx, c.client, None{})
	if err != nil {
		return nil, c.explain(ctx, err)
	}
	list, err := ungroupTasks(hosts)
	return list, c.explain(ctx, err)
}

// hostTasks is the form in which running tasks are sent. It is several times cheaper to encode and decode
// than one object for each task. Its lists have one element for each task.
type hostTasks struct {
	Site    string  `json:"site"`
	Host    string  `json:"host"`
	Tasks   []int   `json:"tasks"`
	Started []int64 `json:"started_ms"` // milliseconds since 1970
	Ended   []bool  `json:"ended"`
}

// groupTasks puts consecutive tasks of the same host into one group.
func groupTasks(list []RunningTask) []hostTasks {
	hosts := []hostTasks{}
	for i, t := range list {
		if i == 0 || t.Site != list[i-1].Site || t.Host != list[i-1].Host {
			hosts = append(hosts, hostTasks{Site: t.Site, Host: t.Host})
		}
		h := &hosts[len(hosts)-1]
		h.Tasks = append(h.Tasks, t.Task)
		h.Started = append(h.Started, t.Started.UnixMilli())
		h.Ended = append(h.Ended, t.Ended)
	}
	return hosts
}

// ungroupTasks is the inverse of groupTasks.
func ungroupTasks(hosts []hostTasks) ([]RunningTask, error) {
	count := 0
	for _, h := range hosts {
		if len(h.Started) != len(h.Tasks) || len(h.Ended) != len(h.Tasks) {
			return nil, ErrProtocol
		}
		count += len(h.Tasks)
	}

	list := make([]RunningTask, 0, count)
	for _, h := range hosts {
		for i, number := range h.Tasks {
			list = append(list, RunningTask{
				Task:    number,
				Site:    h.Site,
				Host:    h.Host,
				Started: time.UnixMilli(h.Started[i]),
				Ended:   h.Ended[i],
			})
		}
	}
	return list, nil
}

func (h *runHandlers) running(ctx context.Context, _ None) ([]hostTasks, error) {
	if h.actions.RunningTasks == nil {
		return groupTasks(nil), nil
	}
	ctx, cancel := context.WithTimeout(ctx, RunTimeout)
	defer cancel()
	list, err := h.actions.RunningTasks(ctx)
	return groupTasks(list), err
}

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

// Tail returns the end of the output of a running task. The launcher fetches it from the task's host, and
// returns an error if that does not answer within [RunTimeout].
func (c *RunClient) Tail(ctx context.Context, request TailRequest) (Tail, error) {
	tail, err := tailRoute.Call(ctx, c.client, request)
	return tail, c.explain(ctx, err)
}

func (h *runHandlers) tail(ctx context.Context, request TailRequest) (Tail, error) {
	if request.Stream != record.Stdout && request.Stream != record.Stderr {
		return Tail{}, &Error{Code: CodeBadRequest, Message: fmt.Sprintf("unknown output stream %q", request.Stream)}
	}
	if h.actions.Tail == nil {
		return Tail{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, RunTimeout)
	defer cancel()
	return h.actions.Tail(ctx, request)
}
