package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Unanswered returns the number of tasks that wait or are assigned. Unlike [Dispatcher.Summary], it does not
// visit every task.
func (s *state) Unanswered() int {
	n := s.waiting() + s.withheld.n
	for _, p := range s.active {
		n += p.assigned
	}
	return n
}

// Stalled returns the tasks that a silent node may be running, in ascending order. It returns nil while other tasks wait,
// because the stalled ones then delay nothing.
func (s *state) Stalled() (list []uint32) {
	hasSilentTasks := func(p *pilot) bool { return p.silent && !p.guest && p.assigned > 0 }
	hasStalled := s.withheld.n > 0 || slices.ContainsFunc(s.active, hasSilentTasks)
	if !hasStalled || s.waiting() > 0 || !s.stopped.IsZero() {
		return nil
	}

	for i := range uint32(len(s.tasks)) {
		t := &s.tasks[i]
		if s.withheld.has(i) || (t.state == taskAssigned && hasSilentTasks(s.pilots[t.pilot])) {
			list = append(list, i)
		}
	}
	return list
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
func (s *state) Summary() Summary {
	sum := Summary{Waiting: s.waiting() + s.withheld.n, Failed: s.fails}
	for i := range s.tasks {
		switch s.tasks[i].state {
		case taskExcluded:
			continue
		case taskAssigned:
			sum.Assigned++
		case taskCollecting:
			sum.Collecting++
		case taskDone:
			sum.Done++
		case taskGivenUp:
			sum.GivenUp++
		}
		sum.Tasks++
	}
	return sum
}

// Status returns the common exit status of the tasks whose program failed. It is 1 if their statuses
// differ, and 0 if there are no such tasks. limit reports whether a task was killed for exceeding its wall
// time.
func (s *state) Status() (status int, limit bool) {
	for i := range s.tasks {
		t := &s.tasks[i]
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
