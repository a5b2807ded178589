package terminal

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

const (
	maxFailures = 20 // number of different failures of tasks that are reported
	maxRanges   = 8  // number of tasks or ranges of tasks that a count names
)

// taskFailures groups the failed tasks of a sweep, so that each failure is printed once. The zero value is empty.
type taskFailures struct {
	examples []record.TaskEnded // the first task of each group; at most maxFailures
	failed   map[int]failedTask // by number, the tasks whose newest attempt has failed
}

type failedTask struct {
	site string
	like int // index of the earlier example that has failed in the same way, or -1
}

// A novelty says how a failure compares with the earlier ones.
type novelty int

const (
	newFailure      novelty = iota
	repeatedFailure         // an example has failed in the same way
	excessFailure           // the failure is new, but there are too many examples
)

// add records a failed task.
func (f *taskFailures) add(site string, t record.TaskEnded) novelty {
	like := slices.IndexFunc(f.examples, func(e record.TaskEnded) bool { return t.Signature != "" && e.Signature == t.Signature })
	if f.failed == nil {
		f.failed = make(map[int]failedTask)
	}
	f.failed[t.Task] = failedTask{site, like}

	switch {
	case like >= 0:
		return repeatedFailure
	case len(f.examples) == maxFailures:
		return excessFailure
	}
	f.examples = append(f.examples, t)
	return newFailure
}

// forget removes tasks that run again or have succeeded.
func (f *taskFailures) forget(numbers ...int) {
	for _, n := range numbers {
		delete(f.failed, n)
	}
}

// shownStderr returns the form in which a piece of a task's standard error is shown. It is empty for a repeated failure.
func (f *taskFailures) shownStderr(number int, data []byte) []byte {
	switch t, hasFailed := f.failed[number]; {
	case !hasFailed:
		return data
	case t.like >= 0:
		return nil
	}
	return []byte(project.RelativePaths(string(data)))
}

// counts returns a line for each group that has more tasks than its example.
func (f *taskFailures) counts() (lines []string) {
	for i, example := range f.examples {
		var numbers []int
		var sites []string
		for number, t := range f.failed {
			if t.like == i && number != example.Task {
				numbers = append(numbers, number)
				sites = append(sites, t.site)
			}
		}
		if len(numbers) == 0 {
			continue
		}

		slices.Sort(sites)
		ranges := strings.Split(tasks.Ranges(numbers), ",")
		if len(ranges) > maxRanges {
			ranges = append(ranges[:maxRanges], "...")
		}
		lines = append(lines, fmt.Sprintf("%d more %s failed like task %d, at %s: %s",
			len(numbers), format.Plural(len(numbers), "task"), example.Task, format.SomeOf(slices.Compact(sites)), strings.Join(ranges, ",")))
	}
	return lines
}
