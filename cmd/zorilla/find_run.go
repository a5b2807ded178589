package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// chosenRun returns the run that the first argument names, or else that of [newestRun].
func chosenRun(c *cli.Command, s *record.State) (record.RunInfo, error) {
	if c.Args().Present() {
		return findRun(c, s, c.Args().First())
	}
	return newestRun(c, s, anyRun)
}

// findRun returns the run that arg names, by its ID, its name, its output directory or a unique prefix of its ID.
// The name zorilla-last means the run of [newestRun].
func findRun(c *cli.Command, s *record.State, arg string) (record.RunInfo, error) {
	if isLast(arg) {
		return newestRun(c, s, anyRun)
	}
	if info, err := s.Run(arg); err == nil {
		return readable(info)
	}

	all, err := s.Runs()
	if err != nil {
		return record.RunInfo{}, err
	}
	return findAmong(all, arg)
}

// findAmong is like findRun for the given runs, which are sorted oldest first.
func findAmong(all []record.RunInfo, arg string) (record.RunInfo, error) {
	named := slices.DeleteFunc(slices.Clone(all), func(r record.RunInfo) bool { return arg == "" || r.RunName != arg })
	if users := runsUsing(arg, all); len(users) > 0 && !slices.ContainsFunc(named, currentProject().has) {
		r, err := preferRunning(users, "use the directory "+quoted.Path(arg))
		if err != nil {
			return r, err
		}
		return readable(r)
	}
	if len(named) > 0 {
		return chooseNamed(named)
	}

	// IDs are random, so a directory with a short name would select an unrelated run by chance.
	info, err := os.Stat(arg)
	mayBePrefix := arg != "" && (err != nil || !info.IsDir())

	var found []record.RunInfo
	for _, r := range all {
		if mayBePrefix && strings.HasPrefix(r.Header.Run, arg) {
			found = append(found, r)
		}
	}

	switch len(found) {
	case 1:
		return readable(found[0])
	case 0:
		return record.RunInfo{}, withRunsHint(usage("", "no run %s", quoted.Path(arg)))
	}
	return record.RunInfo{}, hint.Errorf(usage("", "%d runs have an ID that starts with %q", len(found), arg), "give more of the ID; zorilla ps --all lists the runs")
}

// runsUsing returns the runs whose results are in dir, oldest first. The results of a run with --out . are also in
// the directory in which it was started.
func runsUsing(dir string, all []record.RunInfo) []record.RunInfo {
	if filepath.Base(dir) == record.LastOut { // it may be a text file
		dir = record.LastTarget(filepath.Dir(filepath.Clean(dir)))
	}
	runs := slices.DeleteFunc(slices.Clone(all), func(r record.RunInfo) bool {
		return !sameDir(dir, r.Header.Out) && (!sameDir(dir, r.Dir) || !isInPlace(r))
	})

	if !slices.ContainsFunc(runs, mayHaveResults) {
		return nil
	}
	return slices.DeleteFunc(runs, func(r record.RunInfo) bool { return r.HasWritten() && !mayHaveResults(r) })
}

// mayHaveResults reports whether the output directory of a run may still be its own. The user may have moved the
// results of other runs to that path.
func mayHaveResults(r record.RunInfo) bool {
	records, _ := os.ReadDir(filepath.Join(r.Header.Out, record.RecordsDir)) // a run that failed early has none
	records = slices.DeleteFunc(records, func(e os.DirEntry) bool { return !e.IsDir() })
	return len(records) == 0 || record.HasRun(r.Header.Out, r.Header.Run)
}

// isInPlace reports whether a run was started with --out . or an equivalent path.
func isInPlace(r record.RunInfo) bool {
	saved, err := workload.ReadRequest(r)
	return err == nil && saved.Spec.IsInPlace()
}

// chooseNamed returns the run that a name means, given all runs of that name, oldest first. It prefers the runs of the
// current project, then one that is running, and then the newest.
func chooseNamed(runs []record.RunInfo) (record.RunInfo, error) {
	what := fmt.Sprintf("have the name %q", runs[0].RunName)
	here := currentProject()
	if own := slices.DeleteFunc(slices.Clone(runs), func(r record.RunInfo) bool { return !here.has(r) }); len(own) > 0 {
		runs = own
	} else if other := projectOf(runs[0].Dir); slices.ContainsFunc(runs, func(r record.RunInfo) bool { return !other.has(r) }) {
		return record.RunInfo{}, ambiguous(runs, "runs of several other projects "+what)
	}
	return preferRunning(runs, what)
}

// preferRunning returns the one of the runs that is running, or else the last. What describes them in an error.
func preferRunning(runs []record.RunInfo, what string) (record.RunInfo, error) {
	switch running := slices.DeleteFunc(slices.Clone(runs), func(r record.RunInfo) bool { return !r.Running }); len(running) {
	case 0:
		return runs[len(runs)-1], nil
	case 1:
		return running[0], nil
	default:
		return record.RunInfo{}, ambiguous(running, "several running runs "+what)
	}
}

// ambiguous returns the error for an argument that may mean any of the runs.
func ambiguous(runs []record.RunInfo, problem string) error {
	var ids []string
	for _, r := range slices.Backward(runs) {
		ids = append(ids, r.Header.Run)
	}
	return hint.Errorf(usage("", "%s", problem), "give an ID: %s", shortlist.Of(ids, 5))
}

// A projectDir is the top directory of a project, without symbolic links.
type projectDir string

func projectOf(dir string) projectDir { return projectDir(project.BoundaryOf(dir, "").Dir) }

func currentProject() projectDir { return projectOf(".") }

// has reports whether a run was started in the project or below it.
func (p projectDir) has(r record.RunInfo) bool { return disk.IsInside(string(p), project.Real(r.Dir)) }
