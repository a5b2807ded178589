package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
)

func rerunCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "rerun",
		Usage:     "run the failed and new tasks of a sweep",
		UsageText: "[flags] [RUN | DIR] [SELECTOR...]",
		Description: `Runs the tasks that failed or are new, with your current files, and updates the same output
directory. It also repeats tasks whose own input changed or whose results were deleted.
After a change to something shared, such as your script, it asks whether to keep the
outdated results. Without a terminal it then needs --outdated, --touch or --keep-outdated.
Flags are added to those of the original run, but those that name tasks replace them;
--max-cost must be given again. For a record that is not yours, name its output directory
DIR and the sites. Results that wait at the sites are downloaded first. If a killed sweep
continues there, use "zorilla attach" instead. For details, run "zorilla help sweeps".

With a SELECTOR after RUN, rerun repeats exactly those tasks, also finished ones. It has
numbers (25-36), values (T=15) or states (state=failed); see "zorilla help steering".

For any run with --out ., rerun also puts in place the results that a conflict, a full disk
or a crash left in the output directory. RUN defaults to the newest such run or sweep; with
--all, to the newest run; with a flag that needs a sweep, to the newest sweep.

Examples:
   zorilla rerun
   zorilla rerun --array 1-150
   zorilla rerun zorilla-last T=15
   zorilla rerun ab12cd34 --memory 8GB

Exit status: as for "zorilla run"; 0 if there is nothing to do; 2 if there is no such sweep.`,
		Flags: slices.Concat(
			[]cli.Flag{
				&cli.BoolFlag{Name: "same", Usage: "use the files and tasks of the original run"},
				&cli.BoolFlag{Name: "outdated", Usage: "also repeat the tasks whose results are outdated"},
				&cli.BoolFlag{Name: "all", Usage: "repeat every task, or a single command"},
				&cli.BoolFlag{Name: "touch", Usage: "accept the present files for the finished tasks"},
				&cli.BoolFlag{Name: "keep-outdated", Usage: "keep outdated results, and mark them"},
				&cli.BoolFlag{Name: "accept", Usage: "put in place the code that --out . has withheld"},
				&cli.BoolFlag{Name: "dry-run", Usage: "list the tasks that would run, and why"},
			},
			[]cli.Flag{&cli.StringFlag{Name: "out", Category: groupFiles, Usage: "confirm the `SITE:/PATH` of a record that is not yours"}},
			rerunFlags(new(workload.Request), new(workload.Request)).definitions(detachFlag())),
		Action: func(ctx context.Context, c *cli.Command) error {
			if c.Bool(detachFlagName) { // a login for the download may need the terminal
				if err := collectBeforeDetach(ctx, c, stdout, stderr); err != nil {
					return endWith(err, c.Bool("json"), stdout)
				}
			}
			return withDetach(ctx, c, stdout, stderr, func(run runFunc) error { return rerun(ctx, c, run, stdout, stderr) })
		},
	}
}

// taskFlags are the names of the flags that define the tasks of a sweep.
var taskFlags = []string{"array", "each", "table", "grid"}

// rerunFlags are the flags of run, except those for a parallel job's size, and for the output directory and its layout.
// Those that define the tasks are bound to given, and the others to r.
func rerunFlags(r, given *workload.Request) boundFlags {
	return slices.Concat(jobFlags(given).only(taskFlags...), jobFlags(r).without(taskFlags...).without("workers", "min", "out", "pack-logs"), viewFlags(r))
}

