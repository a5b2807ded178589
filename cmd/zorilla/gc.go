package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages"
)

func gcCommand(stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "gc",
		Usage:     "remove what runs left behind because they could not",
		UsageText: "[flags] [RUN...]",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "sites", Usage: "sites `FILE` that describes queueing systems of its own", DefaultText: "as for run"},
			&cli.BoolFlag{Name: "fetch", DisableDefaultText: true, Usage: "copy results that wait at a site to the run's output directory, then remove them there"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, DisableDefaultText: true, Usage: "discard the results of RUN that wait at a site, without asking"},
			&cli.BoolFlag{Name: "packages", DisableDefaultText: true, Usage: "remove the packages, too, that this machine keeps for later runs"},
		},
		Description: `It logs in again wherever runs without a launcher made something, ends what lives
there and removes the rest. Without RUN it does so for all runs. Runs that go on
are not touched, nor those that another machine with the same home directory has
started, until nothing was heard of them for as long as their lease. If a run that was
killed has a command of --on-end, that runs now. Without RUN, and when no run goes on,
it also empties what hosts keep because of "cache" in the sites file.

Results of which a site has the only copy are listed and kept. --fetch brings them here;
"zorilla attach" does that for a sweep whose launcher was killed. They are discarded only
if you name their run and confirm.

Without RUN it also asks each cloud of the sites file for what any run has there, also one
of another machine. It removes what is past its lifetime, and lists the rest with its owner.

Examples:
   zorilla gc
   zorilla gc --fetch ab12cd34

Exit status: 0 when nothing is left, 2 when results of a named run were kept, 3 when
something could not be reached.`,
		Action: func(c *cli.Context) error { return gc(c, stderr) },
	}
}

func gc(c *cli.Context, stderr *os.File) error {
	screen := terminal.NewScreen(stderr, stderr, false)
	opts := cleanup.Options{Access: sites.Access{Backends: all.Registry()}}
	var list []*sites.Site
	path, err := sites.Find("", c.String("sites"))
	if err == nil && path != "" {
		catalog := newCatalog()
		var file *sites.File
		if file, err = sites.Read(path, provision.RulesOf(catalog)); err == nil {
			opts.Backends, list = catalog.Backends(), file.List
		}
	}
	switch {
	case err != nil && c.IsSet("sites"):
		return &usageError{err, ""}
	case err != nil:
		screen.Printf("warning: %v", err)
	}
	if c.Bool("yes") && (c.Bool("fetch") || !c.Args().Present()) {
		return usage(c.Command.HelpName, "--yes discards results: name their run, and do not combine it with --fetch")
	}
	asker := terminal.NewAsker(screen)
	defer asker.Close()
	opts.Ask, opts.Notify = asker.Ask, func(text string) { screen.Printf("%s", text) }
	opts.Decide = decideOnResults(c, asker)
	ctx, stop := interruptible(c.Context, screen, asker, `left at once; "zorilla gc" goes on with the rest`)
	defer stop()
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
			if info.Session != "" && record.Resumable(info) {
				return usage("", "run %s shares its sites with the other jobs of its session; \"zorilla gc %s\" discards the results of all", info.Header.Run, info.Session)
			}
			if err := confirmDiscardOfSweeps(ctx, c, asker, info); err != nil {
				return err
			}
			opts.Runs = append(opts.Runs, info.Header.Run)
		}
	}
	if state, err := openState(); err == nil { // otherwise cleanup.Run reports the error
		all, _ := state.Runs()
		for _, run := range all {
			if len(opts.Runs) == 0 && !record.Resumable(run) || slices.Contains(opts.Runs, run.Header.Run) {
				runMissedOnEnd(ctx, run, stderr)
			}
		}
	}
	report, err := cleanup.Run(ctx, opts)
	var rented []string
	if len(opts.Runs) == 0 {
		var failed error
		clouds := slices.DeleteFunc(slices.Clone(list), func(s *sites.Site) bool { return !provision.TraitsOf(s).Paid })
		rented, failed = cleanup.Clouds(ctx, opts, clouds)
		err = errors.Join(err, failed)
	}
	asker.Close()
	for _, text := range rented {
		screen.Printf("%s", text)
	}
	left, last, kept := 0, "", false
	for _, r := range report.Runs {
		for _, results := range r.Results {
			kept = kept || results.Action == cleanup.Keep
			screen.Printf("run %s: %s", r.Run, resultsText(results))
		}
		if len(r.Results) == 0 || len(r.Removed)+len(r.Left) > 0 {
			screen.Printf("run %s: removed %d %s, %d left", r.Run, len(r.Removed), format.Plural(len(r.Removed), "thing"), len(r.Left))
		}
		for _, l := range r.Left {
			left++
			screen.Printf("  %s", leftText(l, last))
			last = l.Reason
		}
	}
	for _, r := range report.Alone {
		for _, text := range sweepsAlone(r) {
			screen.Printf("run %s is left alone: %s", r.Header.Run, text)
		}
	}
	for _, r := range report.Elsewhere {
		screen.Printf("run %s is left alone: %s", r.Header.Run, elsewhere(r))
	}
	for _, m := range report.Emptied {
		screen.Printf("site %s: removed the cache %s", m.Site, strings.TrimPrefix(m.Host+":"+m.Details.Path, ":"))
	}
	for _, k := range report.Kept {
		goes := "when it was not used for 30 days"
		switch k.Kind {
		case record.KindPackages:
			goes = "with the first run there after a week"
		case record.KindFiles:
			goes = "with the first run there after a week without use, and you may remove it at any time"
		}
		screen.Printf("site %s keeps %s for later runs; it goes %s", k.Site, k.Details.Path, goes)
	}
	if c.Bool("packages") {
		if err := packages.Clear(""); err != nil {
			return fmt.Errorf("packages on this machine: %w", err)
		}
	}
	if dir, size := packages.CacheSize(""); size > 0 {
		screen.Printf("packages of earlier runs are in %s: %s, at most %s; zorilla gc --packages removes them", terminal.ShortPath(dir), bytesize.Format(size), bytesize.Format(packages.MaxCache+packages.MaxInstalled))
	}
	switch {
	case errors.Is(err, record.ErrRunning):
		return usage("", "%w", err)
	case err != nil:
		return fmt.Errorf("clean up: %w", err)
	case ctx.Err() != nil:
		return exitStatus(record.ExitInterrupted)
	case left > 0:
		return exitStatus(record.ExitSites)
	case kept && len(opts.Runs) > 0:
		return exitStatus(record.ExitUsage)
	case len(report.Runs)+len(report.Alone)+len(report.Elsewhere)+len(rented) == 0:
		if len(report.Kept) > 0 {
			screen.Printf("nothing else is left behind")
		} else {
			screen.Printf("nothing is left behind")
		}
	}
	return nil
}

