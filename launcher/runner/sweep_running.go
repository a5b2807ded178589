package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Only the pilots know which of their tasks have started. When a client asks for the running tasks, the launcher
// sends the question to all pilots, unless it did so recently.
const (
	minAskInterval = 250 * time.Millisecond
	askPerPilot    = time.Millisecond       // the interval grows with the number of pilots
	answerWait     = 200 * time.Millisecond // later answers are used for the next request
)

// A taskWatcher caches the running tasks that the pilots of a sweep have reported. It is used only on the loop of the
// launcher's node.
type taskWatcher struct {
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

// runningTasks implements [control.RunActions].RunningTasks. It does not wait for unresponsive pilots.
func (s *sweepRun) runningTasks(ctx context.Context) ([]control.RunningTask, error) {
	var answered <-chan struct{}
	ok, err := s.withDispatcher(ctx, func(n *core.Node, d *sweep.Dispatcher) { answered = s.askPilots(n, d.Pilots()) })
	if !ok {
		return nil, err
	}
	if answered != nil {
		select {
		case <-answered:
		case <-time.After(answerWait):
		case <-ctx.Done():
		}
	}

	var list []control.RunningTask
	ok, err = s.withDispatcher(ctx, func(_ *core.Node, d *sweep.Dispatcher) { list = s.listRunning(d) })
	if !ok {
		return nil, err
	}
	return list, nil
}

// withDispatcher calls f on the loop of the launcher's node, and reports whether f has returned. It returns
// false and no error if the sweep has not been submitted or has ended.
func (s *sweepRun) withDispatcher(ctx context.Context, f func(*core.Node, *sweep.Dispatcher)) (bool, error) {
	called := false
	err := s.j.agent.Call(ctx, func(_ time.Duration, n *core.Node) {
		if d := n.Dispatcher(s.j.jobID); d != nil && !s.j.isOver.Load() {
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
func (s *sweepRun) askPilots(n *core.Node, active []wire.NodeID) <-chan struct{} {
	w := &s.watcher
	interval := max(minAskInterval, time.Duration(len(active))*askPerPilot)
	if len(active) == 0 || time.Since(w.askedAt) < interval {
		return nil
	}
	if w.pilots == nil {
		w.pilots = make(map[wire.NodeID]*watchedPilot)
	}

	w.askedAt, w.awaited, w.answered = time.Now(), make(map[wire.NodeID]bool), make(chan struct{})
	for _, id := range active {
		if w.pilots[id] == nil {
			peer := n.Describe(id)
			w.pilots[id] = &watchedPilot{site: peer.Site, host: peer.Name, tasks: make(map[taskAttempt]watchedTask)}
		}
		w.awaited[id] = true
		s.j.agent.Send(id, &wire.RunningTasksWanted{Job: s.j.jobID})
	}
	maps.DeleteFunc(w.pilots, func(id wire.NodeID, p *watchedPilot) bool { return !w.awaited[id] && len(p.tasks) == 0 })
	return w.answered
}

// update stores a pilot's list, which arrived at the time now. It accepts one list for each question.
func (w *taskWatcher) update(from wire.NodeID, list *wire.RunningTasks, now time.Time) {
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

// listRunning returns the reported tasks that the sweep expects from their pilots, and forgets the ended
// tasks that it no longer expects. It runs on the loop of the launcher's node.
func (s *sweepRun) listRunning(d *sweep.Dispatcher) []control.RunningTask {
	unrecorded := s.unrecorded()
	w := &s.watcher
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
				Task:    s.tasks.Number(int(key.index)),
				Site:    p.site,
				Host:    p.host,
				Started: t.started,
				Ended:   ended || collected,
			})
		}
	}
	return list
}

// unrecorded returns the pilot of each attempt whose results have arrived, but whose event has not been emitted.
func (s *sweepRun) unrecorded() map[taskAttempt]wire.NodeID {
	s.mu.Lock()
	events := slices.Concat(s.applying, s.queue)
	s.mu.Unlock()
	pilots := make(map[taskAttempt]wire.NodeID)
	for _, e := range events {
		done, ok := e.(core.TasksDone)
		if !ok {
			continue
		}
		pilot := done.Bundle.Of
		if pilot.IsZero() {
			pilot = done.Peer.ID
		}
		for _, t := range done.Bundle.Ended {
			pilots[taskAttempt{t.Index, t.Attempt}] = pilot
		}
	}
	return pilots
}

// tail implements [control.RunActions].Tail.
func (s *sweepRun) tail(ctx context.Context, request control.TailRequest) (control.Tail, error) {
	index := s.tasks.Index(request.Task)
	if index < 0 {
		return control.Tail{}, nil
	}
	want := wire.TailWanted{Job: s.j.jobID, Index: uint32(index), Stderr: request.Stream == record.Stderr}
	var pilot wire.Peer
	ok, err := s.withDispatcher(ctx, func(n *core.Node, d *sweep.Dispatcher) {
		if id, attempt, ok := d.Assignment(want.Index); ok {
			pilot = n.Describe(id)
			want.Attempt = attempt
		}
	})
	if !ok || pilot.ID.IsZero() {
		return control.Tail{}, err
	}
	reply, err := transport.Call[wire.Tail](ctx, s.j.agent, pilot.ID, wire.StreamTail, &want)
	if err != nil && ctx.Err() != nil {
		return control.Tail{}, fmt.Errorf("cannot read the output of task %d, because host %s does not answer", request.Task, pilot.Name)
	}
	if err != nil {
		return control.Tail{}, fmt.Errorf("read the output of task %d on %s: %w", request.Task, pilot.Name, err)
	}
	return control.Tail(*reply), nil
}
