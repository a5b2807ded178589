package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
)

func gcCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "gc",
		Usage:     "clean up what killed or disconnected runs left at the sites",
		UsageText: "[flags] [RUN...]",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "sites", Usage: "read clouds and custom schedulers from `FILE`"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "discard the remaining results of RUN without asking"},
			&cli.BoolFlag{Name: "packages", Usage: "also empty the caches of the sites and of this machine"},
			&cli.BoolFlag{Name: "json", Usage: "print what was removed and kept as one line of JSON"},
			&cli.StringSliceFlag{Name: delegatedFlag, Hidden: true},
		},
		Description: `Logs in to the sites of runs that no longer have a launcher, stops their processes and
batch jobs, and removes their files. It does not touch running runs. Without RUN, it cleans
up all runs that have no results at their sites, and also expired cloud instances. It lists
the sites' caches, and --packages removes them.

A run that may have results at a site is listed and kept; "zorilla attach" downloads them.
It is removed only if you name it and confirm. After an upgrade, gc executes the version
that has started each run. For details, run "zorilla help runs".

Examples:
   zorilla gc
   zorilla gc --yes ab12cd34

Exit status: 0 if nothing is left; 2 if the results of a named run were kept; 3 if a site
could not be reached, or the record of a run is damaged.`,
		Action: func(ctx context.Context, c *cli.Command) error { return gc(ctx, c, stdout, stderr) },
	}
}

// recordedAccess returns the access to the sites in the records of runs, and the sites of the sites file. That file
// provides the custom schedulers.
func recordedAccess(c *cli.Command, screen *terminal.Screen, asker *terminal.Asker) (access sites.Access, list []*sites.Site, err error) {
	access = sites.Access{Backends: all.Registry(), Ask: asker.Ask, Notify: func(text string) { screen.Printf("%s", text) }}
	path := sites.Find("", c.String("sites"))
	if path == "" {
		return access, nil, nil
	}

	catalog := newCatalog()
	file, err := sites.Read(path, provision.RulesOf(catalog))
	switch {
	case err != nil && c.IsSet("sites"):
		return access, nil, &usageError{err, ""}
	case err != nil:
		screen.Printf("warning: %v", err)
		return access, nil, nil
	}

	access.Backends = catalog.Backends()
	return access, file.List, nil
}

func gc(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	if c.Bool("yes") && !c.Args().Present() {
		return usage(c.FullName(), "--yes discards results, so it requires a RUN")
	}

	screen := terminal.NewScreen(stderr, stderr, false)
	asker := terminal.NewAsker(screen)
	defer asker.Close()
	access, list, err := recordedAccess(c, screen, asker)
	if err != nil {
		return err
	}

	ctx, stop := interruptible(ctx, screen, asker, exitedWithoutCleanup("zorilla gc"))
	defer stop()
	opts := cleanup.Options{
		Access: access,
		Caches: c.Bool("packages"),
		Discard: func(ctx context.Context, run string, places []string) bool {
			return c.Bool("yes") || confirmDiscard(ctx, asker, run, places)
		},
		Ending: func(run record.RunInfo) { runMissedOnEnd(ctx, run, stderr) },
	}

	if c.IsSet(delegatedFlag) {
		return delegatedGC(ctx, c, opts, screen, stdout)
	}

	state, err := openState()
	if err != nil {
		return err
	}
	if opts.Runs, err = namedRuns(c, state); err != nil {
		return err
	}
	byProgram, err := keptRuns(state, opts.Runs)
	if err != nil {
		return err
	}
	delegated := slices.Concat(slices.Collect(maps.Values(byProgram))...)
	opts.Skip = func(run string) bool { return slices.Contains(delegated, run) }

	result := gcResult{others: delegateGC(ctx, c, byProgram, stderr)}
	result.Report, result.err = cleanup.Run(ctx, opts)
	for _, run := range result.Runs {
		receipt.Update(state, run.Run)
	}
	for _, other := range result.others {
		result.err = errors.Join(result.err, other.Failures.Err())
	}

	if len(opts.Runs) == 0 {
		noteUnreadSites(c, stderr) // its clouds are not searched
		clouds := slices.DeleteFunc(slices.Clone(list), func(s *sites.Site) bool { return !provision.TraitsOf(s).Paid })
		result.clouds, err = cleanup.Clouds(ctx, opts, clouds)
		result.err = errors.Join(result.err, err)
	}
	asker.Close()

	result.packages, err = cleanPackageCache(c.Bool("packages"))
	result.err = errors.Join(result.err, err)

	if c.Bool("json") {
		if err := printJSONLine(stdout, result.json()); err != nil {
			return err
		}
	} else {
		result.print(screen)
	}

	outcome := result.json()
	left, kept := outcome.remains()
	switch {
	case errors.Is(result.err, record.ErrRunning):
		return usage("", "%w", result.err)
	case result.err != nil:
		return fmt.Errorf("clean up: %w", result.err)
	case ctx.Err() != nil:
		return exitStatus(record.ExitInterrupted)
	case left:
		return exitStatus(record.ExitSites)
	case kept && len(opts.Runs) > 0:
		return exitStatus(record.ExitUsage)
	case c.Bool("json"), len(outcome.Runs)+len(outcome.Skipped)+len(outcome.Clouds) > 0: // the output above has said what remains
	case len(result.Kept) > 0:
		screen.Printf("nothing else is left behind at the sites")
	default:
		screen.Printf("nothing is left behind at the sites")
	}
	return nil
}

