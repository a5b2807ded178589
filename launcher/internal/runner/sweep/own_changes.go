package sweep

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/internal/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A changeFinder finds the finished tasks whose own files have changed.
type changeFinder struct {
	each    *eachFiles
	history *project.SweepHistory
	build   func() staging.BuildOptions // for reading the current files
}

// An ownUse is a value as the tasks of one run had it.
type ownUse struct{ run, value string }

// find returns the path of a changed file for each such task, by index. It ignores the tasks that named does not report.
func (c *changeFinder) find(ctx context.Context, rows *results.SavedTable, named func(index int) bool) (map[int]string, error) {
	job := c.each.job
	records := make(map[string]map[string]*ownVersion) // by run
	verdicts := make(map[ownUse]string)                // the changed file, or ""
	changed := make(map[int]string)

	hasFiles := c.each.any() || len(job.SiteValues.Files) > 0
	for index := 0; hasFiles && index < job.Sweep.Count(); index++ {
		if rows.State(index) != tasks.Done || !named(index) {
			continue
		}

		run := rows.Row(index).Run
		versions, ok := records[run]
		if !ok && wire.SessionID(run).Validate() == nil {
			var err error
			if versions, err = readOwnRecord(job.Out, run); err != nil {
				return nil, err
			}
			records[run] = versions
		}

		for _, value := range job.Sweep.FileValues(index) {
			use := ownUse{run, value}
			file, ok := verdicts[use]
			if was := versions[value]; !ok && was != nil {
				var err error
				if file, err = c.compare(ctx, value, was); err != nil {
					return nil, fmt.Errorf("cannot tell whether the input of task %d has changed: %w", job.Sweep.Number(index), err)
				}
				verdicts[use] = file
			}
			if file != "" {
				changed[index] = file
			}
		}
	}
	return changed, nil
}

// compare returns the path of a file of a value that differs from its earlier version, or "" if none does. It reads
// the files only if their metadata has changed. A value whose file is gone has not changed, because its task could not
// run again.
func (c *changeFinder) compare(ctx context.Context, value string, was *ownVersion) (string, error) {
	if f, ok := c.each.job.SiteValues.Files[value]; ok && siteStamp(f) != was.stamp {
		return f.String(), nil
	}
	f, ok := c.each.file(value)
	if !ok {
		return "", nil
	}
	options := c.build()
	now := &inputs.OwnCopy{Inputs: c.each.inputsOf(f)}
	if stamp, _ := stampOf(now.Inputs, options.Exclude); stampText(stamp) == was.stamp {
		return "", nil
	}

	lists, err := readOwn(ctx, []*inputs.OwnCopy{now}, options)
	if err != nil {
		return "", err
	}
	current := make(map[string]string)
	for _, e := range lists[0] {
		if e.File.Mode&wire.ModeDir == 0 {
			current[localName(value, now, e)] = contentDigest(e.File)
		}
	}

	// Related files, such as an index, count only if the task had them and would get them again.
	isPart := func(name string) bool { return disk.IsInside(value, name) }
	var differing []string
	for _, old := range was.files {
		digest, exists := current[old.name]
		if digest != old.digest && (exists || isPart(old.name)) {
			differing = append(differing, old.name)
		}
	}
	for _, old := range was.files {
		delete(current, old.name)
	}
	for _, name := range slices.Sorted(maps.Keys(current)) {
		if isPart(name) {
			differing = append(differing, name)
		}
	}

	for _, name := range differing {
		file, err := filepath.Abs(c.each.job.ValuePath(name))
		if err != nil || !c.history.Explains(file) {
			return name, err
		}
	}
	return "", nil
}
