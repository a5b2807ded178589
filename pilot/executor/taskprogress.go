package executor

import (
	"context"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// runningTasks tracks the tasks of a sweep whose programs are running. It is safe for concurrent use.
type runningTasks struct {
	mu    sync.Mutex
	slots map[*taskOutputs]runningTask // by the outputs of the task's slot
}

type runningTask struct {
	index, attempt uint32
	started        time.Time

	worker      *attempt
	common, env []string    // the environment of its program; see [process.Spec]
	visits      *taskVisits // nil until the first shell or forwarded connection
}

// add records that a task has started.
func (r *runningTasks) add(l *taskLaunch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.slots == nil {
		r.slots = make(map[*taskOutputs]runningTask)
	}
	r.slots[l.slot.outputs] = runningTask{
		index:   l.task.index,
		attempt: l.task.attempt,
		started: time.Now(),
		worker:  l.attempt,
		common:  l.spec.Common,
		env:     l.spec.Env,
	}
}

// remove records that a task has ended, and ends its visits. It must be called before the slot is reset for the next task.
func (r *runningTasks) remove(outputs *taskOutputs) {
	r.mu.Lock()
	visits := r.slots[outputs].visits
	delete(r.slots, outputs)
	r.mu.Unlock()

	if visits != nil {
		visits.end()
		visits.open.Wait()
	}
}

// list returns the running tasks in no particular order.
func (r *runningTasks) list() []wire.RunningTask {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	list := make([]wire.RunningTask, 0, len(r.slots))
	for _, t := range r.slots {
		list = append(list, wire.RunningTask{Index: t.index, Attempt: t.attempt, Elapsed: min(now.Sub(t.started), wire.MaxTime)})
	}
	return list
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
func (e *Executor) tasksFor(ctx context.Context, job wire.JobID, node wire.NodeID) *tasks {
	var s *tasks
	err := e.Agent.Call(ctx, func(_ mono.Instant, n *core.Node) {
		if n.IsLauncherOf(job, node) {
			s = e.tasks[job]
		}
	})
	if err != nil {
		return nil
	}
	return s
}

// listTasks returns the running tasks of a sweep. It runs on the agent's loop.
func (e *Executor) listTasks(job wire.JobID) []wire.RunningTask {
	if s := e.tasks[job]; s != nil {
		return s.running.list()
	}
	return nil
}

// serveTail answers a request for the end of a task's output.
func (e *Executor) serveTail(ctx context.Context, from transport.Peer, want *wire.TailWanted) *wire.Tail {
	s := e.tasksFor(ctx, want.Job, from.ID)
	if s == nil {
		return new(wire.Tail)
	}
	return s.running.tail(want)
}
