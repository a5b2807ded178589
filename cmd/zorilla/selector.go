package main

import (
	"context"
	"errors"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// startsWithSelector reports whether the first argument is a selector instead of a run. It is not taken for the prefix
// of an ID, because "25" would then name an unrelated run by chance.
func startsWithSelector(c *cli.Command, state *record.State) bool {
	arg := c.Args().First()
	if !selector.Resembles(arg) {
		return false
	}
	if _, err := state.RunPath(arg); err == nil {
		return false
	}

	runs, _ := state.Runs() // the search for the run reports the error
	isNamed := slices.ContainsFunc(runs, func(r record.RunInfo) bool { return r.RunName == arg })
	return !isNamed && len(runsUsing(arg, runs)) == 0
}

// checkRunComesFirst returns an error if the arguments start with a selector.
func checkRunComesFirst(c *cli.Command, state *record.State) error {
	if !startsWithSelector(c, state) {
		return nil
	}
	err := usage("", "no run %q", c.Args().First())
	return hint.Errorf(err, "name the run before its tasks, as in %s %s %s", c.FullName(), record.LastOut, usershell.Quote(c.Args().First()))
}

// newestOfSweep returns the newest run of the sweep to which a run belongs. That one may have added tasks.
func newestOfSweep(state *record.State, info record.RunInfo) (record.RunInfo, error) {
	runs, err := state.Runs()
	if err != nil {
		return info, err
	}
	return latestRunOf(runs, info)
}

// A selection is the result of a selector.
type selection struct {
	numbers    []int        // in the order of the sweep
	unfinished []int        // those of them that a cancellation changes
	running    map[int]bool // by number; it includes tasks that are not selected
}

// selectTasks applies a selector to the sweep of a run. Latest must be the newest run of that sweep.
func selectTasks(ctx context.Context, latest record.RunInfo, words []string) (selection, error) {
	s, err := selector.Parse(words)
	if err != nil {
		return selection{}, &usageError{err: err}
	}
	if !isSweep(latest) {
		return selection{}, usage("", "run %s is not a sweep, so it has no tasks to select", latest.Run)
	}

	sweep, err := workload.ReadTasks(latest)
	if err != nil {
		return selection{}, err
	}
	table, err := results.ReadTable(latest.Out, sweep)
	if err != nil {
		return selection{}, err
	}
	defer table.Close()

	var found selection
	found.running, err = runningNumbers(ctx, latest)
	if err != nil && s.UsesStates() {
		return selection{}, err
	}
	indices, err := s.Select(sweep, func(index int) tasks.State {
		return table.State(index).Shown(found.running[sweep.Number(index)])
	})
	if err != nil {
		return selection{}, &usageError{err: err}
	}

	for _, index := range indices {
		found.numbers = append(found.numbers, sweep.Number(index))
		if table.State(index).Unfinished() {
			found.unfinished = append(found.unfinished, sweep.Number(index))
		}
	}
	return found, nil
}

// runningNumbers asks a run's launcher for the numbers of its running tasks. A run without a launcher has none.
func runningNumbers(ctx context.Context, info record.RunInfo) (map[int]bool, error) {
	if !info.Running || info.Archived {
		return nil, nil
	}
	state, err := openState()
	if err != nil {
		return nil, err
	}
	launcher, err := control.OpenRun(state, info.Run)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, tailTimeout)
	defer cancel()
	list, err := launcher.RunningTasks(ctx)
	if errors.Is(err, record.ErrNotRunning) {
		return nil, nil
	}

	running := make(map[int]bool)
	for _, task := range list {
		running[task.Task] = true
	}
	return running, err
}
