package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const upHelp = `Starts a session, which holds logins and pilots in the background. up returns as soon as the
first slot is available. Later runs start immediately on these machines, and use the
session's --cores and --gpus unless they have their own.

"zorilla ps" shows the session, its jobs and their cost. The session ends with "zorilla
down", or after a day without a job. For details, run "zorilla help sessions".

Examples:
   zorilla up --site das --gpus 1
   zorilla up --name big --sites sites.toml -n 200
   zorilla run --in big --array 1-1000 ./sim {}

Exit status: 0 when the session is up; 2 for a mistake in the command, or if a session with
that name is already up; 3 if no site provided machines; 130 if interrupted, which ends the
session.`

// backgroundVariable is set in the environment of the background process that holds a session or serves a
// Slurm queue.
const backgroundVariable = "ZORILLA_IN_BACKGROUND"

func upCommand(stdout, stderr *os.File) *cli.Command {
	var r workload.Request
	flags := slices.Concat(machineFlags(&r), viewFlags(&r).without("prefix", "ui"))
	return &cli.Command{
		Name:        "up",
		Usage:       "start a session, which keeps machines for later runs",
		UsageText:   "[flags]",
		Description: upHelp,
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "name", Value: daemon.DefaultName, Usage: "call the session `NAME`"},
		}, flags.definitions()),
		Action: func(c *cli.Context) error {
			if err := cmp.Or(noArguments(c), flags.apply(c)); err != nil {
				return err
			}
			return up(c, r, stdout, stderr)
		},
	}
}

func up(c *cli.Context, r workload.Request, stdout, stderr *os.File) error {
	state, err := openState()
	if err != nil {
		return err
	}
	name := c.String("name")
	if _, err := state.SessionPath(name); err != nil {
		return usage("", "--name: %w", err)
	}
	if os.Getenv(backgroundVariable) == "" {
		return startSession(r, name, stdout, stderr)
	}
	_ = os.Unsetenv(backgroundVariable)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE, syscall.SIGHUP)
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM)
	defer stop()
	return launcher.ServeBackground(ctx, configOf(r), name, os.Stdin, stdout)
}

// startSession starts this command again in the background, and displays its events until the first slot
// is available.
func startSession(r workload.Request, name string, stdout, stderr *os.File) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cfg, view := configOf(r), r.Spec.View
	screen := terminal.NewScreen(stdout, stderr, false)
	defer screen.Close()
	asker := terminal.NewAsker(screen)
	defer asker.Close()
	stop := interrupts(screen, asker)
	defer stop.close()
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{JSON: view.JSON, Quiet: view.Quiet, Verbose: view.Verbose, OnBrokenPipe: stop.outputClosed})
	cfg.Ask = asker.Ask
	cfg.Events = func(e record.Event) {
		stop.setRun(e.Run)
		printer.Event(e)
	}
	screen.Start()
	cmd := &exec.Cmd{Path: self, Args: os.Args, Env: append(os.Environ(), backgroundVariable+"=1")}
	info, end, err := launcher.StartBackground(cmd, cfg, name, stop.stopper())
	switch {
	case err != nil:
		return err
	case end.Err != nil:
		printer.Failed(end.Err)
	case info != nil && !view.Quiet:
		screen.Printf("session %s is up, with %s; zorilla run uses it until you run zorilla down", info.Name, slotsText(*info))
	}
	reportLeftovers(screen, end.Session, end.Report.Leftovers)
	return statusOf(end.Exit)
}

func slotsText(info launcher.Info) string {
	slots := info.Slots()
	return fmt.Sprintf("%d %s", slots, format.Plural(slots, "slot"))
}
