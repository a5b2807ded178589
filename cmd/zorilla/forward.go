package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func forwardCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "forward",
		Usage:     "reach a worker's port at localhost: a notebook, a dashboard",
		UsageText: "RUN [RANK:]PORT",
		Description: `It prints the address here, and stays until Ctrl-C or the end of the run. Without
RANK it is worker 0. When the port is taken here it uses the next free one. On Linux
other users of this machine cannot connect.

Examples:
   zorilla forward zorilla-last 8787        zorilla-last is the newest run
   zorilla forward ab12cd34 3:6006

Exit status: 0 when the run or Ctrl-C has ended it; 2 when there is no such run; 3
when the run has ended before, or has no such worker.`,
		Action: func(c *cli.Context) error { return forward(c, stdout, stderr) },
	}
}

func forward(c *cli.Context, stdout, stderr *os.File) error {
	if c.NArg() != 2 {
		return usage(c.Command.HelpName, "want RUN and PORT, such as: zorilla forward zorilla-last 8787")
	}
	rankText, portText, both := strings.Cut(c.Args().Get(1), ":")
	if !both {
		rankText, portText = "0", rankText
	}
	rank, err := rankOf(rankText)
	port, portErr := portOf(portText)
	if err = errors.Join(err, portErr); err != nil {
		return &usageError{err, c.Command.HelpName}
	}
	info, control, err := namedControl(c)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM)
	defer stop()
	var told format.Once
	err = control.Forward(ctx, rank, port, func(here int) {
		fmt.Fprintf(stderr, "zorilla: until Ctrl-C, port %d of worker %d of run %s is at\n", port, rank, info.Header.Run)
		fmt.Fprintf(stdout, "http://localhost:%d\n", here)
	}, func(err error) {
		if told.First(err.Error()) {
			fmt.Fprintf(stderr, "zorilla: %s\n", terminal.Plain(err.Error()))
		}
	})
	if err == nil && ctx.Err() == nil {
		fmt.Fprintf(stderr, "zorilla: run %s has ended\n", info.Header.Run)
	}
	return notReached(stderr, info, err)
}

// notReached returns the error of a command that needs a running worker.
func notReached(stderr *os.File, info record.RunInfo, err error) error {
	if !errors.Is(err, record.ErrNotRunning) {
		return err
	}
	tellEnded(stderr, info, false) //nolint:errcheck // it is a failure however the run has ended
	return exitStatus(record.ExitSites)
}

func rankOf(s string) (uint32, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(s, "worker-"), 10, 31)
	if err != nil {
		return 0, fmt.Errorf("%q is no rank: want the number of a worker, from 0", s)
	}
	return uint32(n), nil
}

func portOf(s string) (uint16, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q is no port: want a number from 1 to 65535", s)
	}
	return uint16(n), nil
}
