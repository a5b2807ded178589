package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// cancelTimeout limits the wait for a launcher's answer.
const cancelTimeout = 10 * time.Second

func cancelCommand(stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "cancel",
		Usage:     "stop a run, or some tasks of a sweep",
		UsageText: "[flags] RUN [SELECTOR...]",
		Description: `Has the same effect as Ctrl-C in the run's terminal: the run stops its workers, collects
their files, and cleans up its sites. cancel returns without waiting for that. Any unique
prefix of a run's name is accepted. zorilla-last is your newest run in this directory.

With a SELECTOR, it cancels only those tasks, and the others continue. A selector has numbers
(25-36), values (T=15) or states (state=running). A plain rerun leaves cancelled tasks out.
This also works after the run has ended; see "zorilla help steering".

Examples:
   zorilla cancel zorilla-last
   zorilla cancel ab12 25-36
   zorilla cancel --drop ab12 T=15

Exit status: 0 if the run is stopping or has ended, or the tasks are cancelled; 2 if there
is no such run, task or value; 3 if the run's launcher was killed, in which case
"zorilla gc RUN" cleans up.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "now", Usage: "kill the workers at once, and discard their files"},
			&cli.BoolFlag{Name: "drop", Usage: "also remove the selected tasks from the table and the report"},
		},
		Action: func(ctx context.Context, c *cli.Command) error {
			if c.NArg() > 1 || c.Bool("drop") {
				return cancelTasks(ctx, c, stderr)
			}

			state, err := openState()
			if err == nil {
				err = checkRunComesFirst(c, state)
			}
			if err != nil {
				return err
			}
			info, launcher, err := controlOf(c)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, cancelTimeout)
			defer cancel()
			err = launcher.Cancel(ctx, c.Bool("now"))
			if errors.Is(err, record.ErrNotRunning) {
				return reportEnded(stderr, info, false)
			}
			if err == nil {
				fmt.Fprintf(stderr, "zorilla: stopping run %s\n", info.Header.Run)
			}
			return err
		},
	}
}

// controlOf returns the run that the single argument names, and a client for its launcher.
func controlOf(c *cli.Command) (record.RunInfo, *control.RunClient, error) {
	if c.NArg() != 1 {
		return record.RunInfo{}, nil, withRunsHint(usage("", "expected one RUN"))
	}
	return namedControl(c)
}

// namedControl returns the run that the first argument names, and a client for its launcher. Unlike
// controlOf, it allows further arguments.
func namedControl(c *cli.Command) (record.RunInfo, *control.RunClient, error) {
	var info record.RunInfo
	state, err := openState()
	if err != nil {
		return info, nil, err
	}
	if info, err = findRun(c, state, c.Args().First()); err != nil {
		return info, nil, err
	}
	launcher, err := control.OpenRun(state, info.Header.Run)
	return info, launcher, err
}

// reportEnded prints that a run no longer has a launcher, and returns the error that sets the command's
// exit status. If useRunStatus is set and the run has ended, that is the run's own status.
func reportEnded(stderr *os.File, info record.RunInfo, useRunStatus bool) error {
	name := info.Header.Run
	status := record.ExitSites
	switch {
	case info.Ended:
		fmt.Fprintf(stderr, "zorilla: run %s has ended: %s, exit %d\n", name, info.StateText(), info.Status.Exit)
		status = 0
		if useRunStatus {
			status = info.Status.Exit
			if info.Status.Error != "" {
				fmt.Fprintf(stderr, "zorilla: %s\n", terminal.Plain(info.Status.Error))
			}
		}
	case info.Running && info.Elsewhere():
		printLine(stderr, "run %s: %s", name, otherMachineText(info))
		return statusOf(status)
	default:
		text := fmt.Sprintf("the launcher of run %s was killed", name)
		needsRerun := info.Status.Sweep != nil && !record.Resumable(info)
		if needsRerun {
			text = hint.Add(text, "run the remaining tasks with zorilla rerun "+name)
		}
		printLine(stderr, "%s", text)
	}

	if texts := waitingJobTexts(info); len(texts) > 0 {
		for _, text := range texts {
			printLine(stderr, "%s", text)
		}
	} else if text := keptFilesText(info); text != "" {
		printLine(stderr, "%s", text)
	} else if n := len(info.Leftovers); n > 0 {
		text := fmt.Sprintf("the run may have left %d %s at its sites", n, format.Plural(n, "resource"))
		printLine(stderr, "%s", hint.Add(text, "clean up with zorilla gc "+name))
	}
	return statusOf(status)
}

// otherMachineText returns a message about a run that was started on another machine.
func otherMachineText(r record.RunInfo) string {
	text := fmt.Sprintf("the run was started on %s and may still be running there; if it is not, its resources at other sites expire by %s",
		r.Header.Machine, r.Until.Local().Format("Jan 2 15:04"))
	return hint.Add(text, "run zorilla ps, cancel or attach on "+r.Header.Machine)
}
