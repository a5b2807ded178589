package sweep

import "github.com/zorilla-grid/zorilla/overlay/wire"

// failed reports whether a task has ended, and not well.
func (t *task) failed() bool {
	return t.state >= taskComing && (t.status != 0 || t.reason != wire.ExitProgram)
}

// forgive lets the failure of a task, if it is one, count no more.
func (d *Dispatcher) forgive(i uint32) {
	if d.tasks[i].failed() {
		d.fails--
	}
}

// Summary says how many of a sweep's tasks are where.
type Summary struct {
	Tasks   int // to be run in all
	Waiting int // for a pilot
	Given   int // to pilots
	Coming  int // ended, their results are on their way
	Done    int // at home, failed ones included
	GivenUp int // which have no result
	Failed  int // of those that ended
}

// Summary returns how far the sweep is.
func (d *Dispatcher) Summary() Summary {
	s := Summary{Waiting: d.wait.n, Failed: d.fails}
	for i := range d.tasks {
		switch d.tasks[i].state {
		case taskOut:
			continue
		case taskGiven:
			s.Given++
		case taskComing:
			s.Coming++
		case taskDone:
			s.Done++
		case taskGivenUp:
			s.GivenUp++
		}
		s.Tasks++
	}
	return s
}

// Status returns the exit status of the program in the tasks that failed by its doing: 1 when they
// differ, 0 when there are none. Limit says that one was ended because its wall time was over.
func (d *Dispatcher) Status() (status int, limit bool) {
	for i := range d.tasks {
		t := &d.tasks[i]
		if !t.failed() {
			continue
		}
		limit = limit || t.reason == wire.ExitLimit
		if t.reason != wire.ExitProgram {
			continue
		}
		if status != 0 && status != int(t.status) {
			return 1, limit
		}
		status = int(t.status)
	}
	return status, limit
}
