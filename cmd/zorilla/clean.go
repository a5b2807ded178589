package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
)

const cleanHelp = `Lists the output directories in ./zorilla-runs, or only those of the given runs, and asks
before it removes them with all their results. Without a terminal it removes nothing
unless you add --yes. To clean up the sites instead, use "zorilla gc".

clean skips the runs of other users, runs that are still running or have results at a site,
and directories that you named with --out. It removes a run that has a --name only if you give
it as a RUN. For details, run "zorilla help runs".

Examples:
   zorilla clean
   zorilla clean --older-than 7d --keep 3 --yes
   zorilla clean ab12cd34

Exit status: 0; 1 if a directory could not be removed, or a RUN was skipped; 2 if there is
no such run.`

func cleanCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:        "clean",
		Usage:       "remove the output directories of old runs",
		UsageText:   "[flags] [RUN...]",
		Description: cleanHelp,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "older-than", Usage: "remove only directories older than `TIME`, such as 7d"},
			&cli.IntFlag{Name: "keep", Usage: "keep the `N` newest directories"},
			&cli.BoolFlag{Name: "dry-run", Aliases: []string{"n"}, Usage: "only list the directories"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask for confirmation"},
		},
		Action: func(ctx context.Context, c *cli.Command) error { return clean(ctx, c, stdout, stderr) },
	}
}

// A retention selects the output directories that are too new to be removed.
type retention struct {
	keep      int // number of newest directories that are not removed
	olderThan time.Duration
}

func retentionOf(c *cli.Command) (retention, error) {
	r := retention{keep: c.Int("keep")}
	if r.keep < 0 {
		return r, usage(c.FullName(), "--keep %d: the number must be 0 or more", r.keep)
	}

	if !c.IsSet("older-than") {
		return r, nil
	}

	var err error
	r.olderThan, err = format.ParseDuration(c.String("older-than"))
	if err != nil {
		return r, usage(c.FullName(), "--older-than: %w", err)
	}
	return r, nil
}

// expired returns the directories that may be removed. The list must be sorted oldest first.
func (r retention) expired(list []record.Output, now time.Time) []record.Output {
	list = slices.Clone(list[:max(0, len(list)-r.keep)])
	return slices.DeleteFunc(list, func(o record.Output) bool {
		return r.olderThan > 0 && now.Sub(o.Modified) < r.olderThan
	})
}

func clean(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	policy, err := retentionOf(c)
	if err != nil {
		return err
	}

	state, err := openState()
	if err != nil {
		return err
	}
	outputs, asked, err := outputsToClean(c, state)
	if err != nil {
		return err
	}
	screen := terminal.NewScreen(stdout, stderr, false)
	state = withRunsOf(outputs, state)
	runs, err := state.Runs()
	if err != nil {
		return err
	}

	status := 0
	skip := func(o record.Output, why string) {
		screen.Printf("skipped %s: %s", terminal.ShortPath(o.Path), why)
		if c.Args().Present() {
			status = exitLeftovers
		}
	}

	// The directories of other users and of named runs must not count for --keep.
	outputs = slices.DeleteFunc(outputs, func(o record.Output) bool {
		// Some file systems give all files to one user.
		isForeign := o.OtherUser != "" && !slices.ContainsFunc(runsIn(o, runs), func(r record.RunInfo) bool { return !r.Archived })
		if isForeign {
			skip(o, "it belongs to user "+o.OtherUser)
			return true
		}

		name := givenName(o, runs)
		isSpared := name != "" && !asked[o.Path]
		if isSpared {
			skip(o, hint.Add("you have named it "+quoted.Path(name), "to remove it, run zorilla clean "+o.Run))
		}
		return isSpared
	})

	now := time.Now()
	outputs = slices.DeleteFunc(policy.expired(outputs, now), func(o record.Output) bool {
		why := stillNeeded(o, runsIn(o, runs), now)
		if why == "" && !namedAfterRun(o, runs) {
			why = "no known run has this name, so the directory may have been named with --out or renamed"
		}
		if why != "" {
			skip(o, why)
		}
		return why != ""
	})

	if len(outputs) == 0 {
		screen.Printf("no output directories to remove")
		return statusOf(status)
	}

	sizes, err := listOutputs(outputs, runs, screen, stdout)
	if err != nil {
		return err
	}
	if !confirmClean(ctx, c, screen, directoriesText(outputs, sizes)) {
		return statusOf(status)
	}

	runs, err = state.Runs() // read the runs again, because a rerun may have started during the confirmation prompt
	if err != nil {
		return err
	}
	outputs = slices.DeleteFunc(outputs, func(o record.Output) bool {
		err := removeUnlessNeeded(o, runs)
		if err != nil {
			screen.Printf("cannot remove %s: %v", terminal.ShortPath(o.Path), err)
			status = exitLeftovers
		}
		return err != nil
	})

	if len(outputs) > 0 {
		screen.Printf("removed %s", directoriesText(outputs, sizes))
	}
	return statusOf(status)
}

