package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Only the pilots know which of their tasks have started. While clients ask for the running tasks, the
// launcher keeps a stream open to each pilot, on which the pilot sends its list when that changes. A new
// stream for each request would cost a TLS handshake for every pilot behind a hub.
const (
	watchIdle     = 10 * time.Second       // the streams are closed after this long without a request
	firstListWait = 200 * time.Millisecond // how long a request waits for the pilots that it is the first to ask
	maxOpening    = 64                     // streams that are opened concurrently
	slowOpening   = time.Second            // time after which an unresponsive pilot no longer counts towards maxOpening
)

// watchBackoff paces the attempts to open the stream to one pilot.
var watchBackoff = backoff.Policy{First: 250 * time.Millisecond, Max: 10 * time.Second}

// A taskWatcher caches the running tasks that the pilots of a sweep have reported.
type taskWatcher struct {
	mu      sync.Mutex
	pilots  map[wire.NodeID]*watchedPilot // nil until the first request
	idle    *time.Timer                   // closes the streams
	opening chan struct{}                 // semaphore that enforces maxOpening
	closed  bool
	streams sync.WaitGroup
}

// A watchedPilot holds the tasks that one pilot has reported. [taskWatcher].mu guards its fields.
type watchedPilot struct {
	site, host string
	stop       context.CancelFunc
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
	var asked []<-chan struct{}
	ok, err := s.withDispatcher(ctx, func(n *core.Node, d *sweep.Dispatcher) { asked = s.watchPilots(n, d.Pilots()) })
	if !ok {
		return nil, err
	}
	waiting, cancel := context.WithTimeout(ctx, firstListWait)
	defer cancel()
	for _, answered := range asked {
		select {
		case <-answered:
		case <-waiting.Done():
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

// watchPilots opens the missing streams to the active pilots, and forgets other pilots that have no tasks
// left. For each new stream it returns a channel that is closed at the first answer or failure.
func (s *sweepRun) watchPilots(n *core.Node, active []wire.NodeID) (asked []<-chan struct{}) {
	w := &s.watcher
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil
	}
	if w.pilots == nil {
		w.pilots = make(map[wire.NodeID]*watchedPilot)
		w.opening = make(chan struct{}, maxOpening)
		w.idle = time.AfterFunc(watchIdle, w.forget)
	}
	w.idle.Reset(watchIdle)
	isActive := make(map[wire.NodeID]bool, len(active))
	for _, id := range active {
		isActive[id] = true
		if w.pilots[id] != nil {
			continue
		}
		peer := n.Describe(id)
		ctx, stop := context.WithCancel(s.j.work)
		p := &watchedPilot{site: peer.Site, host: peer.Name, stop: stop, tasks: make(map[taskAttempt]watchedTask)}
		w.pilots[id] = p
		answered := make(chan struct{})
		asked = append(asked, answered)
		w.streams.Go(func() { s.watchPilot(ctx, id, p, sync.OnceFunc(func() { close(answered) })) })
	}
	for id, p := range w.pilots {
		if !isActive[id] && len(p.tasks) == 0 {
			p.stop()
			delete(w.pilots, id)
		}
	}
	return asked
}

// watchPilot receives the lists of one pilot until ctx ends. It calls answered after each list or failure.
func (s *sweepRun) watchPilot(ctx context.Context, id wire.NodeID, p *watchedPilot, answered func()) {
	var delay time.Duration
	for {
		err := s.receiveLists(ctx, id, func(list *wire.RunningTasks) {
			s.watcher.update(p, list, time.Now())
			answered()
			delay = 0
		})
		answered()
		delay = watchBackoff.Next(delay)
		if !backoff.Sleep(ctx, delay) {
			return
		}
		s.j.log.Debug("asking a pilot for its running tasks again", "peer", id.Short(), "error", err)
	}
}

// receiveLists opens a stream to a pilot and calls f with each list, until the stream fails or ctx ends.
func (s *sweepRun) receiveLists(ctx context.Context, id wire.NodeID, f func(*wire.RunningTasks)) error {
	select {
	case s.watcher.opening <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	release := sync.OnceFunc(func() { <-s.watcher.opening })
	slow := time.AfterFunc(slowOpening, release)
	stream, err := transport.Send(ctx, s.j.agent, id, wire.StreamRunningTasks, &s.j.jobID)
	slow.Stop()
	release()
	if err != nil {
		return err
	}
	defer stream.Reset()
	for {
		list, err := transport.Receive[wire.RunningTasks](ctx, stream, wire.StreamRunningTasks)
		if err != nil {
			return err
		}
		f(list)
		// The pause limits the work that a hostile pilot can cause.
		if !backoff.Sleep(ctx, wire.RunningTasksInterval/2) {
			return ctx.Err()
		}
	}
}

// update stores a pilot's list, which arrived at the time now.
func (w *taskWatcher) update(p *watchedPilot, list *wire.RunningTasks, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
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
	w.mu.Lock()
	defer w.mu.Unlock()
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

// forget closes the streams and empties the cache. The next request opens them again.
func (w *taskWatcher) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.pilots {
		p.stop()
	}
	clear(w.pilots)
}

// close closes the streams for good, and waits for their goroutines.
func (w *taskWatcher) close() {
	w.mu.Lock()
	w.closed = true
	if w.idle != nil {
		w.idle.Stop()
	}
	w.mu.Unlock()
	w.forget()
	w.streams.Wait()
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
