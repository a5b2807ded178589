package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/packages"
	"github.com/zorilla-grid/zorilla/launcher/resume"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/words"
)

func gcCommand(stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "gc",
		Usage:     "remove what runs left behind because they could not",
		UsageText: "[flags] [RUN...]",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "sites", Usage: "sites `FILE` that describes queueing systems of its own", DefaultText: "as for run"},
			&cli.BoolFlag{Name: "packages", DisableDefaultText: true, Usage: "remove the packages, too, that this machine keeps for later runs"},
		},
		Description: `It logs in again wherever runs without a launcher made something, ends what lives
there and removes the rest. Without RUN it does so for all runs. Runs that go on
are not touched, nor those that another machine with the same home directory has
started, until nothing was heard of them for as long as their lease. If a run that was
killed has a command of --on-end, that runs now. Without RUN, and when no run goes on,
it also empties what hosts keep because of "cache" in the sites file.

A sweep whose sites may have results for "zorilla attach" is cleaned only when it is named.

Without RUN it also asks each cloud of the sites file for what any run has there, also one
of another machine. It removes what is past its lifetime, and lists the rest with its owner.

Examples:
   zorilla gc
   zorilla gc ab12cd34

Exit status: 0 when nothing is left, 3 when something could not be reached.`,
		Action: func(c *cli.Context) error { return gc(c, stderr) },
	}
}

func gc(c *cli.Context, stderr *os.File) error {
	screen := terminal.NewScreen(stderr, stderr, false)
	opts := cleanup.Options{Access: sites.Access{Backends: all.Registry()}}
	var list []*sites.Site
	path, err := sites.Find(c.String("sites"))
	if err == nil && path != "" {
		var backends []gat.Backend
		var file *sites.File
		if file, backends, err = readSites(path); err == nil {
			opts.Backends, list = backends, file.List
		}
	}
	switch {
	case err != nil && c.IsSet("sites"):
		return &usageError{err, ""}
	case err != nil:
		screen.Say("warning: %v", err)
	}
	if c.Args().Present() {
		state, err := openState()
		if err != nil {
			return err
		}
		for _, arg := range c.Args().Slice() {
			info, err := findRun(c, state, arg)
			if err != nil {
				return err
			}
			if info.Session != "" && resume.Possible(info) {
				return usage("", "run %s shares its sites with the other jobs of its session; \"zorilla gc %s\" discards the results of all", info.Begun.Run, info.Session)
			}
			opts.Runs = append(opts.Runs, info.Begun.Run)
		}
	}
	asker := terminal.NewAsker(screen)
	opts.Ask, opts.Say = asker.Ask, func(text string) { screen.Say("%s", text) }
	ctx, stop := interruptible(c.Context, screen, asker, `left at once; "zorilla gc" goes on with the rest`)
	defer stop()
	if state, err := openState(); err == nil { // else cleaning up tells why
		all, _ := state.Runs()
		for _, run := range all {
			if len(opts.Runs) == 0 && !resume.Possible(run) || slices.Contains(opts.Runs, run.Begun.Run) {
				runMissedOnEnd(ctx, run, stderr)
			}
		}
	}
	report, err := cleanup.Run(ctx, opts)
	var rented []string
	if len(opts.Runs) == 0 {
		var failed error
		rented, failed = cleanup.Clouds(ctx, opts, list)
		err = errors.Join(err, failed)
	}
	asker.Close()
	for _, text := range rented {
		screen.Say("%s", text)
	}
	left, last := 0, ""
	for _, r := range report.Runs {
		screen.Say("run %s: removed %d %s, %d left", r.Run, len(r.Removed), words.Plural(len(r.Removed), "thing"), len(r.Left))
		for _, l := range r.Left {
			left++
			screen.Say("  %s", leftText(l, last))
			last = l.Reason
		}
	}
	for _, r := range report.Alone {
		for _, text := range sweepsAlone(r) {
			screen.Say("run %s is left alone: %s", r.Begun.Run, text)
		}
	}
	for _, r := range report.Elsewhere {
		screen.Say("run %s is left alone: %s", r.Begun.Run, elsewhere(r))
	}
	for _, m := range report.Emptied {
		screen.Say("site %s: removed the cache %s", m.Site, strings.TrimPrefix(m.Host+":"+m.What.Path, ":"))
	}
	for _, k := range report.Kept {
		goes := "when it was not used for 30 days"
		switch k.Kind {
		case runs.KindPackages:
			goes = "with the first run there after a week"
		case runs.KindFiles:
			goes = "with the first run there after a week without use, and you may remove it at any time"
		}
		screen.Say("site %s keeps %s for later runs; it goes %s", k.Site, k.What.Path, goes)
	}
	if c.Bool("packages") {
		if err := packages.Clear(""); err != nil {
			return fmt.Errorf("packages on this machine: %w", err)
		}
	}
	if dir, size := packages.Kept(""); size > 0 {
		screen.Say("packages of earlier runs are in %s: %s, at most %s; zorilla gc --packages removes them", terminal.ShortPath(dir), words.FormatSize(size), words.FormatSize(packages.MaxCache+packages.MaxInstalled))
	}
	switch {
	case errors.Is(err, runs.ErrRunning):
		return usage("", "%w", err)
	case err != nil:
		return fmt.Errorf("clean up: %w", err)
	case ctx.Err() != nil:
		return exitStatus(runs.ExitInterrupted)
	case left > 0:
		return exitStatus(runs.ExitSites)
	case len(report.Runs)+len(report.Alone)+len(report.Elsewhere)+len(rented) == 0:
		if len(report.Kept) > 0 {
			screen.Say("nothing else is left behind")
		} else {
			screen.Say("nothing is left behind")
		}
	}
	return nil
}

// leftText tells of one thing that is left, and why, unless that was the last reason told.
func leftText(l runs.Leftover, last string) string {
	text := "left at site " + l.Site + ": " + l.Name
	if l.Reason != "" && l.Reason == last {
		return text + ", for the same reason"
	}
	return text + terminal.Because(strings.TrimPrefix(l.Reason, "site "+l.Site+": "))
}
