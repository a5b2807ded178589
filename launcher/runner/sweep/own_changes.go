package sweep

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A changeFinder is the part of a [comparison] for the files that the tasks' values name, which are in the [ownRecord].
type changeFinder struct {
	each     *eachFiles
	history  *project.SweepHistory
	accepted *acceptedChanges
	build    func() staging.BuildOptions // for reading the current files
	touched  *touchedCache

	records  map[string]map[string]*ownVersion // by run
	verdicts map[ownUse]string                 // the changed file, or ""

	unlisted string // a directory at a site whose contents could not be compared, or ""
}

// An ownUse is a value as the tasks of one run had it.
type ownUse struct{ run, value string }

// find compares the current files of a task with those that it had in a run. Changed is the path of a changed file.
// Unrecorded is the path of a file if the run has no record.
func (c *changeFinder) find(ctx context.Context, index int, run string) (changed, unrecorded string, err error) {
	job := c.each.job
	versions, ok := c.records[run]
	if !ok {
		if versions, err = readOwnRecord(job.Out, run); err != nil {
			return "", "", err
		}
		c.records[run] = versions
	}

	for _, value := range job.Sweep.FileValues(index) {
		if versions == nil && c.namesInput(value) {
			unrecorded = value
		}

		use := ownUse{run, value}
		file, ok := c.verdicts[use]
		if was := versions[value]; !ok && was != nil {
			if file, err = c.compare(ctx, use, was); err != nil {
				return "", "", fmt.Errorf("cannot tell whether the input of task %d has changed: %w", job.Sweep.Number(index), err)
			}
			c.verdicts[use] = file
		}
		if file != "" {
			changed = file
		}
	}
	return changed, unrecorded, nil
}

// lostInput returns a value whose file a task had in a run, but would not get now, or "". Call find first.
func (c *changeFinder) lostInput(index int, run string) string {
	for _, value := range c.each.job.Sweep.FileValues(index) {
		if c.records[run][value] != nil && !c.namesInput(value) {
			return value
		}
	}
	return ""
}

// filesOf returns the names of the files that the values of a task gave it in a run. Call find first.
func (c *changeFinder) filesOf(index int, run string) (names []string) {
	for _, value := range c.each.job.Sweep.FileValues(index) {
		if was := c.records[run][value]; was != nil {
			for _, f := range was.files {
				names = append(names, f.name)
			}
		}
	}
	return names
}

// isRemovedByUser reports whether the file of a value is gone, and the sweep has neither created nor removed it.
func (c *changeFinder) isRemovedByUser(value string) bool {
	file := project.Resolved(c.each.job.ValuePath(value))
	_, err := os.Stat(file)
	return err != nil && !c.history.Created(file) && !c.history.Explains(file)
}

// namesInput reports whether a value names a file that the sweep has not created.
func (c *changeFinder) namesInput(value string) bool {
	if f, ok := c.each.file(value); ok {
		return !c.history.Created(f.realPath())
	}
	_, isAtSite := c.each.job.SiteValues.Files[value]
	return isAtSite
}

// compare returns the path of a file of a value that differs from its earlier version, or "" if none does. It reads
// the files only if their metadata has changed. A value whose file is gone has not changed, because its task could not
// run again.
func (c *changeFinder) compare(ctx context.Context, use ownUse, was *ownVersion) (string, error) {
	value := use.value
	if f, ok := c.each.job.SiteValues.Files[value]; ok {
		if hasChangedAtSite(f, was.stamp) && !c.accepted.accepts(use.run, f.String(), siteStamp(f)) {
			return f.String(), nil
		}
		if isUnlisted(f, was.stamp) {
			c.unlisted = f.String()
		}
	}

	f, ok := c.each.file(value)
	if !ok {
		return "", nil
	}
	options := c.build()
	now := c.each.copyOf(f)
	stamp, _ := stampOf(now.Inputs, options.Exclude)
	if stampText(stamp) == was.stamp {
		return "", nil
	}
	key := stampText(blake3.Sum256(fmt.Appendln(stamp[:], use.run, value)))
	if c.touched.old[key] {
		c.touched.used[key] = true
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
	added := maps.Clone(current)
	for _, old := range was.files {
		delete(added, old.name)
	}
	for _, name := range slices.Sorted(maps.Keys(added)) {
		if isPart(name) {
			differing = append(differing, name)
		}
	}

	for _, name := range differing {
		file, err := filepath.Abs(c.each.job.ValuePath(name))
		if err != nil {
			return name, err
		}
		if !c.history.Explains(file) && !c.accepted.accepts(use.run, name, current[name]) {
			return name, nil
		}
	}
	c.touched.used[key] = true
	return "", nil
}

// A touchedCache remembers the values whose files have other metadata than in some run, but the same content. Later
// reruns then need not read those files. A file that is missing or cannot be written is not an error.
type touchedCache struct {
	file      string
	old, used map[string]bool
}

// openTouchedCache returns the cache for the sweep with the output directory out. It is a file in dir.
func openTouchedCache(dir, out string) *touchedCache {
	c := &touchedCache{
		file: filepath.Join(dir, "touched-"+stampText(blake3.Sum256([]byte(out)))),
		old:  make(map[string]bool),
		used: make(map[string]bool),
	}
	text, _ := os.ReadFile(c.file)
	for key := range strings.FieldsSeq(string(text)) {
		c.old[key] = true
	}
	return c
}

// save replaces the keys in the file by those that were used.
func (c *touchedCache) save() {
	if !maps.Equal(c.old, c.used) && os.MkdirAll(filepath.Dir(c.file), 0o700) == nil {
		text := strings.Join(slices.Collect(maps.Keys(c.used)), "\n")
		os.WriteFile(c.file, []byte(text), 0o600) //nolint:errcheck // the next rerun reads the files again
	}
}
