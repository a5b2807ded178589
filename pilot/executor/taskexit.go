package executor

import (
	"bytes"
	"context"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// classifyTask decides whether a task's exit is the program's own, or was caused by its memory limit or by the host.
// The arguments exit and runErr are the results of runTask, and start is the state of the backlog before it.
//
// A task whose results cannot be trusted gets [wire.ExitDrained], and is queued again. If lost is not nil, the same would
// happen to the worker's further tasks, so the worker must be replaced.
func classifyTask(ctx context.Context, w workerSettings, l *taskLaunch, exit wire.Exit, runErr error, start backlogMark) (_ wire.Exit, lost error) {
	stderr := &l.slot.outputs.stderr
	starved := l.attempt.tasks.results.backlog.starved(start, runErr != nil || !exit.OK(), stderr)
	lost = checkLower(ctx, w)
	failedByItself := exit.Code != 0 && exit.Why.IsZero()
	heapCanGrow := w.program.MaxMemory > 0 && !w.fixedHeap

	if purged := l.findPurged(w); purged != nil {
		l.lostInputs = purged
		lost = errPurged
	}

	switch {
	case l.lostInputs != nil && ctx.Err() == nil: // the markers of a job that has ended are removed too
		l.x.files.purges.note()
		exit = l.lostInputs.taskExit()
	case starved || lost != nil || l.lostInputs != nil:
		exit = wire.Exit{Reason: wire.ExitDrained}
	case failedByItself && heapCanGrow && filledJavaHeap(stderr):
		exit.Why = wire.Reason{Code: wire.ReasonOverMemory, Total: w.program.Memory}
	}
	return exit, lost
}

// classifyKilled returns the exit of a task whose worker was killed for the given reason. If the job is being stopped, a
// task that has run keeps its results. Otherwise the task runs again, unless it had reached its time limit before.
func classifyKilled(exit wire.Exit, reason wire.Reason) wire.Exit {
	jobStops := reason.Code == wire.ReasonJobEnded
	switch {
	case exit.Reason == wire.ExitLimit:
		return exit
	case jobStops && exit.Reason == wire.ExitProgram: // the task has ended just before the signal
		return exit
	case jobStops && exit.Reason == wire.ExitKilled:
		exit.Why = reason
		return exit
	}
	return wire.Exit{Reason: wire.ExitDrained}
}

// filledJavaHeap reports whether Java has run out of heap space. The heap is smaller than the memory limit, so
// Java stops before it can be killed.
func filledJavaHeap(stderr *taskStream) bool {
	tail, _ := stderr.tail()
	return bytes.Contains(tail, []byte("java.lang.OutOfMemoryError: Java heap space")) ||
		bytes.Contains(tail, []byte("java.lang.OutOfMemoryError: GC overhead limit exceeded"))
}