// decideOnResults returns the function that decides about results of which a site has the only copy.
func decideOnResults(c *cli.Context, asker *terminal.Asker) func(context.Context, cleanup.Results) cleanup.Action {
	return func(ctx context.Context, r cleanup.Results) cleanup.Action {
		switch {
		case c.Bool("fetch"):
			return cleanup.Fetch
		case c.Bool("yes"):
			return cleanup.Discard
		case !c.Args().Present():
			return cleanup.Keep
		}
		question := fmt.Sprintf("%s has the only copy of results of run %s. Fetch, discard or keep them? [f/d/K]", r.Host, r.Run)
		answer, _ := asker.Ask(ctx, "", question, false) // without an answer the results are kept
		switch strings.ToLower(strings.TrimSpace(answer)) {
		case "f", "fetch":
			return cleanup.Fetch
		case "d", "discard":
			return cleanup.Discard
		}
		return cleanup.Keep
	}
}

// confirmDiscardOfSweeps returns an error if the sites of a run may have results for "zorilla attach",
// unless the user agrees to discard them.
func confirmDiscardOfSweeps(ctx context.Context, c *cli.Context, asker *terminal.Asker, run record.RunInfo) error {
	sweeps := record.WaitingSweeps(run)
	if len(sweeps) == 0 || c.Bool("yes") {
		return nil
	}
	risk := fmt.Sprintf("the sites of run %s may have the only copy of results; \"zorilla attach %s\" fetches them", run.Header.Run, sweeps[0])
	if !c.Bool("fetch") {
		answer, _ := asker.Ask(ctx, "", risk+". Discard them? [y/N]", false) // an error counts as "no"
		answer = strings.ToLower(strings.TrimSpace(answer))
		if answer == "y" || answer == "yes" {
			return nil
		}
	}
	return usage("", "%s, \"zorilla gc --yes %s\" discards them", risk, run.Header.Run)
}

// resultsText describes the action taken on results of which a site had the only copy.
func resultsText(r cleanup.Results) string {
	switch r.Action {
	case cleanup.Discard:
		return "discarded the results at " + r.Host
	case cleanup.Fetch:
		text := fmt.Sprintf("fetched the results from %s to %s", r.Host, terminal.ShortPath(r.Fetched))
		if r.Skipped > 0 {
			text += fmt.Sprintf(", without special files and links that lead outside (%d)", r.Skipped)
		}
		return text
	}
	until := ""
	if !r.Until.IsZero() {
		until = " until " + r.Until.Local().Format("Jan 2 15:04")
	}
	return fmt.Sprintf(`%s keeps the only copy of results in %s%s; "zorilla gc --fetch %s" fetches them, "zorilla gc --yes %[4]s" discards them`, r.Host, r.Path, until, r.Run)
}

// leftText describes one leftover resource and the reason why it remains. It does not repeat the reason if
// that equals last.
func leftText(l record.Leftover, last string) string {
	text := "left at site " + l.Site + ": " + l.Name
	if l.Reason != "" && l.Reason == last {
		return text + ", for the same reason"
	}
	return text + format.Because(gat.TrimSite(l.Site, l.Reason))
}
