package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
)

// cancelTasks is the command cancel with a selector.
func cancelTasks(ctx context.Context, c *cli.Command, stderr *os.File) error {
	request := control.CancelRequest{Selector: c.Args().Tail(), Drop: c.Bool("drop")}
	if c.Bool("now") {
		return usage(c.FullName(), "--now applies only to a whole run")
	}

	state, err := openStateForDisplay(c)
	if err != nil {
		return err
	}
	if err := checkRunComesFirst(c, state); err != nil {
		return err
	}
	if len(request.Selector) == 0 {
		return usage(c.FullName(), "--drop needs a RUN and a SELECTOR")
	}
	if _, err := selector.Parse(request.Selector); err != nil {
		return &usageError{err: err}
	}

	info, err := findRun(c, state, c.Args().First())
	if err == nil {
		info, err = newestOfSweep(state, info)
	}
	if err != nil {
		return err
	}

	say := func(message string) { printLine(stderr, "%s", message) }
	reply, err := sendCancel(ctx, state, info, request, say)
	if control.HasCode(err, control.CodeBadRequest) {
		return &usageError{err: err}
	}
	if err == nil {
		describeCancelled(request, reply, say)
	}
	return err
}

// cancelRetry is the pause before a launcher that is starting or ending is asked again.
const cancelRetry = 100 * time.Millisecond

// sendCancel sends a request to the launcher of a run. If the run has none, or ends meanwhile, it changes the run's record.
// It calls say with each note for the user.
func sendCancel(ctx context.Context, state *record.State, info record.RunInfo, request control.CancelRequest, say func(message string)) (control.CancelReply, error) {
	ctx, cancel := context.WithTimeout(ctx, cancelTimeout)
	defer cancel()

	for info.Running {
		if info.Elsewhere() {
			return control.CancelReply{}, fmt.Errorf("run %s: %s", info.Run, otherMachineText(info))
		}
		launcher, err := control.OpenRun(state, info.Run)
		if err != nil {
			return control.CancelReply{}, err
		}

		reply, err := launcher.CancelTasks(ctx, request)
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return reply, hint.Errorf(fmt.Errorf("the launcher of run %s is ending, or does not answer", info.Run), "repeat the command in a moment")
		case control.HasCode(err, control.CodeUnknownRoute):
			return reply, fmt.Errorf("an earlier version of zorilla has started run %s, and cannot cancel single tasks", info.Run)
		case !errors.Is(err, record.ErrNotRunning):
			return reply, err
		}

		backoff.Sleep(ctx, cancelRetry) // if ctx has ended, the next request reports that
		if info, err = state.Run(info.Run); err != nil {
			return reply, err
		}
	}
	return cancelInRecord(state, info, request, say)
}

// cancelInRecord applies a request to a run that has no launcher.
func cancelInRecord(state *record.State, info record.RunInfo, request control.CancelRequest, say func(message string)) (control.CancelReply, error) {
	switch {
	case !isSweep(info):
		return control.CancelReply{}, usage("", "run %s is not a sweep, so it has no tasks to select", info.Run)
	case record.Resumable(info): // only a launcher can tell the sites
		err := fmt.Errorf("no task was cancelled, because run %s has no launcher, and its sites still have tasks or results", info.Run)
		return control.CancelReply{}, hint.Errorf(err, "run zorilla attach %s, and then repeat the command", info.Run)
	case !(record.Sweep{Runs: []record.RunInfo{info}}).HasOut():
		return control.CancelReply{}, usage("", "%s no longer has the results of run %s", quoted.Path(info.Out), info.Run)
	}

	reply, notes, err := frontend.CancelEnded(state, info, request)
	for _, text := range notes {
		say(text)
	}
	return reply, err
}

// describeCancelled calls say with each message about the effect of a request.
func describeCancelled(request control.CancelRequest, reply control.CancelReply, say func(message string)) {
	verb := "cancelled"
	if request.Drop {
		verb = "dropped"
	}
	text := fmt.Sprintf("%s %d %s: %s", verb, reply.Changed, format.Plural(reply.Changed, "task"), reply.Numbers)
	if reply.Changed == 0 {
		text = "no task was " + verb
	}
	if reply.Done > 0 {
		text += fmt.Sprintf("; keeping %d finished %s", reply.Done, format.Plural(reply.Done, "task"))
		text = hint.Add(text, "add --drop to remove finished tasks from the table")
	}
	say(text)

	if len(reply.Unaware) > 0 {
		text := fmt.Sprintf("warning: some hosts at %s have not confirmed this yet, and may run those tasks until they do", strings.Join(reply.Unaware, ", "))
		say(hint.Add(text, "keep this machine online until they answer"))
	}
}
