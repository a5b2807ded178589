package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

const updateHelp = `Changes a run while it runs. The change also holds while this machine is offline, and after
"zorilla attach". No running task is stopped. For details, run "zorilla help steering".

Examples:
   zorilla update zorilla-last -j 8

Exit status: 0 if the run has changed; 2 for a mistake in the command, or a change that the run
cannot follow, in which case nothing has changed; 3 if the run has no launcher.`

func updateCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:        "update",
		Usage:       "change the limits of a running run",
		UsageText:   "[flags] RUN",
		Description: updateHelp,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "jobs", Aliases: []string{"j"}, Usage: "run at most `N` tasks at once; 0 removes the limit", HideDefault: true},
		},
		Action: func(ctx context.Context, c *cli.Command) error { return update(ctx, c, stdout, stderr) },
	}
}

func update(ctx context.Context, c *cli.Command, _, stderr *os.File) error {
	if c.NArg() != 1 {
		return withRunsHint(usage("", "expected one RUN"))
	}
	u, err := updateOf(c)
	if err != nil {
		return err
	}
	state, err := openStateForDisplay(c)
	if err != nil {
		return err
	}
	info, err := findRun(c, state, c.Args().First())
	if err != nil {
		return err
	}

	reply, err := sendUpdate(ctx, state, info, u, control.Follower{})
	if control.HasCode(err, control.CodeBadRequest) {
		return &usageError{err: err}
	}
	if err != nil {
		return err
	}

	for _, change := range reply.Changes {
		printLine(stderr, "%s", terminal.Updated(change))
	}
	if len(reply.Unaware) > 0 {
		text := fmt.Sprintf("warning: some hosts at %s have not confirmed this yet, and follow the old limits until they do", strings.Join(reply.Unaware, ", "))
		printLine(stderr, "%s", hint.Add(text, "keep this machine online until they answer"))
	}
	return nil
}

// updateOf returns the update that the flags describe.
func updateOf(c *cli.Command) (u control.Update, err error) {
	if !c.IsSet("jobs") {
		return u, usage(c.FullName(), "nothing to change: add -j")
	}
	u.Jobs = new(c.Int("jobs"))
	if *u.Jobs < 0 {
		return u, usage(c.FullName(), "-j %d: the value must be at least 0", *u.Jobs)
	}
	return u, nil
}

// sendUpdate sends an update to the launcher of a run. It waits a while for one that is starting.
func sendUpdate(ctx context.Context, state *record.State, info record.RunInfo, u control.Update, f control.Follower) (reply control.UpdateReply, err error) {
	launcher, err := control.OpenRun(state, info.Run)
	if err != nil {
		return reply, err
	}

	for began := time.Now(); info.Running; {
		if info.Elsewhere() {
			return reply, fmt.Errorf("run %s: %s", info.Run, otherMachineText(info))
		}
		reply, err = launcher.Update(ctx, u, f)
		switch {
		case control.HasCode(err, control.CodeUnknownRoute):
			return reply, fmt.Errorf("an earlier version of zorilla has started run %s, and cannot change it", info.Run)
		case !control.HasCode(err, control.CodeBusy) && !errors.Is(err, record.ErrNotRunning):
			return reply, err
		case time.Since(began) > cancelTimeout:
			return reply, hint.Errorf(fmt.Errorf("nothing was changed, because run %s is starting or ending", info.Run), "repeat the command in a moment")
		}

		backoff.Sleep(ctx, cancelRetry) // if ctx has ended, the next request reports that
		if info, err = state.Run(info.Run); err != nil {
			return reply, err
		}
	}

	if record.Continues(info) {
		return reply, hint.Errorf(fmt.Errorf("nothing was changed, because run %s has no launcher", info.Run), "run zorilla attach %s, and then repeat the command", info.Run)
	}
	return reply, fmt.Errorf("nothing was changed, because run %s has ended", info.Run)
}
