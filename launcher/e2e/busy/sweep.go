package busy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// A Sweep describes the work of a contender: tasks that sleep.
type Sweep struct {
	Tasks      int
	Seconds    float64         // the duration of a task
	Exceptions map[int]float64 // other durations, by the task's index, which starts at 1

	Minutes   int   // the time limit of a task; zero means that the user gives none
	Cores     int   // of a task; zero means that the user gives none
	MemoryMiB int   // of a task; zero means that the user gives none
	InputSize int64 // bytes of an input that all tasks share; a job array reads it in place, at no cost

	Timeout time.Duration // the time after which a contender is given up
}

// script returns the program of a task. Its argument is the task's index.
func (s Sweep) script() string {
	var text strings.Builder
	text.WriteString("#!/bin/sh\ncase $1 in\n")
	for _, index := range slices.Sorted(maps.Keys(s.Exceptions)) {
		fmt.Fprintf(&text, "%d) sleep %g ;;\n", index, s.Exceptions[index])
	}
	fmt.Fprintf(&text, "*) sleep %g ;;\nesac || exit\n", s.Seconds)
	fmt.Fprintf(&text, "echo $1 $(date +%%s%%N) >>%s\n", taskLog)
	return text.String()
}

// progress returns the number of different tasks that have finished, and the time at which the last of them first did.
func (s *Site) progress(t testing.TB) (tasks int, last time.Time) {
	t.Helper()
	finished := make(map[int]bool)
	for _, line := range s.lines(t, taskLog) {
		var index int
		var nanoseconds int64
		_, err := fmt.Sscan(line, &index, &nanoseconds)
		if err != nil {
			t.Fatalf("the line %q in the log of tasks: %v", line, err)
		}
		if !finished[index] {
			finished[index] = true
			last = time.Unix(0, nanoseconds)
		}
	}
	return len(finished), last
}

// awaitTasks waits until all tasks have finished, and returns the time from began to the end of the last one. If the sweep
// times out, it returns the timeout and an error.
func (s *Site) awaitTasks(t testing.TB, w Sweep, began time.Time) (time.Duration, error) {
	t.Helper()
	for {
		tasks, last := s.progress(t)
		if tasks == w.Tasks {
			return last.Sub(began), nil
		}
		if time.Since(began) > w.Timeout {
			return w.Timeout, s.timeoutError(t, w)
		}
		<-time.After(time.Second)
	}
}

// timeoutError describes the state of a sweep that has timed out, and logs the queue.
func (s *Site) timeoutError(t testing.TB, w Sweep) error {
	t.Helper()
	t.Logf("the queue has:\n%s", s.Head.Run(t, `squeue -a -o '%i %u %T cores=%C limit=%l start=%S %r'`))
	tasks, _ := s.progress(t)
	return fmt.Errorf("timed out with %d of %d tasks finished", tasks, w.Tasks)
}
