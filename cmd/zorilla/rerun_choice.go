package main

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A runScope holds the runs of the current directory, and of its parents in the same project. Only those can be
// continued here. A run also belongs to a directory to which its results were moved or copied.
type runScope struct {
	dir string           // the current directory
	top string           // the top of its project
	all []record.RunInfo // all runs as they were recorded, oldest first

	// The Dir and Out of these runs are the present paths. The newest run of the nearest directory comes last.
	own   []record.RunInfo
	above []record.RunInfo // the runs of parents outside the project
}

func newRunScope(state *record.State) (*runScope, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, usage("", "cannot use the current directory: %w", err)
	}
	all, err := state.Runs()
	if err != nil {
		return nil, err
	}

	s := &runScope{dir: project.Real(dir), top: string(currentProject())}
	s.setRuns(all)
	return s, nil
}

// setRuns sets s.all, and selects the runs of the current directory and its parents.
func (s *runScope) setRuns(all []record.RunInfo) {
	s.all = all
	s.own = nil
	s.above = nil
	for dir := range s.upward {
		if disk.IsInside(s.top, dir) {
			s.own = append(runsOfDir(dir, all), s.own...)
		} else {
			s.above = append(runsOfDir(dir, all), s.above...)
		}
	}
}

// upward yields the current directory, and then each of its parents.
func (s *runScope) upward(yield func(dir string) bool) {
	for dir, child := s.dir, ""; dir != child; dir, child = filepath.Dir(dir), dir {
		if !yield(dir) {
			return
		}
	}
}

// runsOfDir returns the runs that belong to a directory, with their present paths.
func runsOfDir(dir string, all []record.RunInfo) (runs []record.RunInfo) {
	for _, r := range all {
		if sameDir(dir, r.Dir) {
			if mayHaveResults(r) {
				runs = append(runs, r)
			}
			continue
		}
		if r.Archived { // its paths are the present ones
			continue
		}

		// A path such as ../results leads to the same place from many directories, so the name must agree too.
		rel, isInside := disk.RelInside(r.Dir, r.Header.Out)
		mayBeCopy := isInside || filepath.Base(dir) == filepath.Base(r.Dir)
		out := filepath.Join(dir, rel)
		if mayBeCopy && record.HasRun(out, r.Header.Run) && !sameDir(out, r.Header.Out) {
			r.Dir = dir
			r.Header.Out = out
			runs = append(runs, r)
		}
	}
	record.SortRuns(runs)
	return runs
}

// choose returns the run that the first argument names, or else the newest one for which match returns true.
func (s *runScope) choose(c *cli.Command, state *record.State, match func(record.RunInfo) bool) (record.RunInfo, error) {
	if c.Args().Present() {
		return s.find(c, state, c.Args().First())
	}
	return s.newest(match)
}

// newest returns the newest run that can be continued here, and for which match returns true.
func (s *runScope) newest(match func(record.RunInfo) bool) (record.RunInfo, error) {
	switch r, err := newestOf(s.own, match); {
	case err == nil:
		return r, s.checkSameProject(r)
	case r.HasOtherFormat():
		return r, err
	}

	if r, err := newestOf(s.own, isJob); err == nil {
		return r, notSweepError(r)
	}
	r, err := newestOf(slices.Concat(s.all, s.above), match)
	if err != nil {
		return r, err
	}
	return r, s.elsewhereError(r)
}

// hadSamePath reports whether a run's directory was replaced by one that does not contain its results.
func (s *runScope) hadSamePath(r record.RunInfo) bool {
	hasResults := disk.IsInside(r.Dir, r.Header.Out) && isDirectory(r.Header.Out)
	if hasResults || r.Archived || s.origin(r) != r.Dir {
		return false
	}
	saved, _ := workload.ReadRequest(r) // a later step reports the error
	return saved.HasOtherDir()
}

// checkSameProject returns an error if a run belongs to an earlier directory with the same path.
func (s *runScope) checkSameProject(r record.RunInfo) error {
	if !s.hadSamePath(r) {
		return nil
	}
	err := usage("", "run %s belongs to another directory that had the path %s", r.Header.Run, quoted.Path(r.Dir))
	return hint.Errorf(err, "if this is the same project, run zorilla rerun %s; otherwise start again with zorilla run", r.Header.Run)
}

