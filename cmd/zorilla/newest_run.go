package main

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// isLast reports whether an argument is the name zorilla-last.
func isLast(arg string) bool { return filepath.Clean(arg) == record.LastOut }

// newestRun returns the newest run of the current directory for which match returns true, or else that of the nearest
// parent in the project. Other directories do not count, because one repository may hold several projects. The state
// has a colleague's run in a shared directory only if the user has none there; see [runScope.outputs].
func newestRun(c *cli.Command, state *record.State, match func(record.RunInfo) bool) (record.RunInfo, error) {
	scope, err := newRunScope(state)
	if err != nil {
		return record.RunInfo{}, err
	}

	r, err := newestOf(scope.candidates(), match)
	switch {
	case err == nil && scope.isBusyInOriginal(r):
		return r, otherProjectError(c, r.Run, scope.origin(r))
	case err == nil, r.HasOtherFormat():
		return r, err
	}

	r, err = newestOf(slices.Concat(scope.all, scope.above), match)
	if err != nil {
		return r, err
	}
	return r, otherProjectError(c, r.Run, r.Dir)
}

// otherProjectError returns the refusal to choose a run that was started in dir.
func otherProjectError(c *cli.Command, run, dir string) error {
	err := usage("", "you have no such run here; run %s belongs to %s, not to the current directory", run, quoted.Path(dir))
	return hint.Errorf(err, "if you mean that run, give its ID, as in zorilla %s %s; zorilla ps --all lists your runs", c.Name, run)
}

// candidates returns the runs that zorilla-last may mean. The last one is the best choice.
func (s *runScope) candidates() []record.RunInfo {
	here := currentProject()
	runs := slices.Clone(s.own)
	for _, r := range s.all {
		isHereOrAbove := here.has(r) && disk.IsInside(project.Real(r.Dir), s.dir)
		needsNoResults := !isJob(r) || r.Running || r.Status.NotStarted
		if isHereOrAbove && needsNoResults { // s.own lacks it if its output directory has other results
			runs = append(runs, r)
		}
	}

	// A directory without a project file is a project of its own, unless it is among the results of a parent.
	for _, r := range s.above {
		isInRuns := disk.IsInside(project.Real(filepath.Join(r.Dir, record.RunsDir)), s.dir)
		if isInRuns || s.isAmongResults(r) {
			runs = append(runs, r)
		}
	}
	if len(runs) == 0 { // the results may be stored outside their project
		runs = slices.DeleteFunc(slices.Clone(s.all), func(r record.RunInfo) bool { return !s.isAmongResults(r) })
	}

	nearness := make(map[string]int)
	for _, r := range runs {
		nearness[r.Dir] = len(project.Real(r.Dir))
	}
	slices.SortStableFunc(runs, func(a, b record.RunInfo) int {
		return cmp.Or(cmp.Compare(nearness[a.Dir], nearness[b.Dir]), a.Time.Compare(b.Time))
	})
	return slices.DeleteFunc(runs, s.hadSamePath)
}

// isAmongResults reports whether the current directory is in the output directory of a run.
func (s *runScope) isAmongResults(r record.RunInfo) bool {
	return isJob(r) && disk.IsInside(project.Real(r.Out), s.dir) && mayHaveResults(r)
}

// isBusyInOriginal reports whether the current directory has a copy of a run's results, while that run still works
// or has resources for the original.
func (s *runScope) isBusyInOriginal(r record.RunInfo) bool {
	original := s.recorded(r)
	isCopy := original.Out != r.Out && record.HasRun(original.Out, r.Run)
	isBusy := r.Running || record.Resumable(r) || len(r.Leftovers) > 0
	return isCopy && isBusy
}

func anyRun(record.RunInfo) bool { return true }

// mayMatch also accepts a run that cannot be read. It may be the one that the user means, so no older one is chosen.
func mayMatch(r record.RunInfo, match func(record.RunInfo) bool) bool {
	return r.HasOtherFormat() || match(r)
}

// newestOf returns the last of the runs for which match returns true.
func newestOf(runs []record.RunInfo, match func(record.RunInfo) bool) (record.RunInfo, error) {
	for _, r := range slices.Backward(runs) {
		if mayMatch(r, match) {
			return readable(r)
		}
	}
	return record.RunInfo{}, withRunsHint(usage("", "there is no run that this command applies to"))
}

// readable returns its argument, with an error if the run's record has the format of another version of Zorilla.
func readable(r record.RunInfo) (record.RunInfo, error) {
	if r.HasOtherFormat() {
		return r, usage("", "run %s: %w", r.Header.Run, r.Err)
	}
	return r, nil
}