// A gcResult holds everything that gc reports, as text or as JSON.
type gcResult struct {
	cleanup.Report
	others   []gcJSON // the reports of other builds, which have printed their own messages
	clouds   []cleanup.CloudRun
	packages packageCache
	err      error
}

// packageCache describes the package cache of this machine after gc.
type packageCache struct {
	Path    string `json:"path"`
	Bytes   int64  `json:"bytes"`
	Removed *int64 `json:"removed_bytes,omitempty"` // set only if the cache was emptied
}

// cleanPackageCache removes old entries from the package cache, or all entries if empty is set.
func cleanPackageCache(empty bool) (cache packageCache, err error) {
	software.Sweep("")
	cache.Path, cache.Bytes = software.CacheSize("")
	if !empty {
		return cache, nil
	}

	before := cache.Bytes
	err = software.Clear("")
	cache.Path, cache.Bytes = software.CacheSize("")
	if err != nil {
		return cache, fmt.Errorf("empty the package cache of this machine: %w", err)
	}

	cache.Removed = new(max(0, before-cache.Bytes))
	return cache, nil
}

func (r gcResult) print(screen *terminal.Screen) {
	for _, run := range r.clouds {
		screen.Printf("%s", run)
	}

	last := ""
	for _, run := range r.Runs {
		for _, results := range run.Results {
			screen.Printf("run %s: %s", run.Run, resultsText(results))
		}
		if len(run.Results) == 0 || len(run.Removed)+len(run.Left) > 0 {
			screen.Printf("run %s: removed %d %s, %d left", run.Run, len(run.Removed), format.Plural(len(run.Removed), "resource"), len(run.Left))
		}
		for _, l := range run.Left {
			screen.Printf("  %s", leftoverText(l, last))
			last = l.Reason
		}
		for _, site := range slices.Sorted(maps.Keys(run.Unconfirmed)) {
			screen.Printf("  site %s: files may remain on %s, where a pilot did not confirm its cleanup", site, strings.Join(run.Unconfirmed[site], ", "))
		}
		for _, site := range run.Unchecked {
			screen.Printf("  site %s: the compute nodes were not checked; if a pilot was killed without a warning, a later run on that node removes its files", site)
		}
	}

	for _, run := range r.Alone {
		name := run.Header.Run
		if text := neededVersionText(run); text != "" {
			screen.Printf("skipped run %s: %s", name, text)
			continue
		}

		jobs := record.WaitingJobs(run)
		if len(jobs) == 0 {
			jobs = []string{name}
		}
		for _, job := range jobs {
			text := "the job continues at its sites without a launcher, and may have results at " + strings.Join(run.RemoteSites(), ", ")
			advice := fmt.Sprintf("download them with zorilla attach %s, or stop it and discard them with zorilla gc --yes %s", job, name)
			screen.Printf("skipped run %s: %s", name, hint.Add(text, advice))
		}
	}
	for _, run := range r.Elsewhere {
		screen.Printf("skipped run %s: %s", run.Header.Run, otherMachineText(run))
	}

	for _, m := range r.Emptied {
		screen.Printf("site %s: removed the %s", m.Site, terminal.Plain(m.Name()))
	}
	for i, m := range r.Kept {
		text := fmt.Sprintf("site %s: kept the %s", m.Site, terminal.Plain(m.Name()))
		if m.Kind == record.KindNodeCaches {
			text += ", unless they share that of the head node"
		}
		if i == len(r.Kept)-1 && r.packages.Removed == nil {
			text = hint.Add(text, "remove all caches with zorilla gc --packages")
		}
		screen.Printf("%s", text)
	}

	cache := r.packages
	if cache.Removed != nil {
		screen.Printf("removed %s from the package cache", bytesize.Format(*cache.Removed))
	}
	if cache.Bytes > 0 {
		limit := bytesize.Format(software.MaxCache + software.MaxInstalled)
		text := fmt.Sprintf("the package cache %s uses %s of at most %s", terminal.ShortPath(cache.Path), bytesize.Format(cache.Bytes), limit)
		screen.Printf("%s", hint.Add(text, "empty it with zorilla gc --packages"))
	}
}