// givenName returns the newest name that the user has given to a run of an output directory, or "" if there is none.
func givenName(o record.Output, all []record.RunInfo) string {
	runs := runsIn(o, all)
	for _, r := range slices.Backward(runs) {
		if r.RunName != "" && !r.NameFromScript {
			return r.RunName
		}
	}
	if len(runs) == 0 && o.Report != nil {
		return o.Report.Name
	}
	return ""
}

// withRunsOf returns a state that also has the runs that only the given directories remember.
func withRunsOf(outputs []record.Output, state *record.State) *record.State {
	var paths []string
	for _, o := range outputs {
		paths = append(paths, o.Path)
	}
	return state.WithOutputs(paths)
}

func removeUnlessNeeded(o record.Output, runs []record.RunInfo) error {
	why := stillNeeded(o, runsIn(o, runs), time.Now())
	if why != "" {
		return errors.New(why)
	}
	err := record.RemoveOutput(o.Path)
	if errors.Is(err, record.ErrOutInUse) {
		return errors.New("a run is writing to the directory")
	}
	return err
}

// outputsToClean returns the output directories that the arguments name or, without arguments, all those
// in ./zorilla-runs. They are sorted oldest first. Asked has the paths of those that an argument other than
// zorilla-last names.
func outputsToClean(c *cli.Command, state *record.State) (list []record.Output, asked map[string]bool, err error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, nil, err
	}
	if filepath.Base(dir) == record.RunsDir {
		dir = filepath.Dir(dir)
	}

	here := record.ListOutputs(dir)
	if !c.Args().Present() {
		target, err := os.Readlink(filepath.Join(dir, record.RunsDir))
		if err == nil {
			return nil, nil, usage("", "%s is a symbolic link to %s, and clean does not follow links", record.RunsDir, target)
		}
		return here, nil, nil
	}

	asked = make(map[string]bool)
	for _, arg := range c.Args().Slice() {
		o, err := namedOutput(c, state, here, arg)
		if err != nil {
			return nil, nil, err
		}
		if i := slices.IndexFunc(list, func(other record.Output) bool { return sameDir(o.Path, other.Path) }); i >= 0 {
			o = list[i]
		} else {
			list = append(list, o)
		}
		asked[o.Path] = asked[o.Path] || !isLast(arg)
	}

	slices.SortStableFunc(list, func(a, b record.Output) int { return a.Modified.Compare(b.Modified) })
	return list, asked, nil
}

// namedOutput returns the output directory that arg names. The argument is either a run, or the name or
// path of a directory in the list here. The run of such a directory need not be recorded any more.
func namedOutput(c *cli.Command, state *record.State, here []record.Output, arg string) (record.Output, error) {
	if isLast(arg) {
		if err := checkLastAgrees(c, state); err != nil {
			return record.Output{}, err
		}
	}

	i := slices.IndexFunc(here, func(o record.Output) bool { return o.Run == arg || sameDir(o.Path, arg) })
	if i >= 0 {
		return here[i], nil
	}

	info, err := findRun(c, withRunsOf(here, state), arg)
	if err != nil {
		return record.Output{}, err
	}
	o, err := record.ReadOutput(info.Header.Out)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return o, usage("", "run %s has no output directory", info.Header.Run)
	case err != nil:
		return o, usage("", "cannot remove %s: %w", terminal.ShortPath(info.Header.Out), err)
	}
	return o, nil
}

