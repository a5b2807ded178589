package main

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// This file finds the output directories from which a command reads the runs that the state directory does not know.

// openRecords returns the user's state with the runs of the output directories that the command may mean, and their scope.
func openRecords(c *cli.Command) (*record.State, *runScope, error) {
	state, err := openState()
	if err != nil {
		return nil, nil, err
	}
	scope, err := newRunScope(state)
	if err != nil {
		return state, nil, err
	}

	state = state.WithOutputs(scope.outputs(c.Args().First()))
	if archived := state.ArchivedRuns(); len(archived) > 0 {
		all := append(scope.all, archived...)
		record.SortRuns(all)
		scope.setRuns(all)
	}
	return state, scope, nil
}

// openStateForDisplay is like openRecords, but runs that were moved to the current directory or a parent have their
// present paths. A run that was only copied still belongs to the original, unless the command names the copy.
func openStateForDisplay(c *cli.Command) (*record.State, error) {
	state, scope, err := openRecords(c)
	if state != nil && err != nil {
		return state, nil // the recorded paths need no current directory
	}
	if err != nil {
		return nil, err
	}
	return state.WithMoved(scope.moved(c.Args().First())), nil
}

// runsForDisplay returns the state of [openStateForDisplay] and all its runs, oldest first. It reads each run only once.
func runsForDisplay(c *cli.Command) (*record.State, []record.RunInfo, error) {
	state, scope, err := openRecords(c)
	if state == nil {
		return nil, nil, err
	}
	if err != nil { // the recorded paths need no current directory
		runs, err := state.Runs()
		return state, runs, err
	}

	state = state.WithMoved(scope.moved(""))
	var runs []record.RunInfo
	for _, r := range scope.all {
		runs = append(runs, state.WithPresentPaths(r))
	}
	record.SortRuns(runs)
	return state, runs, nil
}

// moved returns the runs whose results have moved here, and those of the directory that arg names, with their present
// paths.
func (s *runScope) moved(arg string) []record.RunInfo {
	recordedOut := make(map[string]string)
	for _, r := range s.all {
		recordedOut[r.Run] = r.Out
	}
	hasStayed := func(r record.RunInfo) bool {
		out := recordedOut[r.Run]
		return out == r.Out || record.HasRun(out, r.Run)
	}
	moved := slices.DeleteFunc(slices.Concat(s.above, s.own), hasStayed)
	return append(moved, s.runsIn(outputNamed(arg))...)
}

// outputNamed returns the absolute path of the output directory that an argument names by its path, or by its name in
// zorilla-runs. It returns "" for any other argument, and for zorilla-last, which means the user's newest run.
func outputNamed(arg string) string {
	if arg == "" || isLast(arg) {
		return ""
	}
	if filepath.Base(arg) == record.LastOut { // it may be a text file
		arg = record.LastTarget(filepath.Dir(filepath.Clean(arg)))
	}

	for _, dir := range []string{arg, filepath.Join(record.RunsDir, arg)} {
		if path, err := filepath.Abs(dir); err == nil && record.IsOutput(path) {
			return project.Real(path)
		}
	}
	return ""
}

// outputs returns the directories that may have runs for a command with the given argument, the best first. Those of
// other users count only if the argument names them, or if the user has no run here.
func (s *runScope) outputs(arg string) []string {
	var list []string
	if out := outputNamed(arg); out != "" {
		list = append(list, out)
	}

	// A colleague may have continued a sweep of the user.
	for _, r := range slices.Concat(s.own, s.above) {
		if isSweep(r) {
			list = append(list, r.Out)
		}
	}
	for _, r := range s.all {
		if isSweep(r) && (r.Run == arg || r.RunName == arg) {
			list = append(list, r.Out)
		}
	}

	var found []string
	for dir := range s.upward {
		if record.IsOutput(dir) {
			found = append(found, dir)
		}
		if disk.IsInside(s.top, dir) {
			found = append(found, subdirectories(filepath.Join(dir, record.RunsDir))...)
		}
	}
	if len(s.own) == 0 { // otherwise the state directory knows the user's directories of --out
		found = append(found, subdirectories(s.dir)...)
	}
	found = slices.DeleteFunc(found, func(dir string) bool { return len(record.RecordedRuns(dir)) == 0 })

	own := slices.DeleteFunc(slices.Clone(found), record.IsOthers)
	if len(own)+len(s.own) > 0 {
		found = own
	}
	return slices.Compact(slices.Concat(list, found))
}

// subdirectories returns the paths of the directories in dir.
func subdirectories(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // a directory that cannot be read has no usable outputs
	for _, e := range entries {
		if e.IsDir() {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// runsIn returns the runs that have their record in an output directory, oldest first. They have that directory as
// their Out, wherever they were started. Out may be empty.
func (s *runScope) runsIn(out string) (runs []record.RunInfo) {
	if out == "" {
		return nil
	}

	recorded := record.RecordedRuns(out)
	for _, r := range s.all {
		if !slices.Contains(recorded, r.Run) {
			continue
		}
		if !sameDir(r.Out, out) {
			if dir := record.ProjectOf(out, r.Dir, r.Out); dir != "" {
				r.Dir = dir
			}
			r.Out = out
		}
		runs = append(runs, r)
	}
	record.SortRuns(runs)
	return runs
}

// hasStrays reports whether an argument names an output directory with runs that do not belong to the current directory
// by their paths. The user may have moved or renamed it, or may have got it from a colleague.
func (s *runScope) hasStrays(arg string) bool {
	return slices.ContainsFunc(s.runsIn(outputNamed(arg)), func(r record.RunInfo) bool {
		isSame := func(own record.RunInfo) bool { return own.Run == r.Run && sameDir(own.Out, r.Out) }
		return !slices.ContainsFunc(s.own, isSame)
	})
}

// adoptDirectory lets the runs of an output directory continue in the current directory, and returns the newest. It
// refuses if their project is known to be elsewhere.
func (s *runScope) adoptDirectory(out string) (record.RunInfo, error) {
	runs := s.runsIn(out)
	newest := runs[len(runs)-1]

	dir := s.startOf(newest)
	isHere := disk.IsInside(s.top, project.Real(dir)) && disk.IsInside(project.Real(dir), s.dir)
	if !isHere {
		newest.Dir = dir
		return newest, s.elsewhereError(newest)
	}

	for i := range runs {
		runs[i].Dir = dir
	}
	isAdopted := func(own record.RunInfo) bool {
		return slices.ContainsFunc(runs, func(r record.RunInfo) bool { return r.Run == own.Run })
	}
	s.own = append(slices.DeleteFunc(s.own, isAdopted), runs...)
	return readable(runs[len(runs)-1])
}

// startOf returns the directory in which a run can continue. If its own is gone or is another user's, that is the
// directory with the same place in the current project.
func (s *runScope) startOf(r record.RunInfo) string {
	saved, err := workload.ReadRequest(r)
	hasOwnDir := err == nil && !saved.Untrusted && !saved.HasOtherDir()
	if r.Dir == "" && hasOwnDir {
		r.Dir = saved.Spec.Dir
	}
	isUsable := !record.IsOthers(r.Dir) || disk.IsInside(r.Dir, r.Out) || disk.IsInside(s.top, project.Real(r.Dir))
	if isDirectory(r.Dir) && isUsable {
		return r.Dir
	}

	if below, isKnown := r.PlaceInProject(); isKnown {
		return filepath.Join(s.top, below)
	}
	return s.dir
}
