package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func forwardCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "forward",
		Usage:     "make the port of a worker or task available on localhost",
		UsageText: "RUN [RANK:|TASK:]PORT",
		Description: `Forwards a local port to a worker, for example to open a notebook or a dashboard. It prints
the local address, and runs until you press Ctrl-C or the run ends. RANK defaults to 0.

In a sweep, give the number of a running task instead. Connections fail while that task is
not running.

If the port is in use on this machine, the next free port is used. On Linux, other users
of this machine cannot connect to it.

Examples:
   zorilla forward zorilla-last 8787   # worker 0 of the newest run
   zorilla forward ab12cd34 3:6006     # worker 3, or task 3

Exit status: 0 after Ctrl-C or the end of the run; 2 if there is no such run or task; 3 if
the run had already ended, has no such worker, or the task is not running.`,
		Action: func(ctx context.Context, c *cli.Command) error { return forward(ctx, c, stdout, stderr) },
	}
}

func forward(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	if c.NArg() != 2 {
		return hint.Errorf(usage("", "expected RUN and PORT"), "for example: zorilla forward zorilla-last 8787")
	}

	numberText, portText, both := strings.Cut(c.Args().Get(1), ":")
	if !both {
		portText = numberText
		numberText = ""
	}
	port, err := portOf(portText)
	if err != nil {
		return &usageError{err, c.FullName()}
	}

	info, control, err := namedControl(c)
	if err != nil {
		return err
	}
	to, err := targetOf(c, info, numberText, "%d:"+portText)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()

	var reported format.Once
	err = control.Forward(ctx, to.number, port, func(here int) {
		fmt.Fprintf(stderr, "zorilla: forwarding port %d of %v of run %s; press Ctrl-C to stop\n", port, to, info.Header.Run)
		fmt.Fprintf(stdout, "http://localhost:%d\n", here)
	}, func(err error) {
		if reported.First(err.Error()) {
			fmt.Fprintf(stderr, "zorilla: %s\n", terminal.Plain(err.Error()))
		}
	})

	if err == nil && ctx.Err() == nil {
		fmt.Fprintf(stderr, "zorilla: run %s has ended\n", info.Header.Run)
	}
	return notReached(stderr, info, err)
}

// notReached converts err, from an attempt to reach a worker, to the command's error. If err means that
// the run is no longer running, it also prints the run's state.
func notReached(stderr *os.File, info record.RunInfo, err error) error {
	if !errors.Is(err, record.ErrNotRunning) {
		return err
	}
	reportEnded(stderr, info, false) //nolint:errcheck // this command fails whatever the run's status was
	return exitStatus(record.ExitSites)
}

func portOf(s string) (uint16, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q is not a port: expected a number from 1 to 65535", s)
	}
	return uint16(n), nil
}
