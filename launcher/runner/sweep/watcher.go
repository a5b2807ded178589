package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Only the pilots know which of their tasks have started. When a client or the task table needs the running tasks,
// the launcher sends the question to all pilots, unless it did so recently.
const (
	minAskInterval = 250 * time.Millisecond
	askPerPilot    = time.Millisecond       // the interval grows with the number of pilots
	answerWait     = 200 * time.Millisecond // later answers are used for the next request
	followInterval = 2 * time.Second        // between the requests for tasks.csv
)

// A watcher answers a client's questions about the running tasks.
type watcher struct {
	id         wire.JobID
	tasks      *tasks.Sweep
	agent      *agent.Agent
	ended      func() bool                        // reports whether the job has ended
	unrecorded func() map[taskAttempt]wire.NodeID // see [queue.unrecorded]

	// Only the loop of the launcher's node uses these fields.
	pilots   map[wire.NodeID]*watchedPilot
	askedAt  time.Time
	awaited  map[wire.NodeID]bool // the pilots that have not answered the latest question
	answered chan struct{}        // closed when no pilot is awaited
}

// A watchedPilot holds the tasks that one pilot has reported.
type watchedPilot struct {
	site, host string
	tasks      map[taskAttempt]watchedTask // the running tasks, and ended ones whose results are not recorded yet
	lists      uint64                      // number of lists received
}

type taskAttempt struct{ index, attempt uint32 }

type watchedTask struct {
	started time.Time
	list    uint64 // number of the newest list that had the task
}

func newWatcher(id wire.JobID, list *tasks.Sweep, a *agent.Agent, ended func() bool, unrecorded func() map[taskAttempt]wire.NodeID) *watcher {
	return &watcher{id: id, tasks: list, agent: a, ended: ended, unrecorded: unrecorded, pilots: make(map[wire.NodeID]*watchedPilot)}
}

// runningTasks implements [control.RunActions].RunningTasks. It does not wait for unresponsive pilots.
func (w *watcher) runningTasks(ctx context.Context) ([]control.RunningTask, error) {
	var answered <-chan struct{}
	ok, err := w.withDispatcher(ctx, func(n *core.Node, d *coresweep.Dispatcher) { answered = w.askPilots(n, d.Pilots()) })
	if !ok {
		return nil, err
	}

	if answered != nil {
		select {
		case <-answered:
		case <-timing.After(ctx, answerWait):
		case <-ctx.Done():
		}
	}

	var list []control.RunningTask
	ok, err = w.withDispatcher(ctx, func(_ *core.Node, d *coresweep.Dispatcher) { list = w.list(d) })
	if !ok {
		return nil, err
	}
	return list, nil
}

// follow passes the running tasks to show periodically, by index. When ctx ends, it passes none and returns.
func (w *watcher) follow(ctx context.Context, show func(map[int]tasks.Place)) {
	defer show(nil)
	indexOf := w.tasks.Indexer()
	for {
		select {
		case <-timing.After(ctx, followInterval):
		case <-ctx.Done():
			return
		}

		list, _ := w.runningTasks(ctx) // this fails only when ctx has ended
		running := make(map[int]tasks.Place, len(list))
		for _, task := range list {
			if !task.Ended {
				running[indexOf(task.Task)] = tasks.Place{Site: task.Site, Host: task.Host}
			}
		}
		show(running)
	}
}

// withDispatcher calls f on the loop of the launcher's node, and reports whether f has returned. It returns
// false and no error if the sweep has not been submitted or has ended.
func (w *watcher) withDispatcher(ctx context.Context, f func(*core.Node, *coresweep.Dispatcher)) (bool, error) {
	called := false
	err := w.agent.Call(ctx, func(_ mono.Instant, n *core.Node) {
		if d := n.Dispatcher(w.id); d != nil && !w.ended() {
			f(n, d)
			called = true
		}
	})

	if errors.Is(err, agent.ErrStopped) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return called, nil
}

// askPilots asks the active pilots for their running tasks, and forgets other pilots that have no tasks left. It returns
// a channel that is closed when all have answered, or nil if it has asked none.
func (w *watcher) askPilots(n *core.Node, active []wire.NodeID) <-chan struct{} {
	interval := max(minAskInterval, time.Duration(len(active))*askPerPilot)
	if len(active) == 0 || time.Since(w.askedAt) < interval {
		return nil
	}

	w.askedAt = time.Now()
	w.awaited = make(map[wire.NodeID]bool)
	w.answered = make(chan struct{})
	for _, id := range active {
		w.watch(n.Describe(id))
		w.awaited[id] = true
		w.agent.Send(id, &wire.RunningTasksWanted{Job: w.id})
	}

	maps.DeleteFunc(w.pilots, func(id wire.NodeID, p *watchedPilot) bool { return !w.awaited[id] && len(p.tasks) == 0 })
	return w.answered
}

