package main

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/access"
)

func shellCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "shell",
		Usage:     "open a shell inside a running worker",
		UsageText: "RUN [RANK [COMMAND [ARG...]]]",
		Description: `Starts your shell, or COMMAND, with the worker's directory, environment and network. RANK
defaults to 0. Files that you create there become results of the worker.

The shell ends when the worker ends. When you leave the shell, the processes that you
started in it are stopped.

Examples:
   zorilla shell zorilla-last 3   # worker 3 of the newest run
   zorilla shell ab12cd34 0 nvidia-smi

Exit status: that of the shell or COMMAND; 2 if there is no such run; 3 if the worker is
not running or cannot be reached.`,
		Action: func(c *cli.Context) error { return openShell(c, stdout, stderr) },
	}
}

func openShell(c *cli.Context, stdout, stderr *os.File) error {
	if !c.Args().Present() {
		return hint.Errorf(usage("", "expected a RUN"), "for the newest run, use zorilla shell zorilla-last")
	}
	rank, err := rankOf(cmp.Or(c.Args().Get(1), "0"))
	if err != nil {
		return &usageError{err, c.Command.HelpName}
	}
	info, control, err := namedControl(c)
	if err != nil {
		return err
	}
	conn, err := control.DialWorker(c.Context, access.Shell, rank, 0)
	if err != nil {
		return notReached(stderr, info, err)
	}
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer stop()
	context.AfterFunc(ctx, func() { conn.Close() })

	command := access.ShellCommand{Argv: c.Args().Slice()[min(2, c.NArg()):]}
	// A single argument with spaces is a shell command line, as in "zorilla run".
	if len(command.Argv) == 1 && strings.Contains(command.Argv[0], " ") {
		command.Argv = []string{"sh", "-c", `command -v bash >/dev/null && exec bash --norc -c "$0"; exec sh -c "$0"`, command.Argv[0]}
	}
	if in := int(os.Stdin.Fd()); term.IsTerminal(in) && term.IsTerminal(int(stdout.Fd())) {
		before, err := term.MakeRaw(in)
		if err != nil {
			return err
		}
		defer term.Restore(in, before) //nolint:errcheck // it fails only if the terminal was closed
		command.Terminal, command.Env = new(terminalSize(stdout)), []string{"TERM=" + cmp.Or(os.Getenv("TERM"), "xterm")}
	}
	client, err := access.StartShell(conn, command)
	if err != nil {
		return err
	}
	if command.Terminal != nil {
		go followSize(ctx, stdout, *command.Terminal, client)
	}
	status, err := client.Wait(os.Stdin, stdout, stderr)
	if ctx.Err() != nil {
		return exitStatus(record.ExitInterrupted)
	}
	return cmp.Or(err, statusOf(status))
}

func terminalSize(f *os.File) access.TerminalSize {
	columns, rows, _ := term.GetSize(int(f.Fd()))
	return access.TerminalSize{Rows: uint16(rows), Columns: uint16(columns)}
}

// followSize sends changes of the terminal's size to the remote shell. It polls, because Windows has no
// signal for them.
func followSize(ctx context.Context, f *os.File, size access.TerminalSize, client *access.ShellClient) {
	for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
		if now := terminalSize(f); now != size {
			size = now
			client.Resize(size)
		}
	}
}
