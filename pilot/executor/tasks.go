package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// tasks is the queue of a sweep's tasks that this pilot has received and not yet started. The job's
// workers take them one at a time.
type tasks struct {
	results *bundles
	kept    keptInputs
	running runningTasks
	ctx     context.Context // context for all work on these tasks
	cancel  context.CancelFunc

	mu      sync.Mutex
	waiting []waitingTasks // the queued tasks, in the order in which they are to run
	more    chan struct{}  // closed to wake the waiting workers; nil if none waits
	file    *os.File       // the file with the tasks' arguments; nil until a worker has the job's files
	table   *sweep.Table
	workers map[wire.Key]bool // workers that take tasks; true once the worker has had a task
	pace    taskPace
	quota   int // limit on workers, or -1 for none; see [core.Quota]
}

// waitingTasks is a range of consecutive tasks in the queue.
type waitingTasks struct {
	wire.Range
	attempt uint32
	inputs  *taskInputs // nil if the tasks have no inputs of their own
}

// task is one attempt of one task.
type task struct {
	index, attempt uint32
	inputs         *taskInputs
}

// tasksOf returns the tasks of a job. It is called on the agent's loop.
func (x *Executor) tasksOf(ctx context.Context, job wire.JobID) *tasks {
	s := x.tasks[job]
	if s == nil {
		s = &tasks{workers: make(map[wire.Key]bool), quota: -1}
		s.ctx, s.cancel = context.WithCancel(ctx)
		s.results = newBundles(s.ctx, x, job)
		s.kept.dir = s.results.dir
		x.tasks[job] = s
	}
	return s
}

// applyBatch queues a batch or, for a recall, removes its tasks that have not started. holders are the nodes
// that have the job's files.
func (s *tasks) applyBatch(h core.TaskBatch, holders []wire.NodeID) {
	var inputs *taskInputs
	if !h.Batch.Root.IsZero() {
		inputs = s.fetchInputs(&h.Batch, holders)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if h.Batch.Recall {
		for _, t := range s.recall(h.Batch.Ranges) {
			s.ended(t, wire.TaskEnd{Exit: wire.Exit{Reason: wire.ExitDrained}}, taskResult{})
		}
		if len(s.waiting) == 0 {
			s.results.idle()
		}
		return
	}

	at := len(s.waiting)
	if h.Batch.First {
		at = 0
	}
	for i, r := range h.Batch.Ranges {
		s.waiting = slices.Insert(s.waiting, at+i, waitingTasks{r, h.Batch.Attempt, inputs})
	}
	s.wake()
}

// setQuota sets the number of workers that may continue to take tasks.
func (s *tasks) setQuota(workers int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.quota = workers
	s.wake()
}

// leave notes that a worker takes no more tasks.
func (s *tasks) leave(worker wire.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.workers, worker)
}

// wake wakes the workers that wait for a task. s.mu must be held.
func (s *tasks) wake() {
	if s.more != nil {
		close(s.more)
		s.more = nil
	}
}

// endsBefore reports whether task i of next directly follows w, with the same attempt and inputs.
func (w waitingTasks) endsBefore(i uint32, next waitingTasks) bool {
	return w.attempt == next.attempt && w.inputs == next.inputs && w.First+w.Count == i
}

// recall removes the tasks in ranges from the queue and returns them.
func (s *tasks) recall(ranges []wire.Range) (taken []task) {
	var remaining []waitingTasks
	for _, w := range s.waiting {
		for i := w.First; i < w.First+w.Count; i++ {
			if slices.ContainsFunc(ranges, func(r wire.Range) bool { return i >= r.First && i-r.First < r.Count }) {
				taken = append(taken, task{i, w.attempt, w.inputs})
			} else if n := len(remaining); n > 0 && remaining[n-1].endsBefore(i, w) {
				remaining[n-1].Count++
			} else {
				remaining = append(remaining, waitingTasks{wire.Range{First: i, Count: 1}, w.attempt, w.inputs})
			}
		}
	}

	s.waiting = remaining
	return taken
}