func rerun(ctx context.Context, c *cli.Command, run runFunc, stdout, stderr *os.File) error {
	if err := checkRerunSelector(c); err != nil {
		return err
	}

	if repeatOf(c) != "" && c.Bool("same") {
		return hint.Errorf(usage("", "--same cannot repeat finished tasks, because their files are not saved"), "remove --same")
	}

	if c.Bool("touch") && (repeatOf(c) != "" || c.Bool("same")) {
		return hint.Errorf(usage("", "--touch cannot be combined with --all, --outdated or --same"), "remove one of these flags")
	}

	if c.Bool("keep-outdated") && slices.ContainsFunc([]string{"all", "outdated", "touch"}, c.Bool) {
		return hint.Errorf(usage("", "--keep-outdated cannot be combined with --all, --outdated or --touch"), "remove one of these flags")
	}

	state, scope, err := openRecords(c)
	if err != nil {
		return err
	}
	if err := checkRunComesFirst(c, state); err != nil {
		return err
	}
	chosen, info, err := scope.chooseRerun(c, state)
	if err != nil {
		return err
	}
	words, _ := rerunArguments(c)
	if len(words) > 0 { // a mistake must be found before anything is downloaded or moved
		if _, err := selectTasks(ctx, info, words); err != nil {
			return err
		}
	}

	if !isSweep(info) && (c.Bool("touch") || c.Bool("dry-run")) {
		return usage("", "--touch and --dry-run apply only to sweeps, and run %s is not one", info.Header.Run)
	}
	if info.Running {
		return hint.Errorf(usage("", "run %s is still running", info.Header.Run), "follow it with zorilla attach %s", info.Header.Run)
	}
	if err := checkNeededVersion(info); err != nil {
		return err
	}
	collected, err := collectWaiting(ctx, c, state, info, stdout, stderr)
	if err != nil {
		return err
	}
	if collected { // the records have changed
		return rerun(ctx, c, run, stdout, stderr)
	}
	if err := checkVersion(chosen); err != nil {
		printLine(stderr, "warning: %v", err)
	}

	put, err := finishInPlace(ctx, c, info, scope.origin(info), stderr)
	mayHaveWork := isSweep(info) || c.Bool("all")
	continues := mayHaveWork && (err == nil || errors.Is(err, inplace.ErrConflict))
	if !continues && (put || err != nil) {
		return err
	}
	conflicts := hint.Of(err)

	var r workload.Request
	if isSweep(info) {
		r, err = scope.readContinuedSweep(chosen, info, c.Bool("same"))
	} else {
		r, err = scope.readSingle(c, info)
	}
	if err != nil {
		return err
	}
	if info.Archived && isSweep(info) && !c.Bool("dry-run") {
		if err := checkWritable(info); err != nil {
			return err
		}
	}
	if r.Untrusted {
		scope.keepOwnSandbox(&r, info)
		if err := checkForeign(c, &r, info); err != nil {
			return err
		}
	}
	recordedCommand := r.Spec.Command // without the secrets that the user may type again
	if err := fillOmitted(c, &r, info, stderr); err != nil {
		return err
	}
	if !slices.ContainsFunc([]string{"session", "new", "site", "sites"}, c.IsSet) {
		if err := useSitesOfKilledSession(&r.Machines, state, info); err != nil {
			err = usage("", "cannot read the sites of the session of run %s: %w", info.Header.Run, err)
			return hint.Errorf(err, "add --new to use other machines")
		}
	}
	if !c.IsSet("sites") {
		if err := checkSameSitesFile(r); err != nil {
			return err
		}
	}

	if r.Spec.Earlier != nil {
		r.Spec.Earlier.Same = c.Bool("same")
		r.Spec.Earlier.Repeat = repeatOf(c)
		r.Spec.Earlier.Selector = words
		r.Spec.Earlier.Touch = c.Bool("touch")
		r.Spec.Earlier.KeepOutdated = c.Bool("keep-outdated")
		r.Spec.Earlier.DryRun = c.Bool("dry-run")
		r.Spec.Earlier.Conflicts = conflicts
	}
	r.Machines.MaxCost = 0 // the spending limit applied only to the first run
	r.Spec.View.UI = false // a rerun from the page must not start another server

	var given workload.Request
	if err := rerunFlags(&r, &given).apply(c); err != nil {
		return err
	}
	if c.Bool("dry-run") { // its report consists of notes
		r.Spec.View.Quiet = false
	}
	if err := r.Spec.Extend(&given.Spec.Spec); err != nil {
		return &usageError{err: err}
	}
	if c.IsSet("guests") && !c.IsSet("trust-guests") { // --guests, or --guests=false, withdraws the earlier trust
		r.Spec.TrustGuests = false
	}
	if c.IsSet("site") || c.IsSet("sites") {
		dropUnusedSettings(&r.Machines, c.StringSlice("set"), stderr)
	}
	if r.Machines.New { // --new overrides the session that the earlier run selected with --session
		r.Machines.Session = ""
	}
	noteRerunFlags(c, &r, info)

	if r.Untrusted {
		showForeign(r, recordedCommand, info.Run, stderr)
	} else if !isSweep(info) && !r.Spec.View.Quiet {
		printLine(stderr, "repeating the command of run %s", info.Run)
	}
	return run(r)
}

