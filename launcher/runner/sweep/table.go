package sweep

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A table is the task table in the output directory, with the tasks that this run is to complete. It is safe for
// concurrent use.
type table struct {
	tasks  *tasks.Sweep
	dir    *results.Dir
	out    string       // path of the output directory
	run    []wire.Range // the tasks to run, by index
	before int          // number of tasks that an earlier run completed
}

// number returns the number of the task with the given index, as the user knows it.
func (t *table) number(index uint32) int { return t.tasks.Number(int(index)) }

// dirName returns the name of a task's directory.
func (t *table) dirName(index uint32) string { return tasks.Name(t.number(index)) }

// numbers returns the indices, numbers and ends of tasks.
func (t *table) numbers(ended []wire.TaskEnd) []wire.TaskNumber {
	list := make([]wire.TaskNumber, len(ended))
	for i, e := range ended {
		list[i] = wire.TaskNumber{Index: e.Index, Number: uint32(t.number(e.Index))}
	}
	return list
}

// describe names the tasks with the given indices, as in "tasks 3,7-9".
func (t *table) describe(indices []uint32) string {
	return describeTasks(t.tasks, indices)
}

func describeTasks[T int | uint32](list *tasks.Sweep, indices []T) string {
	numbers := make([]int, len(indices))
	for i, index := range indices {
		numbers[i] = list.Number(int(index))
	}
	return format.Plural(len(numbers), "task") + " " + format.Shortened(tasks.Ranges(numbers), attempt.MaxText)
}

// describeValues returns the values of the task with the given number, as in "lr=0.1 seed=2".
func (t *table) describeValues(number int) string {
	var words []string
	for i, value := range t.tasks.Values(t.tasks.Index(number)) {
		word := shellquote.Readable(value)
		if name := t.tasks.Params[i].Name; name != "" {
			word = name + "=" + word
		}
		words = append(words, word)
	}
	return format.Shortened(record.PublicText(strings.Join(words, " ")), attempt.MaxText)
}

// resultsByRun counts the tasks that are done, by the run that completed them. It returns nil if there are none.
func (t *table) resultsByRun() map[string]record.TaskTotal {
	if t.before == 0 {
		return nil
	}

	byRun := make(map[string]record.TaskTotal)
	for index := range t.tasks.Count() {
		if row := t.dir.Row(index); row.State == tasks.Done {
			sum := byRun[row.Run]
			sum.Tasks++
			sum.Seconds = math.Round((sum.Seconds+row.Seconds)*1e4) / 1e4
			byRun[row.Run] = sum
		}
	}
	return byRun
}

// isDone reports whether the task with the given index is done and its result is on this machine.
func (t *table) isDone(index uint32) bool { return t.dir.Row(int(index)).State == tasks.Done }

// indexOfDir returns the index of the task with the named directory, or -1. IndexOf is like [tasks.Sweep.Index].
func indexOfDir(name string, indexOf func(int) int) int {
	_, digits, _ := strings.Cut(name, "-")
	number, err := strconv.Atoi(digits)
	if err != nil || tasks.Name(number) != name {
		return -1
	}
	return indexOf(number)
}

// isDoneDir is isDone for the name of a task's directory.
func (t *table) isDoneDir(name string) bool {
	index := indexOfDir(name, t.tasks.Index)
	return index >= 0 && t.isDone(uint32(index))
}

// dirsToRun returns a function that reports whether a job runs the task with the named directory. It is not safe for
// concurrent use.
func (t *table) dirsToRun(job *workload.Job) func(name string) bool {
	indexOf := t.tasks.Indexer()
	return func(name string) bool {
		index := indexOfDir(name, indexOf)
		return index >= 0 && t.dir.State(index).Unfinished() && selects(job, index)
	}
}

// unfinished returns the number of tasks that a plain rerun would run.
func (t *table) unfinished() int {
	return t.dir.Count(tasks.Waiting) + t.dir.Count(tasks.Failed) + t.dir.Count(tasks.Stopped)
}