// errOverQuota means that a worker must exit, because its job has more workers than its quota.
var errOverQuota = errors.New("the slot was given to another job")

// next waits for a task to run. It returns an error when ctx ends, and errOverQuota when the job has more
// workers than its quota. A new worker may take one waiting task despite the quota. Otherwise jobs whose
// workers start slowly would replace each other's workers without running any task.
func (s *tasks) next(ctx context.Context, worker wire.Key) (task, error) {
	for ctx.Err() == nil {
		s.results.backlog.await(ctx, s.results.idle)

		s.mu.Lock()
		worked := s.workers[worker]
		s.workers[worker] = worked || len(s.waiting) > 0
		overQuota := s.quota >= 0 && len(s.workers) > s.quota
		if overQuota && (worked || len(s.waiting) == 0) {
			delete(s.workers, worker)
			s.mu.Unlock()
			s.results.idle()
			return task{}, errOverQuota
		}

		if len(s.waiting) > 0 {
			w := &s.waiting[0]
			t := task{w.First, w.attempt, w.inputs}
			w.First, w.Count = w.First+1, w.Count-1
			if w.Count == 0 {
				s.waiting = s.waiting[1:]
			}
			s.mu.Unlock()
			return t, nil
		}

		if s.more == nil {
			s.more = make(chan struct{})
		}
		more := s.more
		s.mu.Unlock()

		s.results.idle()
		select {
		case <-more:
		case <-ctx.Done():
		}
	}
	return task{}, context.Cause(ctx)
}

// ran records that a task's program has run for the given time.
func (s *tasks) ran(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pace.add(time.Now(), took)
}

// ended adds the exit and the results of a task to the open bundle.
func (s *tasks) ended(t task, end wire.TaskEnd, result taskResult) {
	if t.inputs != nil {
		if err := t.inputs.ended(); err != nil {
			s.results.log.Warn("cannot remove per-task input files", "error", err)
		}
	}
	end.Index, end.Attempt = t.index, t.attempt
	s.results.add(end, result)
}

// open opens the file with the tasks' arguments, unless it is already open.
func (s *tasks) open(root *os.Root, path string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.table != nil {
		return nil
	}

	f, err := disk.FS{Dir: root}.OpenRegular(path)
	if err != nil {
		return fmt.Errorf("open the task table: %w", err)
	}

	info, err := f.Stat()
	if err == nil {
		s.table, err = sweep.OpenTable(f, info.Size())
	}
	if err != nil {
		f.Close()
		return fmt.Errorf("open the task table: %w", err)
	}
	s.file = f
	return nil
}

// backlog returns the number of queued tasks, and the usual time between the ends of two tasks. While no task ends, that
// time grows.
func (s *tasks) backlog() (waiting int, interval time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.waiting {
		waiting += int(w.Count)
	}
	if s.pace.last.IsZero() {
		return waiting, time.Hour
	}
	return waiting, max(s.pace.interval, time.Since(s.pace.last))
}

// A taskPace is a moving average of the time between the ends of tasks.
type taskPace struct {
	last     time.Time
	interval time.Duration
}

// add records the end of a task that has run for the given time.
func (p *taskPace) add(now time.Time, took time.Duration) {
	const samples = 16
	if p.last.IsZero() {
		p.interval = took
	} else {
		p.interval += (now.Sub(p.last) - p.interval) / samples
	}
	p.last = now
}

// close removes the tasks' results and closes the file with their arguments. The job's workers must have
// ended.
func (s *tasks) close() error {
	s.cancel()
	s.mu.Lock()
	file := s.file
	s.mu.Unlock()
	err := s.results.close()
	if file != nil {
		err = errors.Join(err, file.Close())
	}
	return err
}

// dropTasks removes the task queue of a job. It is called on the agent's loop.
func (x *Executor) dropTasks(job wire.JobID) {
	s := x.tasks[job]
	if s == nil {
		return
	}
	delete(x.tasks, job)
	x.running.Go(func() {
		if err := s.close(); err != nil {
			x.Log.Warn("cannot remove task results", "job", job.Short(), "error", err)
		}
	})
}
