package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/background"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const upHelp = `Starts a session, which holds logins and pilots in the background. up returns as soon as the
first slot is available. Later runs start immediately on these machines, and use the
session's --cores and --gpus unless they have their own. A sweep adds the pilots that it would
get without a session, unless -n or a site's key pilots sets a limit.

"zorilla ps" shows the session, its jobs and their cost. The session ends with "zorilla
down", or after a day without a job. For details, run "zorilla help sessions".

Examples:
   zorilla up --site das --gpus 1
   zorilla up --name big --sites sites.toml -n 200
   zorilla run --session big --array 1-1000 ./sim {}

Exit status: 0 when the session is up; 2 for a mistake in the command, or if a session with
that name is already up; 3 if no site provided machines; 130 if interrupted, which ends the
session.`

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
			&cli.BoolFlag{Name: "add", Usage: "add the sites of --site to the running session"},
		}, flags.definitions()),
		Action: func(ctx context.Context, c *cli.Command) error {
			if err := cmp.Or(noArguments(c), flags.apply(c)); err != nil {
				return err
			}
			if c.Bool("add") {
				return addToSession(ctx, c, r, stdout, stderr)
			}
			return up(ctx, c, r, stdout, stderr)
		},
	}
}

func up(ctx context.Context, c *cli.Command, r workload.Request, stdout, stderr *os.File) error {
	parent, err := background.Connect[handover](ctx)
	if err != nil {
		return err
	}
	if parent == nil {
		return startSession(ctx, c, r.Spec.View, stdout, stderr)
	}

	parent.Finish(handoverOf(serveSession(ctx, c, r, parent)), nil)
	return nil
}

// startSession starts this command again in the background, and displays its events until the first slot
// is available.
func startSession(ctx context.Context, c *cli.Command, view workload.View, stdout, stderr *os.File) error {
	state, err := openState()
	if err != nil {
		return err
	}
	name := c.String("name")
	dir, err := state.SessionPath(name)
	if err != nil {
		return usage("", "--name: %w", err)
	}
	log, err := openLog(dir)
	if err != nil {
		return err
	}
	defer log.Close()

	screen := terminal.NewScreen(stdout, stderr, false)
	f := newForeground(screen, view)
	defer f.close()

	end, err := background.Start[handover](ctx, state, background.Command{Args: os.Args, Stderr: log, Follower: f.follower()})
	f.printer.Flush()
	switch {
	case err != nil:
		return hint.Errorf(fmt.Errorf("start session %s: %w", name, err), "read its log in %s", log.Name())
	case end.Run == "":
		return f.failed(end)
	case !view.Quiet:
		screen.Printf("session %s is up, with %s; zorilla run uses it until you run zorilla down", name, slotsText(end.Slots))
	}
	return nil
}

// serveSession runs in the background process of up. It returns when the session has ended.
func serveSession(ctx context.Context, c *cli.Command, r workload.Request, parent *background.Parent[handover]) (frontend.Result, error) {
	signals, serving, restoreSignals := listenDetached(ctx)
	defer restoreSignals()
	abort, cancel := parent.WithStop(ctx)
	defer cancel()

	cfg := configOf(r)
	cfg.Ask = parent.Ask
	cfg.Events = parent.Event
	return frontend.ServeBackground(serving, cfg, c.String("name"), abort.Done(), func(info frontend.Info) {
		signals.run.Store(info.Run)
		parent.Detach(handover{Run: info.Run, Slots: info.Slots()})
	})
}

// addToSession implements --add.
func addToSession(ctx context.Context, c *cli.Command, r workload.Request, stdout, stderr *os.File) error {
	if len(r.Machines.Sites) == 0 {
		return usage(c.FullName(), "--add needs --site")
	}
	for _, f := range machineFlags(new(workload.Request)).without("site", "sites", "set") {
		if c.IsSet(f.name()) {
			return usage(c.FullName(), "--%s applies to the whole session, so it cannot be used with --add", f.name())
		}
	}
	name := "" // the session that zorilla run would use
	if c.IsSet("name") {
		name = c.String("name")
	}

	run, err := frontend.SessionRun(ctx, "", name)
	if err != nil {
		return err
	}
	added, err := frontend.ChooseSites(configOf(r))
	if err != nil {
		return err
	}
	state, err := openState()
	if err != nil {
		return err
	}
	info, err := state.Run(run)
	if err != nil {
		return err
	}
	return runUpdate(ctx, state, info, control.Update{Add: added}, r.Spec.View, stdout, stderr)
}

func slotsText(slots int) string { return fmt.Sprintf("%d %s", slots, format.Plural(slots, "slot")) }