// watch adds a pilot, or completes its description. A pilot's first claim precedes its greeting, so it can have
// workers before the launcher knows the name of its host.
func (w *watcher) watch(peer wire.Peer) {
	p := w.pilots[peer.ID]
	if p == nil {
		p = &watchedPilot{tasks: make(map[taskAttempt]watchedTask)}
		w.pilots[peer.ID] = p
	}
	p.site = cmp.Or(p.site, peer.Site)
	p.host = cmp.Or(p.host, peer.Name)
}

// update stores a pilot's list, which arrived at the time now. It accepts one list for each question.
func (w *watcher) update(from wire.NodeID, list *wire.RunningTasks, now time.Time) {
	if !w.awaited[from] {
		return
	}
	delete(w.awaited, from)
	if len(w.awaited) == 0 {
		close(w.answered)
	}

	p := w.pilots[from]
	p.lists++
	for _, t := range list.Tasks {
		key := taskAttempt{t.Index, t.Attempt}
		started := now.Add(-t.Elapsed)
		// A list that was delayed in transit gives a start that is too late, so the earliest is the best.
		if old, ok := p.tasks[key]; ok && old.started.Before(started) {
			started = old.started
		}
		p.tasks[key] = watchedTask{started, p.lists}
	}
}

// list returns the reported tasks that the sweep expects from their pilots, and forgets the ended tasks that it no
// longer expects. It runs on the loop of the launcher's node.
func (w *watcher) list(d *coresweep.Dispatcher) []control.RunningTask {
	unrecorded := w.unrecorded()
	count := 0
	for _, p := range w.pilots {
		count += len(p.tasks)
	}

	list := make([]control.RunningTask, 0, count)
	for id, p := range w.pilots {
		for key, t := range p.tasks {
			ended := t.list != p.lists
			by, collected := unrecorded[key]
			collected = collected && by == id
			if !collected && !d.AwaitsResult(id, key.index, key.attempt) {
				// A task that still runs may count again, when its pilot rejoins the sweep.
				if ended {
					delete(p.tasks, key)
				}
				continue
			}

			list = append(list, control.RunningTask{
				Task:    w.tasks.Number(int(key.index)),
				Site:    p.site,
				Host:    p.host,
				Started: t.started,
				Ended:   ended || collected,
			})
		}
	}
	return list
}

// tail implements [control.RunActions].Tail.
func (w *watcher) tail(ctx context.Context, request control.TailRequest) (control.Tail, error) {
	index := w.tasks.Index(request.Task)
	if index < 0 {
		return control.Tail{}, nil
	}

	pilot, attempt, err := w.assignment(ctx, uint32(index))
	if pilot.ID.IsZero() {
		return control.Tail{}, err
	}

	want := wire.TailWanted{Job: w.id, Index: uint32(index), Attempt: attempt, Stderr: request.Stream == record.Stderr}
	return askTail(ctx, w.agent, pilot, request.Task, &want)
}

// assignment returns the pilot and the attempt of the task with the given index. The pilot is zero if the task is not
// assigned, or has ended.
func (w *watcher) assignment(ctx context.Context, index uint32) (wire.Peer, uint32, error) {
	var pilot wire.Peer
	var attempt uint32
	ok, err := w.withDispatcher(ctx, func(n *core.Node, d *coresweep.Dispatcher) {
		if id, assigned, ok := d.Assignment(index); ok {
			pilot = n.Describe(id)
			attempt = assigned
		}
	})
	if !ok {
		return wire.Peer{}, 0, err
	}
	return pilot, attempt, nil
}

// askTail asks a pilot for the end of the output of the task with the given number.
func askTail(ctx context.Context, node transport.Opener, pilot wire.Peer, task int, want *wire.TailWanted) (control.Tail, error) {
	reply, err := transport.Call[wire.Tail](ctx, node, pilot.ID, wire.StreamTail, want)
	if err != nil && ctx.Err() != nil {
		return control.Tail{}, fmt.Errorf("cannot read the output of task %d, because host %s does not answer", task, pilot.Name)
	}
	if err != nil {
		return control.Tail{}, fmt.Errorf("read the output of task %d on %s: %w", task, pilot.Name, err)
	}
	return control.Tail(*reply), nil
}
