package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/command"
)

func shellCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "shell",
		Usage:     "open a shell inside a running worker or task",
		UsageText: "RUN [RANK|TASK [COMMAND [ARG...]]]",
		Description: `Starts your shell, or COMMAND, with the worker's directory, environment and network. RANK
defaults to 0. Files that you create there become results of the worker.

In a sweep, give the number of a running task instead. The shell gets that task's directory
and environment.

The shell ends with its worker or task. When you leave the shell, the processes that
you started in it are stopped.

Examples:
   zorilla shell zorilla-last 3   # worker 3, or task 3, of the newest run
   zorilla shell ab12cd34 0 nvidia-smi

Exit status: that of the shell or COMMAND; 2 if there is no such run or task; 3 if the
worker or task is not running or cannot be reached.`,
		Action: func(ctx context.Context, c *cli.Command) error { return openShell(ctx, c, stdout, stderr) },
	}
}

func openShell(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	if !c.Args().Present() {
		return hint.Errorf(usage("", "expected a RUN"), "for the newest run, use zorilla shell zorilla-last")
	}
	info, control, err := namedControl(c)
	if err != nil {
		return err
	}
	to, err := targetOf(c, info, c.Args().Get(1), "%d")
	if err != nil {
		return err
	}
	conn, err := control.DialWorker(ctx, access.Shell, to.number, 0)
	if err != nil {
		return notReached(stderr, info, err)
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer stop()
	context.AfterFunc(ctx, func() { conn.Close() })

	client := command.Client{Stdin: os.Stdin, Stdout: stdout, Stderr: stderr}
	request := command.Request{Argv: c.Args().Slice()[min(2, c.NArg()):]}
	// A single argument with spaces is a shell command line, as in "zorilla run".
	if len(request.Argv) == 1 && strings.Contains(request.Argv[0], " ") {
		request.Argv = []string{"sh", "-c", `command -v bash >/dev/null && exec bash --norc -c "$0"; exec sh -c "$0"`, request.Argv[0]}
	}
	if in := int(os.Stdin.Fd()); term.IsTerminal(in) && term.IsTerminal(int(stdout.Fd())) {
		before, err := term.MakeRaw(in)
		if err != nil {
			return err
		}
		defer term.Restore(in, before) //nolint:errcheck // it fails only if the terminal was closed
		request.Terminal = new(terminalSize(stdout))
		request.Env = []string{"TERM=" + cmp.Or(os.Getenv("TERM"), "xterm")}
		sizes := make(chan command.TerminalSize)
		client.Sizes = sizes
		go followSize(ctx, stdout, *request.Terminal, sizes)
	}

	exit, err := client.Run(conn, request)
	if ctx.Err() != nil {
		return exitStatus(record.ExitInterrupted)
	}
	if errors.Is(err, command.ErrBroken) {
		return fmt.Errorf("%v has ended, or the connection to it was lost", to)
	}
	return cmp.Or(err, statusOf(exit.Status()))
}

func terminalSize(f *os.File) command.TerminalSize {
	columns, rows, _ := term.GetSize(int(f.Fd()))
	return command.TerminalSize{Rows: uint16(rows), Columns: uint16(columns)}
}

// followSize sends changes of the terminal's size to sizes. It polls, because Windows has no
// signal for them.
func followSize(ctx context.Context, f *os.File, size command.TerminalSize, sizes chan<- command.TerminalSize) {
	for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
		if now := terminalSize(f); now != size {
			select {
			case sizes <- now:
				size = now
			case <-ctx.Done():
			}
		}
	}
}
