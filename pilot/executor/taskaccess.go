package executor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
)

// taskVisits are the shells and forwarded connections of one task. They end before its worker starts another task.
// Otherwise a shell would see that task's files, and add to its results.
type taskVisits struct {
	ctx  context.Context // ends with the task
	end  context.CancelFunc
	open sync.WaitGroup
}

// visit returns a task if it is running. The caller must then call visits.open.Done soon after visits.ctx ends.
func (r *runningTasks) visit(want access.Task) (runningTask, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for outputs, t := range r.slots {
		if t.index != want.Index || t.attempt != want.Attempt {
			continue
		}
		if t.visits == nil {
			t.visits = new(taskVisits)
			t.visits.ctx, t.visits.end = context.WithCancel(t.worker.gate.alive)
			r.slots[outputs] = t
		}
		t.visits.open.Add(1)
		return t, true
	}
	return runningTask{}, false
}

// serveTaskAccess serves a request for a task of a sweep. Only the sweep's launcher finds the task.
func (e *Executor) serveTaskAccess(ctx context.Context, c net.Conn, from wire.NodeID, r access.Request) {
	sweep := e.tasksFor(ctx, r.Worker.Job, from)
	if sweep == nil {
		access.Answer(c, access.ErrNoTask)
		return
	}
	t, isRunning := sweep.running.visit(*r.Task)
	if !isRunning {
		access.Answer(c, access.ErrNoTask)
		return
	}
	defer t.visits.open.Done()
	ctx = t.visits.ctx
	defer context.AfterFunc(ctx, func() { access.Reset(c) })() // a slow client must not delay the next task

	switch r.Op {
	case access.Check:
		access.Answer(c, nil)
	case access.Dial:
		started := t.worker.gate.launch
		to, err := started.driver.dial(ctx, &started.enclosure, r.Port)
		if errors.Is(err, errNotListening) {
			err = fmt.Errorf("the task does not listen on port %d", r.Port)
		}
		access.Relay(ctx, c, to, err)
	case access.Shell:
		w, l := newShellLaunch(t.worker.gate.settings, t.worker.gate.launch)
		l.spec.Env = mergeEnv(t.common, t.env)
		if err := t.worker.serveShell(ctx, c, w, l); err != nil {
			access.Answer(c, err)
		}
	default:
		access.Answer(c, errNoAccess)
	}
}
