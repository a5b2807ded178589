package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// tasks is the queue of a sweep's tasks that this pilot has received and not yet started. The job's
// workers take them one at a time.
type tasks struct {
	results   *bundles
	kept      keptInputs
	running   runningTasks
	cancelled cancelledTasks
	ctx       context.Context // context for all work on these tasks
	cancel    context.CancelFunc

	inputMemory *semaphore.Weighted // see [maxInputMemory]

	mu      sync.Mutex
	waiting []waitingTasks // the queued tasks, in the order in which they are to run
	more    chan struct{}  // closed to wake the waiting workers; nil if none waits
	file    *os.File       // the file with the tasks' arguments; nil until a worker has the job's files
	table   *sweep.Table
	workers map[wire.Key]bool // workers that take tasks; true once the worker has had a task
	surplus []wire.Key        // workers that must exit instead of starting another task
	pace    taskPace
	full    bool // the backlog holds tasks back, and [tasks.awaitSpace] is running
	quota   int  // limit on workers, or -1 for none; see [core.Quota]
}

// waitingTasks is a range of consecutive tasks in the queue.
type waitingTasks struct {
	wire.Range
	attempt uint32
	resume  bool        // see [wire.Batch.Resume]
	inputs  *taskInputs // nil if the tasks have no inputs of their own
}

// task is one attempt of one task.
type task struct {
	index, attempt uint32
	resume         bool
	inputs         *taskInputs
}

// tasksOf returns the tasks of a job. It is called on the agent's loop.
func (e *Executor) tasksOf(ctx context.Context, job wire.JobID) *tasks {
	s := e.tasks[job]
	if s == nil {
		s = &tasks{workers: make(map[wire.Key]bool), quota: -1, inputMemory: semaphore.NewWeighted(maxInputMemory)}
		s.ctx, s.cancel = context.WithCancel(ctx)
		s.results = newBundles(s.ctx, e, job)
		s.kept.dir = s.results.dir
		e.tasks[job] = s
	}
	return s
}

// applyBatch queues a batch or, for a recall, removes its tasks that have not started. holders are the nodes
// that have the job's files.
func (ts *tasks) applyBatch(h core.TaskBatch, holders []wire.NodeID) {
	var inputs *taskInputs
	if !h.Batch.Root.IsZero() {
		inputs = ts.fetchInputs(&h.Batch, holders)
	}

	ts.mu.Lock()
	defer ts.mu.Unlock()
	if h.Cancel {
		ts.cancelled.add(h.Batch.Ranges)
		ts.giveBack(ts.cancelled.has, cancelledExit)
		return
	}
	if h.Batch.Recall {
		isRecalled := func(i uint32) bool {
			return slices.ContainsFunc(h.Batch.Ranges, func(r wire.Range) bool { return i >= r.First && i-r.First < r.Count })
		}
		ts.giveBack(isRecalled, wire.Exit{Reason: wire.ExitDrained})
		return
	}

	at := len(ts.waiting)
	if h.Batch.First {
		at = 0
	}
	for i, r := range h.Batch.Ranges {
		ts.waiting = slices.Insert(ts.waiting, at+i, waitingTasks{r, h.Batch.Attempt, h.Batch.Resume, inputs})
	}
	ts.wake()
}

// giveBack removes the matching tasks from the queue, and answers them with exit. ts.mu must be held.
func (ts *tasks) giveBack(matches func(index uint32) bool, exit wire.Exit) {
	for _, t := range ts.recall(matches) {
		ts.ended(t, wire.TaskEnd{Exit: exit}, taskResult{})
	}
	if len(ts.waiting) == 0 {
		ts.results.idle()
	}
}

// setQuota sets the number of workers that may continue to take tasks.
func (ts *tasks) setQuota(workers int) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.quota = workers
	ts.wake()
}

// dismiss makes a worker exit after its current task.
func (ts *tasks) dismiss(worker wire.Key) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.surplus = append(ts.surplus, worker)
	ts.wake()
}

// leave notes that a worker takes no more tasks.
func (ts *tasks) leave(worker wire.Key) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	delete(ts.workers, worker)
	ts.surplus = slices.DeleteFunc(ts.surplus, func(k wire.Key) bool { return k == worker })
}

// wake wakes the workers that wait for a task. ts.mu must be held.
func (ts *tasks) wake() {
	if ts.more != nil {
		close(ts.more)
		ts.more = nil
	}
}

// endsBefore reports whether task i of next directly follows w, with the same attempt and inputs.
func (w waitingTasks) endsBefore(i uint32, next waitingTasks) bool {
	sameAttempt := w.attempt == next.attempt && w.resume == next.resume
	return sameAttempt && w.inputs == next.inputs && w.First+w.Count == i
}

