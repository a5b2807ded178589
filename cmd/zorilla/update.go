package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const updateHelp = `Changes a run while it runs. The change also holds while this machine is offline, and after
"zorilla attach". No running task is stopped. RUN may also be the name of a session. For
details, run "zorilla help steering".

Examples:
   zorilla update zorilla-last -j 8
   zorilla update zorilla-last --add-site das --drop-site lab
   zorilla update zorilla-last --set das.pilots=32

Exit status: 0 if the run has changed; 2 for a mistake in the command, or a change that the run
cannot follow, in which case nothing has changed; 3 if the run has no launcher, or a login has failed.`

func updateCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:        "update",
		Usage:       "change the limits or the sites of a running run",
		UsageText:   "[flags] RUN",
		Description: updateHelp,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "jobs", Aliases: []string{"j"}, Usage: "run at most `N` tasks at once; 0 removes the limit", HideDefault: true},
			&cli.StringSliceFlag{Name: "add-site", Usage: "also use `SITE`: its name, an SSH host or a URL"},
			&cli.StringSliceFlag{Name: "drop-site", Usage: "let the site `NAME` finish its tasks, and clean it up"},
			&cli.StringFlag{Name: "sites", Usage: "read the added sites from `FILE`", DefaultText: "your own"},
			&cli.StringSliceFlag{Name: "set", Usage: "change `SITE.pilots=N`, or set any key of an added site"},
		},
		Action: func(ctx context.Context, c *cli.Command) error { return update(ctx, c, stdout, stderr) },
	}
}

func update(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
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
	info, err := findRunOrSession(ctx, c, state)
	if err != nil {
		return err
	}
	return runUpdate(ctx, state, info, u, workload.View{}, stdout, stderr)
}

// findRunOrSession returns the run that the first argument names. That may be the name of a running session.
func findRunOrSession(ctx context.Context, c *cli.Command, state *record.State) (record.RunInfo, error) {
	name := c.Args().First()
	if up, _ := state.SessionNames(); !slices.Contains(up, name) {
		return findRun(c, state, name)
	}

	run, err := frontend.SessionRun(ctx, "", name)
	if err != nil {
		return record.RunInfo{}, err
	}
	return state.Run(run)
}

// runUpdate changes a run, and prints the result. It displays the logins to added sites, and answers their prompts.
func runUpdate(ctx context.Context, state *record.State, info record.RunInfo, u control.Update, view workload.View, stdout, stderr *os.File) error {
	screen := terminal.NewScreen(stdout, stderr, false)
	defer screen.Close()
	asker := terminal.NewAsker(screen)
	defer asker.Close()
	ctx, restoreSignals := interruptible(ctx, screen, asker, "exiting; the run continues")
	defer restoreSignals()
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{JSON: view.JSON, Quiet: view.Quiet, Verbose: view.Verbose})

	u.Version = version()
	reply, err := sendUpdate(ctx, state, info, u, control.Follower{Event: printer.Event, Ask: asker.Ask})
	printer.Flush()
	if control.HasCode(err, control.CodeBadRequest) {
		err = &usageError{err: err}
	}
	if ctx.Err() != nil {
		return statusOf(record.ExitInterrupted)
	}
	if err != nil {
		_, status := explain(err)
		printer.Failed(err)
		return statusOf(status)
	}

	for _, change := range reply.Changes {
		if !view.Quiet {
			screen.Printf("%s", terminal.Updated(change))
		}
	}
	if len(reply.Unaware) > 0 {
		text := fmt.Sprintf("warning: some hosts at %s have not confirmed this yet, and follow the old limits until they do", strings.Join(reply.Unaware, ", "))
		printLine(stderr, "%s", hint.Add(text, "keep this machine online until they answer"))
	}
	return nil
}

// updateOf returns the update that the flags describe.
func updateOf(c *cli.Command) (u control.Update, err error) {
	if c.IsSet("jobs") {
		u.Jobs = new(c.Int("jobs"))
	}
	if c.Int("jobs") < 0 {
		return u, usage(c.FullName(), "-j %d: the value must be at least 0", *u.Jobs)
	}

	u.Drop = c.StringSlice("drop-site")
	m := workload.Machines{Sites: c.StringSlice("add-site"), SitesFile: c.String("sites")}
	choose := func() ([]*sites.Site, error) { return frontend.ChooseSites(configOf(workload.Request{Machines: m})) }
	if len(m.Sites) > 0 {
		if u.Add, err = choose(); err != nil {
			return u, err
		}
	}
	if u.Pilots, m.Set, err = splitSettings(c, sites.Names(u.Add)); err != nil {
		return u, err
	}

	switch {
	case len(m.Sites) > 0:
		u.Add, err = choose()
	case len(m.Set) > 0:
		err = usage(c.FullName(), "--set %s: only SITE.pilots can change at a site that the run has", m.Set[0])
	case c.IsSet("sites"):
		err = usage(c.FullName(), "--sites applies only to --add-site")
	case u.Jobs == nil && !u.ChangesSites():
		err = usage(c.FullName(), "nothing to change: add -j, --add-site, --drop-site or --set")
	}
	return u, err
}

// splitSettings divides the values of --set into the numbers of pilots for sites other than the added ones, and the rest.
func splitSettings(c *cli.Command, added []string) (pilots map[string]int, rest []string, err error) {
	pilots = make(map[string]int)
	for _, setting := range c.StringSlice("set") {
		key, value, _ := strings.Cut(setting, "=")
		site, isPilots := strings.CutSuffix(key, ".pilots")
		if !isPilots || slices.Contains(added, site) {
			rest = append(rest, setting)
			continue
		}

		pilots[site], err = strconv.Atoi(value)
		if err != nil {
			return nil, nil, usage(c.FullName(), "--set %s: the value must be a number", setting)
		}
	}
	return pilots, rest, nil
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