// confirmDiscard asks whether to destroy the results that a run may have at the given sites or hosts.
func confirmDiscard(ctx context.Context, asker *terminal.Asker, run string, places []string) bool {
	where := cmp.Or(strings.Join(places, ", "), "this machine")
	question := fmt.Sprintf("%s may have the only copy of results of run %s. Discard them? [y/N]", where, run)
	answer, _ := asker.Ask(ctx, "", question, false) // an error counts as "no"
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}

// resultsText describes the action taken on results that existed only at a site.
func resultsText(r cleanup.Results) string {
	if r.Action == cleanup.Discard {
		return "discarded the results at " + r.Host
	}

	until := ""
	if !r.Until.IsZero() {
		until = " until " + r.Until.Local().Format("Jan 2 15:04")
	}
	text := fmt.Sprintf("%s keeps the only copy of results in %s%s", r.Host, r.Path, until)

	discard := "discard them with zorilla gc --yes " + r.Run
	if r.Attach == "" {
		return hint.Add(text+", but the run cannot be attached", discard)
	}
	return hint.Add(text, fmt.Sprintf("download them with zorilla attach %s, or %s", r.Attach, discard))
}

// leftoverText describes one resource that could not be removed from a site, and the reason. It does not
// repeat the reason if it equals last, the reason on the previous line.
func leftoverText(l record.Leftover, last string) string {
	text := "left at site " + l.Site + ": " + l.Name
	if l.Reason != "" && l.Reason == last {
		return text + ", for the same reason"
	}
	return text + format.Because(format.WithHints(l.Reason, l.Hints))
}

// namedRuns returns the names of the runs that the arguments of gc select.
func namedRuns(c *cli.Command, state *record.State) (names []string, err error) {
	if !c.Args().Present() {
		return nil, nil
	}
	runs, err := runsToClean(c, state)
	if err != nil {
		return nil, err
	}

	for _, info := range runs {
		if info.Session != "" && record.Resumable(info) {
			err := usage("", "run %s shares its sites with the other jobs of its session", info.Header.Run)
			return nil, cmp.Or(checkNeededVersion(info), hint.Errorf(err, "discard the results of all these jobs with zorilla gc %s", info.Session))
		}
		names = append(names, info.Header.Run)
	}
	return names, nil
}

// runsToClean returns the runs that the arguments of gc name. An output directory means all runs that have used it,
// because an earlier one may have left something too.
func runsToClean(c *cli.Command, state *record.State) (runs []record.RunInfo, err error) {
	all, err := state.Runs()
	if err != nil {
		return nil, err
	}

	for _, arg := range c.Args().Slice() {
		if info, _ := state.Run(arg); info.HasOtherFormat() && info.KeptProgram() != "" {
			runs = append(runs, info)
			continue
		}

		info, err := findRun(c, state, arg)
		if err != nil {
			return nil, err
		}

		users := runsUsing(arg, all)
		isDir := slices.ContainsFunc(users, func(r record.RunInfo) bool { return r.Header.Run == info.Header.Run })
		if !isDir || !sameDir(arg, info.Header.Out) { // a project with --out . has unrelated runs
			users = []record.RunInfo{info}
		}
		runs = append(runs, users...)
	}
	return runs, nil
}