// checkLastAgrees returns an error if the link zorilla-last leads to other results than those of the user's newest run.
// That is so after a run with --out DIR, or one of a colleague.
func checkLastAgrees(c *cli.Command, state *record.State) error {
	linked := record.LastTarget(".")
	newest, err := newestRun(c, state, hasOutput)
	hasBoth := err == nil && isDirectory(linked) && isDirectory(newest.Out)
	if !hasBoth || sameDir(linked, newest.Out) {
		return nil
	}

	err = usage("", "%s leads to %s, but your newest run is %s", record.LastOut, quoted.Path(linked), newest.Run)
	return hint.Errorf(err, "name the run to remove; zorilla clean --dry-run lists them")
}

// sameDir reports whether two paths lead to the same existing directory.
func sameDir(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}

// runsIn returns the runs that use an output directory: the one that created it, and its reruns.
func runsIn(o record.Output, all []record.RunInfo) (runs []record.RunInfo) {
	for _, r := range all {
		if filepath.Base(r.Header.Out) == filepath.Base(o.Path) {
			runs = append(runs, r)
		}
	}
	return runs
}

// namedAfterRun reports whether an output directory has the name of the run that created it. A name that
// the user chose, such as "baseline", can have the same form as the name of a run.
func namedAfterRun(o record.Output, all []record.RunInfo) bool {
	if r := o.Report; r != nil {
		continuesIt := r.Sweep != nil && r.Sweep.EarlierRun == o.Run
		if r.Run == o.Run || continuesIt {
			return true
		}
	}
	return slices.ContainsFunc(all, func(r record.RunInfo) bool { return r.Header.Run == o.Run })
}

// stillNeeded returns why an output directory with the given runs must not be removed, or "" if it may be.
func stillNeeded(o record.Output, runs []record.RunInfo, now time.Time) string {
	for _, r := range runs {
		name := r.Header.Run
		switch {
		case r.HasOtherFormat():
			return r.Err.Error()
		case r.Running:
			return hint.Add("run "+name+" is still running", "stop it with zorilla cancel "+name)
		case r.NeededVersion() != "":
			return "run " + name + ": " + neededVersionText(r)
		case record.Resumable(r) && !record.HasStopped(r):
			return hint.Add("run "+name+" continues at its sites",
				fmt.Sprintf("collect its results with zorilla attach %s, or discard them with zorilla gc %s", name, r.Owner()))
		case record.HasStopped(r), slices.ContainsFunc(r.Leftovers, func(m record.Resource) bool { return m.Kind == record.KindResults }),
			r.Session != "" && hasRetainedResults(o.Report, now):
			return hint.Add("results of run "+name+" are still at a site", "download them with zorilla attach "+name)
		}
	}
	return ""
}

// hasRetainedResults reports whether a report lists results that a site still stores. Report may be nil.
func hasRetainedResults(report *record.Report, now time.Time) bool {
	if report == nil {
		return false
	}
	retained := func(a record.Undelivered) bool { return a.Path != "" && (a.Until.IsZero() || now.Before(a.Until)) }
	return (report.Sweep != nil && slices.ContainsFunc(report.Sweep.Undelivered, retained)) ||
		slices.ContainsFunc(report.Workers, func(w record.WorkerReport) bool { return w.Undelivered != nil && retained(*w.Undelivered) })
}

// listOutputs prints a table of output directories, and warnings about their contents. It returns the
// sizes in bytes by path.
func listOutputs(outputs []record.Output, runs []record.RunInfo, screen *terminal.Screen, stdout *os.File) (map[string]int64, error) {
	sizes := make(map[string]int64)
	table := terminal.NewTable(stdout, "DIRECTORY", "NAME", "SIZE", "AGE", "STATE", "CORE-TIME", "EFFICIENCY", "WASTED", "COMMAND")
	sweeps := record.Sweeps(runs)
	for _, o := range outputs {
		sizes[o.Path] = treeSize(o.Path)
		s := summarizeOutput(o, sweeps)
		allocated, efficiency, wasted := coreTimeCells(s.coreTime)
		table.Row(terminal.ShortPath(o.Path), cmp.Or(givenName(o, runs), s.name, "-"), bytesize.Format(sizes[o.Path]),
			terminal.Since(o.Modified, time.Now()), s.state, allocated, efficiency, wasted, cmp.Or(commandText(s.command, s.commandNote), "-"))
	}
	table.DropToFit("WASTED", "EFFICIENCY", "CORE-TIME")
	err := table.Flush()

	for _, o := range outputs {
		for _, what := range onlyCopies(o, runsIn(o, runs)) {
			screen.Printf("warning: %s may hold the only copy of %s", terminal.ShortPath(o.Path), what)
		}
	}
	return sizes, err
}