// chooseRerun returns the run that the command line selects, and the newest run in its output directory. That one may
// have added tasks.
func (s *runScope) chooseRerun(c *cli.Command, state *record.State) (chosen, latest record.RunInfo, err error) {
	chosen, err = s.choose(c, state, func(r record.RunInfo) bool {
		if c.Bool("accept") {
			return hasUnplaced(r)
		}
		if needsSweep(c) {
			return isSweep(r)
		}
		return canRerun(r) || (c.Bool("all") && isJob(r))
	})
	if err != nil {
		return chosen, latest, err
	}
	latest, err = latestRunOf(s.own, chosen)
	return chosen, latest, err
}

// checkSameSitesFile returns an error if the saved --sites of a request now leads into a copy of the project. The user
// has not named that file, and the copy may have come from someone else.
func checkSameSitesFile(r workload.Request) error {
	file := r.Machines.SitesFile
	if file == "" || format.IsAbs(file) || !r.HasOtherDir() {
		return nil
	}

	path := format.PathIn(r.Machines.Dir, file)
	err := usage("", "the run was started in another copy of this directory, so its --sites does not name %s", quoted.Path(path))
	return hint.Errorf(err, "if you trust that file, add --sites %s", usershell.Quote(path))
}

// needsSweep reports whether a flag is set that applies only to a sweep.
func needsSweep(c *cli.Command) bool {
	return slices.ContainsFunc(taskFlags, c.IsSet) || slices.ContainsFunc([]string{"same", "outdated", "touch", "keep-outdated", "dry-run"}, c.Bool)
}

// repeatOf returns the finished tasks that the command line selects.
func repeatOf(c *cli.Command) workload.Repeat {
	switch words, _ := rerunArguments(c); {
	case len(words) > 0:
		return workload.RepeatSelected
	case c.Bool("all"):
		return workload.RepeatAll
	case c.Bool("outdated"):
		return workload.RepeatOutdated
	}
	return ""
}

// rerunArguments returns the arguments that follow RUN: the words of a selector, and after "--" a command that was not saved.
func rerunArguments(c *cli.Command) (words, command []string) {
	args := c.Args().Tail()
	dashes := slices.Index(os.Args, "--")
	if dashes < 0 {
		return args, nil
	}
	n := len(args) - len(os.Args[dashes+1:])
	if n <= 0 {
		return nil, args
	}
	return args[:n-1], args[n:] // see [followsSelector]
}

// checkRerunSelector returns an error if other arguments than a selector follow RUN, or if a flag also chooses the tasks.
func checkRerunSelector(c *cli.Command) error {
	words, _ := rerunArguments(c)
	if len(words) == 0 {
		return nil
	}
	for _, word := range words {
		if word != "" && !selector.Resembles(word) {
			return extraRerunArgument(c, word)
		}
	}

	for _, flag := range slices.Concat(taskFlags, []string{"all", "outdated", "touch", "same"}) {
		if c.IsSet(flag) {
			return hint.Errorf(usage("", "a selector cannot be combined with --%s", flag), "use two commands")
		}
	}
	return nil
}

