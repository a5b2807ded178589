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

const upHelp = `It takes sites and sizes as run does, returns when the first slot is there, and stays
in the background. From then on "zorilla run" without --site or --sites starts at once
on these machines, with the --cores and --gpus that are given here unless it has its
own. Runs from several terminals go on at the same time and get slots in turn: a sweep
makes room between two tasks. Files and packages stay on the hosts. Workers on this
machine have the environment of this command; --env of a run adds to it.

A pilot that is idle leaves, and comes again when there is work. Before its wall time in
a queue ends, the next one is asked for if there is work for it. A worker or task with
--walltime starts only where it has that time; one without is started again when it is
cut off.

--max-cost and max_core_hours hold for the whole session. When a site needs a code or a
password again, the next run asks for it. "zorilla ps" shows the session, its jobs and
what they cost; "zorilla down" ends it, and so does a day without a job.

Examples:
   zorilla up --site slurm+ssh://das --gpus 1
   zorilla up --name big --sites sites.toml -n 200
   zorilla run --in big --array 1-1000 ./sim {}

Exit status: 0 when the session is up; 2 for a mistake, or when one of that name is up
already; 3 when no site gave resources; 130 for Ctrl-C, which ends the session.`

// backgroundVariable is set in the environment of the background process that holds a session or serves a
// Slurm queue.
const backgroundVariable = "ZORILLA_IN_BACKGROUND"

func upCommand(stdout, stderr *os.File) *cli.Command {
	var r workload.Request
	flags := slices.Concat(machineFlags(&r), viewFlags(&r).without("prefix"))
	return &cli.Command{
		Name:        "up",
		Usage:       "get machines that stay for many runs",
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
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{JSON: view.JSON, Quiet: view.Quiet, Verbose: view.Verbose, Gone: stop.gone})
	cfg.Ask = asker.Ask
	cfg.Events = func(e record.Event) {
		stop.began(e.Run)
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
		screen.Printf("session %s is up, with %s; zorilla run uses it, zorilla down ends it", info.Name, slotsText(*info))
	}
	tellLeftovers(screen, end.Session, end.Report.Leftovers)
	return statusOf(end.Exit)
}

func slotsText(info launcher.Info) string {
	slots := info.Slots()
	return fmt.Sprintf("%d %s", slots, format.Plural(slots, "slot"))
}