// An outputSummary describes the run or the sweep whose results are in an output directory.
type outputSummary struct {
	name, state string
	command     []string
	commandNote string
	coreTime    record.CoreTime
}

// summarizeOutput describes an output directory by its runs, or else by its report.
func summarizeOutput(o record.Output, sweeps []record.Sweep) outputSummary {
	for _, s := range slices.Backward(sweeps) {
		newest := s.Newest()
		hasSameName := filepath.Base(newest.Out) == filepath.Base(o.Path) // the project may have moved
		if hasSameName && (sameDir(newest.Out, o.Path) || record.HasRun(o.Path, newest.Run)) {
			return outputSummary{newest.RunName, newest.StateText(), newest.PresentCommand(), newest.CommandNote(), s.CoreTime()}
		}
	}

	r := o.Report
	if r == nil {
		return outputSummary{state: "unknown", coreTime: record.CoreTime{Partial: true}}
	}
	summary := outputSummary{r.Name, record.OutcomeText(r.Outcome, false), r.Command, "", r.CoreTime}
	summary.coreTime.Partial = r.CoreTime.Allocated == 0 || (r.Sweep != nil && r.Sweep.EarlierRun != "")
	if r.Sweep != nil && r.Sweep.Command != nil {
		summary.command = r.Sweep.Command
		summary.commandNote = record.UnnamedNote(r.Sweep.UnnamedTasks)
	}
	return summary
}

// onlyCopies describes the contents of an output directory that the user may not expect to lose.
func onlyCopies(o record.Output, runs []record.RunInfo) (list []string) {
	hasFiles := func(name string) bool {
		entries, _ := os.ReadDir(filepath.Join(o.Path, name)) // a missing subdirectory is normal, and counts as empty
		return len(entries) > 0
	}

	if hasFiles("replaced") {
		list = append(list, "the files that the run replaced or removed, in replaced/")
	}
	if hasFiles("checkpoints") {
		list = append(list, "the checkpoints of unfinished work, in checkpoints/")
	}
	if results.HasSetAside(o.Path) {
		list = append(list, "files from outside the project or that no --return pattern selects, in */zorilla-*/")
	}
	if len(runs) > 0 {
		_, err := inplace.Open(runs[len(runs)-1].Path)
		if err == nil {
			list = append(list, "results that --out . has not moved into your project yet")
		}
	}
	return list
}

// treeSize returns the total size in bytes of the readable regular files below dir.
func treeSize(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error { // the function returns no error
		if err == nil && d.Type().IsRegular() {
			info, infoErr := d.Info()
			if infoErr == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}

// directoriesText returns the number and total size of directories, such as "2 directories (5 MB)".
func directoriesText(outputs []record.Output, sizes map[string]int64) string {
	var total int64
	for _, o := range outputs {
		total += sizes[o.Path]
	}
	noun := "directories"
	if len(outputs) == 1 {
		noun = "directory"
	}
	return fmt.Sprintf("%d %s (%s)", len(outputs), noun, bytesize.Format(total))
}

// confirmClean reports whether the user wants the described directories removed.
func confirmClean(ctx context.Context, c *cli.Command, screen *terminal.Screen, what string) bool {
	switch {
	case c.Bool("dry-run"):
		screen.Printf("would remove %s", what)
		return false
	case c.Bool("yes"):
		return true
	case !term.IsTerminal(int(os.Stdin.Fd())):
		screen.Printf("%s", hint.Add("nothing was removed, because there is no terminal for a confirmation", "add --yes to remove "+what))
		return false
	}

	answer, err := terminal.NewAsker(screen).Ask(ctx, "", "Remove "+what+", including all results? [y/N]", false)
	if err != nil || !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
		screen.Printf("nothing was removed")
		return false
	}
	return true
}