// extraRerunArgument returns the error for an argument of rerun that is neither a run nor a selector.
func extraRerunArgument(c *cli.Command, extra string) error {
	if c.IsSet("each") {
		return hint.Errorf(usage("", "unexpected argument %s", quoted.Path(extra)), "quote the pattern of --each, and omit the command")
	}
	return usage(c.FullName(), "unexpected argument %s: rerun always uses the sweep's original command", quoted.Path(extra))
}

// latestRunOf returns the newest of the runs in the output directory of a sweep, which may be that sweep itself. It
// returns any other run unchanged.
func latestRunOf(runs []record.RunInfo, sweep record.RunInfo) (record.RunInfo, error) {
	if !isSweep(sweep) {
		return sweep, nil
	}

	latest := sweep
	for _, r := range runs {
		hasSameOut := r.Header.Out == sweep.Header.Out || sameDir(r.Header.Out, sweep.Header.Out)
		if hasSameOut && (isSweep(r) || r.HasOtherFormat()) {
			latest = r
		}
	}
	return readable(latest)
}

// readContinuedSweep returns the request of the chosen run, with the tasks of the latest run of the same sweep. If same
// is set, the request refers to the files of the chosen run.
func (s *runScope) readContinuedSweep(chosen, latest record.RunInfo, same bool) (workload.Request, error) {
	r, err := s.readSweep(chosen)
	if err != nil || latest.Header.Run == chosen.Header.Run {
		return r, err
	}
	later, err := s.readSweep(latest)
	if err != nil {
		return r, err
	}

	if later.Untrusted || r.Untrusted { // nothing of the user's own request may be combined with another's
		return later, nil
	}

	hasSameCommand := slices.Equal(record.PublicCommand(later.Spec.Command), record.PublicCommand(r.Spec.Command))
	if !sameDir(later.Spec.Dir, r.Spec.Dir) || !hasSameCommand {
		err := usage("", "the results of run %s no longer exist: run %s has used %s for another command", chosen.Header.Run, latest.Header.Run, quoted.Path(latest.Header.Out))
		return r, hint.Errorf(err, "start the sweep again with zorilla run")
	}

	r.Spec.UseTasksOf(&later.Spec)
	switch {
	case !same:
		r.Spec.Earlier = later.Spec.Earlier
	case later.Spec.Earlier.Sweep.Count() != r.Spec.Earlier.Sweep.Count():
		err := usage("", "--same: run %s has no files for the tasks that were added later", chosen.Header.Run)
		return r, hint.Errorf(err, "remove --same, or name run %s", latest.Header.Run)
	}
	return r, nil
}

// dropUnusedSettings removes, with a warning, the earlier run's --set values that apply to none of the
// sites of the rerun. Values in given, from the rerun's own command line, remain so that they are reported
// as errors.
func dropUnusedSettings(m *workload.Machines, given []string, stderr *os.File) {
	m.Set = slices.DeleteFunc(m.Set, func(setting string) bool {
		_, err := sites.Choose(provision.RulesOf(newCatalog()), m.Dir, m.SitesFile, m.Sites, setting)
		if slices.Contains(given, setting) || !errors.Is(err, sites.ErrNotApplicable) {
			return false
		}
		fmt.Fprintf(stderr, "zorilla: warning: ignoring the earlier --set %s, which applies to none of the sites of this run\n", record.PublicCommand([]string{"--set", setting})[1])
		return true
	})
}

// readSweep returns the saved request of a sweep.
func (s *runScope) readSweep(info record.RunInfo) (workload.Request, error) {
	r, err := workload.ReadSweep(info)
	if err != nil {
		return r, requestError(info, err)
	}

	at, isAtSite := sites.ParsePath(r.Spec.Out)
	lacksRecords := !isDirectory(info.Header.Out) && !info.Status.Discarded()
	if isAtSite && lacksRecords {
		err := usage("", "run %s cannot continue without its local records in %s; this does not affect its results in %v", info.Header.Run, quoted.Path(info.Header.Out), at)
		return r, hint.Errorf(err, "for further tasks, use zorilla run with another --out")
	}

	err = s.relocate(&r, info)
	return r, checkSweep(r, err)
}

