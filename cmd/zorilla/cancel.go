package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func cancelCommand(stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "cancel",
		Usage:     "end a run",
		UsageText: "[flags] RUN",
		Description: `It does what Ctrl-C does where the run was started: the workers are stopped, their
files collected, the sites cleaned up. It does not wait for that.

Examples:
   zorilla cancel ab12cd34
   zorilla cancel --now ab        a beginning that no other run has is enough

Exit status: 0 when the run is being stopped, or has ended; 2 when there is no such
run; 3 when its launcher is dead: "zorilla gc" removes what it left.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "now", DisableDefaultText: true, Usage: "only clean up"},
		},
		Action: func(c *cli.Context) error {
			info, launcher, err := controlOf(c)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context, 10*time.Second)
			defer cancel()
			err = launcher.Cancel(ctx, c.Bool("now"))
			if errors.Is(err, record.ErrNotRunning) {
				return tellEnded(stderr, info, false)
			}
			if err == nil {
				fmt.Fprintf(stderr, "zorilla: run %s is being stopped\n", info.Header.Run)
			}
			return err
		},
	}
}

// controlOf returns the run that the single argument names, and a client for its launcher.
func controlOf(c *cli.Context) (record.RunInfo, *control.RunClient, error) {
	if c.NArg() != 1 {
		return record.RunInfo{}, nil, usage(c.Command.HelpName, "want one RUN; zorilla ps lists them")
	}
	return namedControl(c)
}

// namedControl is controlOf for a command that has more arguments.
func namedControl(c *cli.Context) (record.RunInfo, *control.RunClient, error) {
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

// tellEnded prints that a run no longer has a launcher, and returns the error that sets the command's exit
// status. If own is set and the run has ended, that is the run's own status.
func tellEnded(stderr *os.File, info record.RunInfo, own bool) error {
	name := info.Header.Run
	status := record.ExitSites
	switch {
	case info.Ended:
		fmt.Fprintf(stderr, "zorilla: run %s has ended: %s, exit %d\n", name, stateOf(info), info.Status.Exit)
		status = 0
		if own {
			status = info.Status.Exit
			if info.Status.Error != "" {
				fmt.Fprintf(stderr, "zorilla: %s\n", terminal.Plain(info.Status.Error))
			}
		}
	case info.Running && info.Elsewhere():
		fmt.Fprintf(stderr, "zorilla: run %s: %s\n", name, elsewhere(info))
		return statusOf(status)
	default:
		fmt.Fprintf(stderr, "zorilla: the launcher of run %s is dead\n", name)
	}
	if record.Resumable(info) {
		for _, text := range sweepsAlone(info) {
			fmt.Fprintf(stderr, "zorilla: %s\n", text)
		}
	} else if n := len(info.Leftovers); n > 0 {
		fmt.Fprintf(stderr, "zorilla: it may have left %d %s behind; remove with: zorilla gc %s\n", n, format.Plural(n, "thing"), name)
	}
	return statusOf(status)
}

// elsewhere returns a message about a run that was started on another machine.
func elsewhere(r record.RunInfo) string {
	return fmt.Sprintf("it was started on %s and may go on there, where \"zorilla ps\", cancel and attach reach it; if not, all that it made elsewhere has ended at %s",
		r.Header.Machine, r.Until.Local().Format("15:04"))
}
