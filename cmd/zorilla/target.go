package main

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// A target is the worker or the task that shell or forward connects to.
type target struct {
	noun   string // "worker" or "task"
	number uint32
}

func (t target) String() string { return fmt.Sprintf("%s %d", t.noun, t.number) }

// targetOf returns the target that arg names in a run. An empty arg means worker 0, or the only task of a sweep.
// Example is the rest of a command line that names a task, with %d for its number.
func targetOf(c *cli.Command, run record.RunInfo, arg, example string) (target, error) {
	sweep, err := workload.ReadTasks(run)
	if err != nil && isSweep(run) {
		return target{}, err
	}
	if err != nil {
		rank, err := strconv.ParseUint(strings.TrimPrefix(cmp.Or(arg, "0"), "worker-"), 10, 31)
		if err != nil {
			return target{}, usage(c.FullName(), "%q is not a rank: expected a worker's number, starting at 0", arg)
		}
		return target{"worker", uint32(rank)}, nil
	}

	if arg == "" && sweep.Count() == 1 {
		return target{"task", uint32(sweep.Number(0))}, nil
	}
	number, err := strconv.ParseUint(strings.TrimPrefix(arg, "task-"), 10, 32)
	switch {
	case arg == "":
		err = errors.New("expected the number of a task")
	case err != nil:
		err = fmt.Errorf("%q is not the number of a task", arg)
	case sweep.Index(int(number)) < 0:
		err = fmt.Errorf("there is no task %d", number)
	default:
		return target{"task", uint32(number)}, nil
	}

	numbers := make([]int, sweep.Count())
	for i := range numbers {
		numbers[i] = sweep.Number(i)
	}
	const maxList = 100
	err = usage("", "%w: run %s is a sweep with the tasks %s", err, run.Run, format.Shortened(tasks.Ranges(numbers), maxList))
	return target{}, hint.Errorf(err, "name a running task, as in %s %s %s", c.FullName(), run.Run, fmt.Sprintf(example, numbers[0]))
}