func (t *table) allDone() bool { return t.unfinished() == 0 }

// unwritten explains an error from closing the table in the given run.
func (t *table) unwritten(cause error, run string) error {
	err := fmt.Errorf("cannot update %s: %s", filepath.Join(t.out, tasks.TableName), results.DiskReason(cause))
	return hint.Errorf(err, "%s, then run zorilla rerun %s", record.DiskAdvice(cause), run)
}

// emitNotes reports the edited tables that were moved.
func (t *table) emitNotes(emit func(record.EventData)) {
	for _, text := range t.dir.TakeNotes() {
		emit(record.Noted{Text: text})
	}
}

// taskRows is a task table, which need not be open.
type taskRows interface {
	Count(tasks.State) int
	Row(index int) tasks.Row
}

// nothingToRun returns the error for the rerun of a sweep whose tasks are all done or skipped.
func nothingToRun(job *workload.Job, rows taskRows) error {
	dropped := rows.Count(tasks.Dropped)
	switch {
	case isSelective(job) && dropped > 0:
		return hint.Errorf(errNoneSelected, "to select dropped tasks, add state=dropped")
	case isSelective(job):
		return errNoneSelected
	case dropped == job.Sweep.Count():
		err := errors.New("all tasks are dropped, so there is nothing to run again")
		return hint.Errorf(err, "run them with zorilla rerun %s state=dropped", job.EarlierRun)
	}

	if n := rows.Count(tasks.Cancelled); n > 0 {
		err := fmt.Errorf("there is nothing to run again, except %d cancelled %s", n, format.Plural(n, "task"))
		return hint.Errorf(err, "%s", record.CancelledAdvice(job.EarlierRun))
	}

	count := job.Sweep.Count() - dropped
	err := fmt.Errorf("all %d tasks are done, so there is nothing to run again", count)
	if count == 1 {
		err = errors.New("the task is done, so there is nothing to run again")
	}
	if skipped := rows.Count(tasks.Skipped); skipped > 0 {
		err = fmt.Errorf("all tasks are done, except %d that the sweep no longer names, so there is nothing to run again", skipped)
	}
	return err
}

// countInRun returns how many tasks of this run are in one of the states.
func (t *table) countInRun(states ...tasks.State) (n int) {
	for _, part := range t.run {
		for i := range part.Count {
			if slices.Contains(states, t.dir.State(int(part.First+i))) {
				n++
			}
		}
	}
	return n
}

// unfinishedInRun returns how many tasks of this run are unfinished.
func (t *table) unfinishedInRun() int {
	return t.countInRun(tasks.Waiting, tasks.Failed, tasks.Stopped)
}

// allEnded reports whether all tasks of this run have ended by themselves.
func (t *table) allEnded() bool { return t.countInRun(tasks.Waiting, tasks.Stopped) == 0 }

// Exit statuses that follow the conventions of a shell.
const (
	exitTimeout    = 124      // as in timeout(1)
	exitNotFound   = 127      // the program cannot be found
	exitKilled     = 128 + 9  // the program got SIGKILL
	exitTerminated = 128 + 15 // the program got SIGTERM
)

// exitOf returns the exit status of a task.
func exitOf(e wire.Exit) int {
	switch {
	case e.Signal != 0:
		return 128 + int(e.Signal)
	case e.OK() && e.Why.Code == wire.ReasonOverMemory: // see [wire.Exit.Deferred]
		return exitKilled
	case e.Reason == wire.ExitProgram:
		return int(e.Code)
	case e.Stopped(), e.Cancelled():
		return cmp.Or(int(e.Code), exitTerminated) // 0 would mean that the task is done
	case e.Reason == wire.ExitLimit:
		return exitTimeout
	case e.Reason == wire.ExitStartFailed:
		return exitNotFound
	}
	return record.ExitSites
}
