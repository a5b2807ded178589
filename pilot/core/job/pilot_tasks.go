package job

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A TaskQueue connects the [sweep.Queue] of a pilot to the job's primary. Its methods do nothing if the job is not a
// sweep.
type TaskQueue struct {
	leadership *Leadership
	queue      *sweep.Queue // nil if the job is not a sweep, or was closed
}

// Receive handles a message in which a sweep's primary assigns or recalls tasks, or acknowledges results.
func (q *TaskQueue) Receive(now mono.Instant, m *wire.Tasks, fx *Effects) {
	q.withQueue(fx, func(sx *sweep.Effects) { q.queue.Tasks(now, m, sx) })
}

// withQueue calls do, which operates on the task queue, and sends its reports. It does nothing if the
// job is not a sweep.
func (q *TaskQueue) withQueue(fx *Effects, do func(sx *sweep.Effects)) {
	if q.queue == nil {
		return
	}

	do(&fx.Effects)
	for _, r := range fx.Reports {
		fx.send(q.leadership.primary, r)
	}
	fx.Reports = nil
}

// Recall withdraws the tasks that have not started, because the pilot is leaving. It reports whether the
// job is a sweep whose workers are now idle.
func (q *TaskQueue) Recall(why wire.Reason, fx *Effects) bool {
	q.withQueue(fx, func(sx *sweep.Effects) { q.queue.Drain(why, sx) })
	return q.queue != nil && q.queue.Idle()
}

// Return withdraws the tasks that have not started. Unlike [TaskQueue.Recall], it does not affect later batches.
func (q *TaskQueue) Return(fx *Effects) {
	q.withQueue(fx, func(sx *sweep.Effects) { q.queue.Recall(sx) })
}

// Cancel calls [sweep.Queue.Cancel].
func (q *TaskQueue) Cancel(tasks []wire.Range, fx *Effects) {
	q.withQueue(fx, func(sx *sweep.Effects) { q.queue.Cancel(tasks, sx) })
}

// IsSweep reports whether the job is a sweep that is still active on this pilot.
func (q *TaskQueue) IsSweep() bool { return q.queue != nil }

func (q *TaskQueue) joining() bool { return q.queue != nil && q.queue.Joining() }

// TasksExited records the tasks of a delayed bundle; see [sweep.Queue.Exited].
func (p *Pilot) TasksExited(now mono.Instant, seq uint64, count int, fx *Effects) {
	p.Tasks.withQueue(fx, func(sx *sweep.Effects) { p.Tasks.queue.Exited(now, seq, count, sx) })
}

// TasksEnded records the executor's next bundle of task results.
func (p *Pilot) TasksEnded(now mono.Instant, b wire.Bundle, fx *Effects) {
	p.Tasks.withQueue(fx, func(sx *sweep.Effects) { p.Tasks.queue.Ended(now, b, sx) })
}
