package sweep

import "github.com/zorilla-grid/zorilla/overlay/wire"

// failed reports whether t has ended unsuccessfully.
func (t *task) failed() bool {
	return t.state >= taskCollecting && (t.status != 0 || t.reason != wire.ExitProgram)
}

// uncountFailure removes task i from the count of failures, if the task has failed.
func (d *Dispatcher) uncountFailure(i uint32) {
	if d.tasks[i].failed() {
		d.fails--
	}
}

// Unanswered returns the number of tasks that wait or are assigned. Unlike [Dispatcher.Summary], it does not
// visit every task.
func (d *Dispatcher) Unanswered() int {
	n := d.waiting()
	for _, p := range d.active {
		n += p.assigned
	}
	return n
}

// Summary counts the tasks of a sweep by state.
type Summary struct {
	Tasks      int // total number of tasks to run
	Waiting    int // waiting for a pilot
	Assigned   int // assigned to pilots
	Collecting int // ended, with results being collected
	Done       int // delivered, including failed tasks
	GivenUp    int // given up without a result
	Failed     int // ended unsuccessfully
}

// Summary returns the progress of the sweep.
func (d *Dispatcher) Summary() Summary {
	s := Summary{Waiting: d.waiting(), Failed: d.fails}
	for i := range d.tasks {
		switch d.tasks[i].state {
		case taskExcluded:
			continue
		case taskAssigned:
			s.Assigned++
		case taskCollecting:
			s.Collecting++
		case taskDone:
			s.Done++
		case taskGivenUp:
			s.GivenUp++
		}
		s.Tasks++
	}
	return s
}

// Status returns the common exit status of the tasks whose program failed. It is 1 if their statuses
// differ, and 0 if there are no such tasks. limit reports whether a task was killed for exceeding its wall
// time.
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
