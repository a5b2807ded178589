package sweep

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// siteFiles gives the tasks of a job their own files at sites. Those never pass through this machine.
type siteFiles struct{ job *workload.Job }

// place implements [tasks.Command.AtSite].
func (s siteFiles) place(p *tasks.Param, value string) (word string, ok bool) {
	if f, ok := s.job.SiteValues.Files[value]; ok {
		return f.Arg, true
	}
	return value, s.job.SiteValues.IsOfSite(p, value)
}

// of returns the files of the task with the given index.
func (s siteFiles) of(index int) (list []coresweep.SiteFile) {
	values := &s.job.SiteValues
	if len(values.Files) == 0 {
		return nil
	}
	start := ""
	if s.job.Project != nil {
		start = s.job.Project.Dir
	}

	add := func(f sitefiles.File, at, dir string, isIndex bool) {
		if s.isShared(f.Path, at) {
			return
		}
		listed := wire.Stamp{ModTime: f.ModTime.UnixNano(), IsDir: f.IsDir}
		if !f.IsDir {
			listed.Size = f.Size
		}
		scope := wire.SiteScope{Dir: dir, Confined: isIndex || s.job.Untrusted}
		list = append(list, coresweep.SiteFile{
			Site:     f.Site,
			Src:      f.Path.Path,
			Path:     at,
			Listed:   listed,
			Scope:    scope,
			Proof:    wire.ProveSiteFile(values.Secret, f.Path.Path, listed, scope),
			Optional: isIndex,
		})
	}
	for _, value := range s.job.Sweep.FileValues(index) {
		if f, ok := values.Files[value]; ok {
			at := path.Join(start, f.Arg)
			add(f.File, at, f.Dir, false)
			for _, index := range f.Indexes {
				add(index, path.Join(path.Dir(at), path.Base(index.Path.Path)), f.Dir, true)
			}
		}
	}

	// A file that a value names does not also count as an index.
	named := slices.DeleteFunc(slices.Clone(list), func(f coresweep.SiteFile) bool { return f.Optional })
	list = append(named, list...)

	// The link to a directory already leads to the files in it.
	slices.SortStableFunc(list, func(a, b coresweep.SiteFile) int { return wire.ComparePaths(a.Path, b.Path) })
	var outermost []coresweep.SiteFile
	for _, f := range list {
		if n := len(outermost); n == 0 || !strings.HasPrefix(f.Path+"/", outermost[n-1].Path+"/") {
			outermost = append(outermost, f)
		}
	}
	return outermost
}

// originals is like of, for the links among the task's results.
func (s siteFiles) originals(index int) (list []results.SiteInput) {
	for _, f := range s.of(index) {
		// An index file may be a link out of its directory, which no task gets.
		list = append(list, results.SiteInput{Site: f.Site, Src: f.Src, Path: f.Path, IsFile: !f.Listed.IsDir && !f.Optional})
	}
	return list
}

// isShared reports whether an input of all tasks already puts a file at the path at of the worker's directory.
func (s siteFiles) isShared(file sites.Path, at string) bool {
	return slices.ContainsFunc(s.job.Inputs, func(in workload.Input) bool {
		if in.Site != file.Site {
			return false
		}
		rest, isInside := strings.CutPrefix(at+"/", path.Clean(in.Dst)+"/")
		return isInside && path.Join(in.Src, rest) == file.Path
	})
}

// record adds the files of the given tasks to the run's record.
func (s siteFiles) record(r *ownRecord, run []wire.Range) {
	files := s.job.SiteValues.Files
	for _, part := range run {
		for index := part.First; len(files) > 0 && index < part.First+part.Count; index++ {
			for _, value := range s.job.Sweep.FileValues(int(index)) {
				if f, ok := files[value]; ok {
					r.addAtSite(value, f)
				}
			}
		}
	}
}

// checkSame returns an error if the file of an unfinished task is not as it was in the earlier run.
func (s siteFiles) checkSame(rows *results.LoadedTable) error {
	job := s.job
	if len(job.SiteValues.Files) == 0 {
		return nil
	}
	versions, err := readOwnRecord(job.Out, job.EarlierRun)
	if err != nil {
		return err
	}

	const advice = "remove --same to use the current files"
	if versions == nil {
		return hint.Errorf(fmt.Errorf("--same: run %s has no record of its files at sites", job.EarlierRun), advice)
	}

	for index := range job.Sweep.Count() {
		if !rows.State(index).Unfinished() {
			continue
		}
		for _, value := range job.Sweep.FileValues(index) {
			f, ok := job.SiteValues.Files[value]
			if was := versions[value]; ok && was != nil && hasChangedAtSite(f, was.stamp) {
				return hint.Errorf(fmt.Errorf("--same: %s has changed since run %s", f, job.EarlierRun), advice)
			}
		}
	}
	return nil
}

// siteStamp returns the text in the record that changes when the path, size or time of a value's file or of its indexes does.
// If the contents of a directory are known, a slash and their checksum follow.
func siteStamp(v workload.SiteValue) string {
	text := fmt.Appendln(nil, v.Path.Path, v.Size, v.ModTime.UnixNano())
	for _, index := range v.Indexes {
		text = fmt.Appendln(text, index.Path.Path, index.Size, index.ModTime.UnixNano())
	}

	stamp := stampText(blake3.Sum256(text))
	if v.Contents != 0 {
		stamp += fmt.Sprintf("/%x", v.Contents)
	}
	return stamp
}

// hasChangedAtSite compares a value's file with an earlier stamp. The contents of a directory count only if both have them.
func hasChangedAtSite(v workload.SiteValue, was string) bool {
	now := siteStamp(v)
	if isUnlisted(v, was) {
		now, _, _ = strings.Cut(now, "/")
		was, _, _ = strings.Cut(was, "/")
	}
	return now != was
}

// isUnlisted reports whether a value is a directory whose contents are unknown, either now or in an earlier stamp.
func isUnlisted(v workload.SiteValue, was string) bool {
	return v.IsDir && (v.Contents == 0 || !strings.Contains(was, "/"))
}