// recall removes the matching tasks from the queue and returns them.
func (ts *tasks) recall(matches func(index uint32) bool) (taken []task) {
	var remaining []waitingTasks
	for _, w := range ts.waiting {
		for i := w.First; i < w.First+w.Count; i++ {
			if matches(i) {
				taken = append(taken, task{i, w.attempt, w.resume, w.inputs})
			} else if n := len(remaining); n > 0 && remaining[n-1].endsBefore(i, w) {
				remaining[n-1].Count++
			} else {
				remaining = append(remaining, waitingTasks{wire.Range{First: i, Count: 1}, w.attempt, w.resume, w.inputs})
			}
		}
	}

	ts.waiting = remaining
	return taken
}

// errOverQuota means that a worker must exit, because its job has more workers than its quota.
var errOverQuota = errors.New("the slot was given to another job")

// next waits for a task to run. It returns an error when ctx ends, and errOverQuota when the job has more
// workers than its quota. A new worker may take one waiting task despite the quota. Otherwise jobs whose
// workers start slowly would replace each other's workers without running any task.
func (ts *tasks) next(ctx context.Context, worker wire.Key) (task, error) {
	for ctx.Err() == nil {
		isShort := ts.results.backlog.blocker() != nil

		ts.mu.Lock()
		if isShort && !ts.full {
			ts.full = true
			ts.results.x.running.Go(ts.awaitSpace)
		}
		mayStart := len(ts.waiting) > 0 && !isShort

		worked := ts.workers[worker]
		ts.workers[worker] = worked || mayStart
		overQuota := ts.quota >= 0 && len(ts.workers) > ts.quota
		hadTurn := worked || !mayStart
		if (overQuota && hadTurn) || slices.Contains(ts.surplus, worker) {
			delete(ts.workers, worker)
			ts.mu.Unlock()
			return task{}, errOverQuota
		}

		if mayStart {
			w := &ts.waiting[0]
			t := task{w.First, w.attempt, w.resume, w.inputs}
			w.First = w.First + 1
			w.Count = w.Count - 1
			if w.Count == 0 {
				ts.waiting = ts.waiting[1:]
			}
			ts.mu.Unlock()
			return t, nil
		}

		if ts.more == nil {
			ts.more = make(chan struct{})
		}
		more := ts.more
		ts.mu.Unlock()

		ts.results.idle()
		select {
		case <-more:
		case <-ctx.Done():
		}
	}
	return task{}, context.Cause(ctx)
}

// awaitSpace waits until the backlog lets tasks start again, and wakes the workers. Meanwhile the core knows that the
// disk is full, and may dismiss them.
func (ts *tasks) awaitSpace() {
	results := ts.results
	report := func(full bool) {
		results.x.Agent.Do(func(now mono.Instant, n *core.Node) {
			if ts.ctx.Err() == nil { // otherwise the job was dropped, and may have returned with a new queue
				n.SetDiskFull(now, results.job, full)
			}
		})
	}
	report(true)
	results.backlog.await(ts.ctx, results.idle)
	report(false)

	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.full = false
	ts.wake()
}

// ran records that a task's program has run for the given time.
func (ts *tasks) ran(took time.Duration) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.pace.add(time.Now(), took)
}

// ended adds the exit and the results of a task to the open bundle.
func (ts *tasks) ended(t task, end wire.TaskEnd, result taskResult) {
	if t.inputs != nil {
		t.inputs.release(ts.results.log)
	}
	end.Index = t.index
	end.Attempt = t.attempt
	ts.results.add(end, result)
}

// open opens the file with the tasks' arguments, unless it is already open.
func (ts *tasks) open(root *os.Root, path string) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.table != nil {
		return nil
	}

	f, err := disk.FS{Dir: root}.OpenRegular(path)
	if err != nil {
		return fmt.Errorf("open the task table: %w", err)
	}

	info, err := f.Stat()
	if err == nil {
		ts.table, err = sweep.OpenTable(f, info.Size())
	}
	if err != nil {
		f.Close()
		return fmt.Errorf("open the task table: %w", err)
	}
	ts.file = f
	return nil
}

// backlog returns the number of queued tasks, and the usual time between the ends of two tasks. While no task ends, that
// time grows.
func (ts *tasks) backlog() (waiting int, interval time.Duration) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, w := range ts.waiting {
		waiting += int(w.Count)
	}
	if ts.pace.last.IsZero() {
		return waiting, time.Hour
	}
	return waiting, max(ts.pace.interval, time.Since(ts.pace.last))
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
func (ts *tasks) close() error {
	ts.cancel()
	ts.mu.Lock()
	file := ts.file
	ts.mu.Unlock()
	err := ts.results.close()
	if file != nil {
		err = errors.Join(err, file.Close())
	}
	return err
}

// dropTasks removes the task queue of a job. It is called on the agent's loop.
func (e *Executor) dropTasks(job wire.JobID) {
	s := e.tasks[job]
	if s == nil {
		return
	}
	delete(e.tasks, job)
	e.running.Go(func() {
		if err := s.close(); err != nil {
			e.Log.Warn("cannot remove task results", "job", job.Short(), "error", err)
		}
	})
}