// checkSweep returns a usage error if reading a sweep's request has failed with err, or if its directory is gone.
func checkSweep(r workload.Request, err error) error {
	if err != nil {
		return &usageError{err: err}
	}
	if _, err := os.Stat(r.Spec.Dir); err != nil {
		err = usage("", "cannot use the directory in which the sweep was started: %w", err)
		return hint.Errorf(err, "if you have moved it, move it back to %s", quoted.Path(r.Spec.Dir))
	}
	return nil
}

// useSitesOfKilledSession makes the rerun of a sweep use new machines at the sites of its session. It does
// so only if that session was killed, and has other sweeps that wait for a launcher.
func useSitesOfKilledSession(m *workload.Machines, state *record.State, sweep record.RunInfo) error {
	session, err := state.Run(sweep.Session)
	if err != nil || !record.Resumable(session) || record.AwaitsDownload(session) {
		return nil
	}
	saved, err := workload.ReadRequest(session)
	if err != nil {
		return err
	}

	killed := saved.Machines
	m.New = true
	m.Sites = killed.Sites
	m.Set = killed.Set
	m.SitesFile = format.PathIn(killed.Dir, killed.SitesFile)
	m.Settings = killed.Settings
	m.Pilot = format.PathIn(killed.Dir, killed.Pilot)
	return nil
}

func isSweep(r record.RunInfo) bool { return r.Status.Sweep != nil }

// canRerun reports whether rerun applies to r: a sweep, or a run with --out . that is no longer running.
func canRerun(r record.RunInfo) bool { return isSweep(r) || hasUnplaced(r) }

// hasUnplaced reports whether a run with --out . has ended, and may have results that are not in place.
func hasUnplaced(r record.RunInfo) bool {
	_, err := inplace.Open(r.Path)
	return err == nil && !r.Running
}

// finishInPlace moves the remaining result files of a run with "--out ." into the project directory, if no
// task has to run again. It reports whether it did so. Origin is the directory in which the run was started.
func finishInPlace(ctx context.Context, c *cli.Command, info record.RunInfo, origin string, stderr *os.File) (bool, error) {
	repeatsAll := c.Bool("all") && (!isSweep(info) || origin != info.Dir)
	if repeatsAll || c.Bool("dry-run") || info.Archived {
		return false, nil
	}
	if origin != info.Dir {
		return false, checkNothingToPlace(info, origin)
	}

	put, err := frontend.FinishInPlace(info, c.Bool("accept"), func(l inplace.Line) {
		if l.Warning || !c.Bool("quiet") {
			fmt.Fprintf(stderr, "zorilla: %s\n", inPlaceText(l))
		}
	})
	if !put || err != nil {
		return put, err
	}

	runMissedOnEnd(ctx, info, stderr)
	if st := info.Status; st.Sweep == nil && (st.Done < st.Workers || st.Outcome == record.OutcomeApp) {
		err := usage("", "run %s has failed or unfinished workers", info.Header.Run)
		return true, hint.Errorf(err, "to repeat its command, run zorilla rerun --all %s", info.Header.Run)
	}
	return true, nil
}

// checkNothingToPlace returns an error if a run of a moved or copied project has no tasks to run, but results that are
// not in place. Its record describes only the files in origin.
func checkNothingToPlace(info record.RunInfo, origin string) error {
	_, err := inplace.Open(info.Path)
	isPending := err == nil
	if sweep := info.Status.Sweep; !isPending || (sweep != nil && sweep.Done < sweep.Tasks) {
		return nil
	}
	if history, err := project.ReadSweepHistory(info.Header.Out); err != nil || history.Pending != nil {
		return err // the sweep's own record suffices
	}
	err = usage("", "the remaining results of run %s can be put in place only in %s", info.Header.Run, quoted.Path(origin))
	return hint.Errorf(err, "run zorilla rerun in %s, or add --all to compute them again here", quoted.Path(origin))
}

func inPlaceText(l inplace.Line) string {
	if l.Warning {
		return "warning: " + l.Text
	}
	return l.Text
}
