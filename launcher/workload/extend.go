package workload

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// NamesTasks reports whether the Spec has a field that defines the tasks of a sweep.
func (s *Spec) NamesTasks() bool { return s.sweepFlags().Any() }

// Extend replaces the fields that define the tasks of a saved sweep by those that are set in given. An element of
// given.Grid replaces only the parameter of its name. If given names tasks, Earlier must be set. Any error is a
// usage error.
func (s *FullSpec) Extend(given *Spec) error {
	if !given.NamesTasks() {
		return nil
	}

	sweep := s.Earlier.Sweep
	isArray := len(sweep.Params) == 0
	hasArray := isArray || sweep.Array() >= 0
	switch {
	case s.Earlier.Same:
		return hint.Errorf(fmt.Errorf("--same cannot add tasks, because run %s has not saved their files", s.Earlier.Run), "remove --same")
	case len(given.Array) > 0 && !hasArray:
		return sweep.NoSuchParam("--array")
	case len(given.Each) > 0 && hasArray:
		return sweep.NoSuchParam("--each")
	case given.Table != "" && sweep.Columns() == nil:
		return sweep.NoSuchParam("--table")
	case len(given.Grid) > 0 && isArray:
		return sweep.NoSuchParam("--grid")
	}

	if len(given.Array) > 0 {
		s.Array = given.Array
	}
	if len(given.Each) > 0 {
		s.Each = given.Each
	}
	s.Table = cmp.Or(given.Table, s.Table)

	kept := slices.Clone(s.Grid)
	s.Grid = slices.Clone(s.Grid)
	for _, text := range given.Grid {
		name, _, _ := strings.Cut(text, "=")
		i := slices.IndexFunc(kept, func(old string) bool { return strings.HasPrefix(old, name+"=") })
		if i < 0 {
			s.Grid = append(s.Grid, text)
			continue
		}
		s.Grid[i] = text
		kept[i] = ""
	}

	s.Earlier.Given = given.sweepFlags()
	return nil
}

// UseTasksOf makes s continue the tasks of a later run of the same sweep.
func (s *FullSpec) UseTasksOf(later *FullSpec) {
	s.Array = later.Array
	s.Each = later.Each
	s.Table = later.Table
	s.Grid = later.Grid
	s.Foreign = s.Foreign || later.Foreign

	namesTasks := func(o Omission) bool { return slices.Contains([]string{"each", "table", "grid"}, o.Flag) }
	s.Omitted = slices.DeleteFunc(s.Omitted, namesTasks)
	for _, o := range later.Omitted {
		if namesTasks(o) {
			s.Omitted = append(s.Omitted, o)
		}
	}
}

// extendSweep adds the tasks that wanted names to those of the earlier run. It expands patterns and reads lists again.
func (r *resolver) extendSweep(wanted tasks.Flags) error {
	j := r.job
	earlier := r.spec.Earlier
	r.values.saved = maps.Clone(earlier.Lists)
	for _, name := range earlier.Given.Lists() {
		delete(r.values.saved, name)
	}

	isResult, err := r.resultFilter()
	if err != nil {
		return err
	}
	glob := func(pattern string) ([]string, error) {
		found, err := r.values.glob(pattern)
		return slices.DeleteFunc(found, isResult), err
	}

	wanted.MayMatchNothing = len(earlier.Given.Each) == 0 // the tasks may have removed their files
	named, err := r.parseSweep(wanted, glob)
	if err == nil {
		named.DropNewColumns(j.Sweep, r.spec.Command)
		j.Sweep = restoreValues(j.Sweep, named)
		r.windows.keepValues(named, j.Sweep)
		j.Sweep, j.Unnamed, err = j.Sweep.Extend(named)
	}
	if err != nil {
		if !earlier.Given.Any() {
			err = hint.Errorf(err, "add --same to run the unfinished tasks of run %s with its files", earlier.Run)
		}
		return err
	}

	if r.spec.Jobs == 0 {
		j.Sweep.MaxConcurrent = cmp.Or(named.MaxConcurrent, j.Sweep.MaxConcurrent)
	}
	j.Added = j.Sweep.Count() - earlier.Sweep.Count()
	if s := r.script; s != nil && j.Added > 0 {
		if name := arrayBound.FindString(s.text); name != "" {
			s.warn("%s", changedBoundWarning(name))
		}
	}
	return r.findWithdrawn(named)
}

// changedBoundWarning returns the warning for a script that reads the named [arrayBound] in a sweep that has grown.
func changedBoundWarning(name string) string {
	return hint.Add("the script reads "+name+", which may now differ from the value that the finished tasks had",
		"if it divides the work by that value, start another sweep with zorilla run")
}

// arrayBound matches the variables of a job script that describe the whole array.
var arrayBound = lazyregexp.New(`\b(SLURM_ARRAY_TASK_(COUNT|MIN|MAX|STEP)|SGE_TASK_(FIRST|LAST|STEPSIZE)|LSB_JOBINDEX_(END|STEP))\b`)

// resultFilter returns a function that reports whether a path is a result of the sweep itself, and no task's value.
// Such a file must not become the input of a new task.
func (r *resolver) resultFilter() (func(name string) bool, error) {
	j := r.job
	values := make(map[string]bool)
	if i := j.Sweep.Each(); i >= 0 {
		for _, value := range j.Sweep.Params[i].Values {
			values[value] = true
		}
	}

	history, err := project.ReadSweepHistory(j.Out)
	out := project.Real(j.Out)
	return func(name string) bool {
		if values[name] || values[filepath.ToSlash(name)] {
			return false
		}
		if at, ok := sites.ParsePath(name); ok {
			siteOut, _ := sites.ParsePath(r.spec.Out)
			return at.Site == siteOut.Site && strings.HasPrefix(at.Path, path.Clean(siteOut.Path)+"/")
		}
		file := j.Path(name)
		return project.IsResults(file) || disk.IsInside(out, project.Real(file)) || history.Created(file)
	}, err
}

// canReadAgain reports whether a list of values can be read a second time.
func (v valueReader) canReadAgain(name string) bool {
	if name == "-" || strings.HasPrefix(name, "/dev/fd/") || name == "/dev/stdin" || strings.HasPrefix(name, "/proc/") {
		return false
	}
	info, err := os.Stat(v.path(name))
	return err == nil && info.Mode().IsRegular()
}
