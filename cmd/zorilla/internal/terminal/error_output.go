package terminal

import (
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Numbers of bytes that an errorOutput retains.
const (
	runTailSize    = 4 << 10 // of all workers together
	workerTailSize = 1 << 10 // of each stream of a worker
)

// errorOutput retains the output that may explain why workers or tasks have failed. The zero value is empty.
type errorOutput struct {
	stderr  []byte                   // the end of the standard error of all workers and tasks
	causes  []byte                   // the last causes of failure that were not in standard error, one in each line
	workers map[int]tasks.OutputEnds // by rank, the output of the present attempt
}

// appendTail appends p to tail, and keeps only the last size bytes.
func appendTail(tail, p []byte, size int) []byte {
	tail = append(tail, p[max(0, len(p)-size):]...)
	if n := len(tail) - size; n > 0 {
		tail = append(tail[:0], tail[n:]...)
	}
	return tail
}

func (e *errorOutput) write(o record.OutputWritten) {
	if o.Stream == record.Stderr {
		e.stderr = appendTail(e.stderr, o.Data, runTailSize)
	}
	if o.Task { // its event has the cause
		return
	}

	ends := e.workers[o.Rank]
	if o.Stream == record.Stderr {
		ends.Stderr = appendTail(ends.Stderr, o.Data, workerTailSize)
	} else {
		ends.Stdout = appendTail(ends.Stdout, o.Data, workerTailSize)
	}
	if e.workers == nil {
		e.workers = make(map[int]tasks.OutputEnds)
	}
	e.workers[o.Rank] = ends
}

// observe handles an event other than output.
func (e *errorOutput) observe(event record.EventData) {
	switch d := event.(type) {
	case record.WorkerChanged:
		if d.State == record.WorkerGranted {
			delete(e.workers, d.Rank)
		}
		if hasFailed := d.Exit != nil && *d.Exit != 0; hasFailed && d.State == record.WorkerDone {
			e.addCause(e.causeInStdout(d.Rank))
		}
	case record.TasksEnded:
		for _, t := range d.Tasks {
			if t.Code == "" && !t.FromStderr {
				e.addCause(t.Reason)
			}
		}
	}
}

func (e *errorOutput) addCause(line string) {
	if line != "" {
		e.causes = appendTail(e.causes, []byte("\n"+line), runTailSize)
	}
}

// causeInStdout returns the end of a worker's standard output, or "" if the worker has written to standard error.
func (e *errorOutput) causeInStdout(rank int) string {
	ends := e.workers[rank]
	if !ends.UsesStdout() {
		return ""
	}
	return ends.Cause()
}
