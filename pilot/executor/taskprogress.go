package executor

import (
	"context"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// runningTasks tracks the tasks of a sweep whose programs are running. It is safe for concurrent use.
type runningTasks struct {
	mu      sync.Mutex
	slots   map[*taskOutputs]runningTask // by the outputs of the task's slot
	changes uint64                       // number of starts and ends
}

type runningTask struct {
	index, attempt uint32
	started        time.Time
}

// add records that a task has started, and writes to outputs.
func (r *runningTasks) add(outputs *taskOutputs, k task) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.slots == nil {
		r.slots = make(map[*taskOutputs]runningTask)
	}
	r.slots[outputs] = runningTask{k.index, k.attempt, time.Now()}
	r.changes++
}

// remove records that a task has ended. It must be called before outputs is reset for the next task.
func (r *runningTasks) remove(outputs *taskOutputs) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.slots, outputs)
	r.changes++
}

// version returns a number that changes whenever a task starts or ends.
func (r *runningTasks) version() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changes
}

// list returns the running tasks in no particular order.
func (r *runningTasks) list() *wire.RunningTasks {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	list := make([]wire.RunningTask, 0, len(r.slots))
	for _, t := range r.slots {
		list = append(list, wire.RunningTask{Index: t.index, Attempt: t.attempt, Elapsed: min(now.Sub(t.started), wire.MaxTime)})
	}
	return &wire.RunningTasks{Tasks: list}
}

// find returns the outputs of an attempt of a task, or nil if it is not running.
func (r *runningTasks) find(index, attempt uint32) *taskOutputs {
	r.mu.Lock()
	defer r.mu.Unlock()
	for outputs, t := range r.slots {
		if t.index == index && t.attempt == attempt {
			return outputs
		}
	}
	return nil
}

// tail returns the end of the output of a running task.
func (r *runningTasks) tail(want *wire.TailWanted) *wire.Tail {
	outputs := r.find(want.Index, want.Attempt)
	if outputs == nil {
		return new(wire.Tail)
	}
	stream := &outputs.stdout
	if want.Stderr {
		stream = &outputs.stderr
	}
	data, size := stream.tail()
	if r.find(want.Index, want.Attempt) != outputs { // the data may belong to the slot's next task
		return new(wire.Tail)
	}
	return &wire.Tail{Running: true, Size: size, Data: data}
}

// tasksFor returns the tasks of a sweep if node is the sweep's launcher, and nil otherwise.
func (x *Executor) tasksFor(ctx context.Context, job wire.JobID, node wire.NodeID) *tasks {
	var s *tasks
	err := x.Agent.Call(ctx, func(_ time.Duration, n *core.Node) {
		if n.IsLauncherOf(job, node) {
			s = x.tasks[job]
		}
	})
	if err != nil {
		return nil
	}
	return s
}

// serveRunningTasks sends the list of a sweep's running tasks, and sends it again when it has changed. It
// returns when the launcher has closed the stream or the sweep has ended.
func (x *Executor) serveRunningTasks(ctx context.Context, stream *transport.Stream, job *wire.JobID) {
	defer stream.Reset()
	s := x.tasksFor(ctx, *job, stream.Peer().ID)
	if s == nil {
		return
	}
	for s.ctx.Err() == nil {
		version := s.running.version()
		if !transport.Reply(stream, s.running.list()) {
			return
		}
		for range wire.RunningTasksRefresh / wire.RunningTasksInterval {
			if !backoff.Sleep(ctx, wire.RunningTasksInterval) {
				return
			}
			if s.running.version() != version {
				break
			}
		}
	}
}

// serveTail answers a request for the end of a task's output.
func (x *Executor) serveTail(ctx context.Context, from transport.Peer, want *wire.TailWanted) *wire.Tail {
	s := x.tasksFor(ctx, want.Job, from.ID)
	if s == nil {
		return new(wire.Tail)
	}
	return s.running.tail(want)
}