// find returns the run that arg names.
func (s *runScope) find(c *cli.Command, state *record.State, arg string) (record.RunInfo, error) {
	if isLast(arg) {
		return s.newest(hasOutput)
	}
	if s.hasStrays(arg) {
		return s.adoptDirectory(outputNamed(arg))
	}
	if r, err := findAmong(s.own, arg); err == nil {
		return r, nil
	}
	r, err := findRun(c, state, arg)
	if err != nil {
		return r, err
	}

	// A run that never started has no record in the output directory, but its reruns do.
	sharesOut := func(other record.RunInfo) bool { return other.Dir == r.Dir && other.Header.Out == r.Header.Out }
	if slices.ContainsFunc(s.own, sharesOut) {
		return r, nil
	}

	// The project may have moved without its output directory.
	if r, err = latestRunOf(s.all, r); err != nil {
		return r, err
	}
	if slices.ContainsFunc(s.own, sharesOut) {
		return r, nil
	}
	if !hasLostProject(r) {
		return r, s.elsewhereError(r)
	}
	r.Dir = s.dir
	s.own = append(s.own, r)
	return r, nil
}

// hasLostProject reports whether the directory of a run is gone, although its results are still in their place. Only
// the user then knows where the project is.
func hasLostProject(r record.RunInfo) bool {
	return !isDirectory(r.Dir) && record.HasRun(r.Header.Out, r.Header.Run)
}

// isStillThere reports whether the project of a run is where it was, even if its output directory has been removed.
func isStillThere(r record.RunInfo) bool {
	if isDirectory(r.Header.Out) {
		return true
	}
	saved, _ := workload.ReadRequest(r) // without it, only the path counts
	return isDirectory(r.Dir) && !saved.HasOtherDir()
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// elsewhereError returns the refusal for a run that does not belong to the current directory.
func (s *runScope) elsewhereError(r record.RunInfo) error {
	run := r.Header.Run
	dir := quoted.Path(r.Dir)
	err := usage("", "run %s belongs to %s, not to the current directory", run, dir)
	switch {
	case sameDir(s.dir, r.Dir):
		err = usage("", "%s now has other results than those of run %s", quoted.Path(r.Header.Out), run)
		return hint.Errorf(err, "put that run's results back, or start again with zorilla run")
	case hasLostProject(r):
		return hint.Errorf(err, "if you have moved %s here, run zorilla rerun %s", dir, run)
	case !isDirectory(r.Dir):
		return hint.Errorf(err, "if you have moved %s, run zorilla rerun in its new place; otherwise start again with zorilla run", dir)
	}
	return hint.Errorf(err, "to continue there, first run cd %s; to start again here, use zorilla run", usershell.Quote(r.Dir))
}

// origin returns the directory in which a run was started.
func (s *runScope) origin(r record.RunInfo) string { return s.recorded(r).Dir }

// recorded returns a run with the paths that it had when it was started.
func (s *runScope) recorded(r record.RunInfo) record.RunInfo {
	return s.all[slices.IndexFunc(s.all, func(other record.RunInfo) bool { return other.Header.Run == r.Header.Run })]
}

// relocate adapts the saved request of a run to the present place of its project. It returns an error if the rerun
// would still use the files or the results of another copy.
func (s *runScope) relocate(r *workload.Request, info record.RunInfo) error {
	hasStayed := s.origin(info) == info.Dir && s.recorded(info).Out == info.Out
	if hasStayed && !info.Archived {
		return nil
	}
	if r.Spec.IsInPlace() {
		if dir, run := record.SplitOut(info.Out); run == "" || !sameDir(dir, info.Dir) {
			return movedInPlaceError(info)
		}
	}

	if at, isAtSite := sites.ParsePath(r.Spec.Out); isAtSite {
		for _, other := range runsIn(record.Output{Path: info.Header.Out}, s.all) {
			if isStillThere(other) && !sameDir(other.Header.Out, info.Header.Out) {
				err := usage("", "the results in %v belong to %s, of which this directory is a copy", at, quoted.Path(other.Dir))
				return hint.Errorf(err, "to continue there, first run cd %s; to start again here, use zorilla run with another --out", usershell.Quote(other.Dir))
			}
		}
	}

	if r.Untrusted {
		*r = r.Distrust(info.Dir, info.Out)
		return nil
	}
	if err := r.MoveTo(info.Dir, info.Header.Out); err != nil {
		return usage("", "cannot continue run %s here: %w", info.Header.Run, err)
	}
	return nil
}

// movedInPlaceError returns the error for a run with --out . whose output directory was moved within its project.
func movedInPlaceError(info record.RunInfo) error {
	err := usage("", "run %s has --out ., so its record must be in %s/ of its directory", info.Run, record.RunsDir)
	return hint.Errorf(err, "move %s back to %s", quoted.Path(info.Out), filepath.Join(record.RunsDir, info.Original().Run))
}
