package workload

import (
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Withdraws reports whether the job must move the results of the tasks in Withdrawn.
func (j *Job) Withdraws() bool { return len(j.Withdrawn) > 0 && !j.Same && !j.Resume }

// findWithdrawn sets the job's Withdrawn. Named has the tasks of the sheet as it is now.
func (r *resolver) findWithdrawn(named *tasks.Sweep) error {
	j := r.job
	earlier := r.spec.Earlier
	if r.spec.Table == "" {
		return nil
	}

	reading := r.spec.reading()
	reading.AsData = true // that run has accepted its sheet

	lists := make(map[string][]byte) // includes other sheets, because a later run may return to one
	wasInSheet := make([]bool, j.Sweep.Count())
	for name, data := range earlier.Lists {
		if !r.values.isSameFile(name, r.spec.Table) {
			lists[name] = data
			continue
		}

		before, err := tasks.Parse(tasks.Flags{Table: name}, tasks.Files{Read: func(string) ([]byte, error) { return data, nil }, Reading: reading})
		if err != nil {
			return fmt.Errorf("the sheet of run %s: %w", earlier.Run, err)
		}
		before.DropNewColumns(j.Sweep, nil)
		r.windows.values(before, r.commandList(before))
		r.windows.keepValues(before, j.Sweep)
		if slices.Contains(before.InSheet(earlier.Sweep, filepath.ToSlash), false) {
			err := fmt.Errorf("the tasks of run %s do not match the rows that %s had then, because that run has read its quotes or line ends differently", earlier.Run, name)
			return hint.Errorf(err, "start another sweep with zorilla run, or add --same to run the unfinished tasks of run %s as they are", earlier.Run)
		}
		wasInSheet = j.Sweep.InSheet(before, filepath.ToSlash)
	}
	maps.Copy(lists, j.Lists)
	j.Lists = lists

	isInSheet := j.Sweep.InSheet(named, filepath.ToSlash)
	j.Withdrawn = nil
	for _, index := range j.Unnamed {
		// The earlier run may have ended before it reached the output directory at a site.
		_, wasWithdrawn := slices.BinarySearch(earlier.Withdrawn, index)
		_, isAtSite := slices.BinarySearch(j.SiteOutFiles, tasks.Name(j.Sweep.Number(index)))
		if (wasInSheet[index] && !isInSheet[index]) || (wasWithdrawn && isAtSite) {
			j.Withdrawn = append(j.Withdrawn, index)
		}
	}
	return nil
}

// isSameFile reports whether two names of lists mean the same file. A pipe is a new list each time.
func (v valueReader) isSameFile(a, b string) bool {
	x, aIsAtSite := sites.ParsePath(a)
	y, bIsAtSite := sites.ParsePath(b)
	if aIsAtSite || bIsAtSite {
		return x.Site == y.Site && path.Clean(x.Path) == path.Clean(y.Path)
	}
	return v.canReadAgain(b) && project.Resolved(v.path(a)) == project.Resolved(v.path(b))
}
