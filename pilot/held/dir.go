package held

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// The prefixes of the names of directories and of records.
const (
	DirPrefix    = "kept-"
	RecordPrefix = "bundle-"
)

// Paths returns the paths of the records of all results and checkpoints in a session's directory, in order.
func Paths(sessionDir string) []string { return glob(sessionDir, DirPrefix+"*/"+RecordPrefix+"*") }

// PathsIn returns the paths of the records of results in one directory that begins with [DirPrefix].
func PathsIn(dir string) []string {
	return slices.DeleteFunc(glob(dir, RecordPrefix+"*"), replica.IsRecord)
}

// glob returns the paths below dir that match a valid pattern.
func glob(dir, pattern string) []string {
	names, _ := fs.Glob(os.DirFS(dir), pattern)
	for i, name := range names {
		names[i] = filepath.Join(dir, filepath.FromSlash(name))
	}
	return names
}

// HasRecords reports whether a directory has a record. One that cannot be listed may have some.
func HasRecords(dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), RecordPrefix) })
}

// Exists reports whether the record has not been deleted.
func (r *Record) Exists() bool {
	_, err := os.Lstat(r.path)
	return !errors.Is(err, fs.ErrNotExist)
}

// RemoveFiles removes the files of those records that have been deleted, unless another record needs them. It ignores
// errors, because leftovers are removed with the session's directory.
func RemoveFiles(records []*Record) {
	dirs := make(map[string]bool)
	for _, r := range records {
		if !r.Exists() {
			r.removeDirs()
			dirs[filepath.Dir(r.path)] = true
		}
	}

	for dir := range dirs {
		if HasRecords(dir) {
			continue
		}
		if isParked(dir) {
			removeParked(dir)
		} else {
			_ = disk.Remove(dir)
		}
	}
}

// A Place is the set of directories in which a node finds the results that the pilots and hubs of its site hold.
type Place struct {
	Site string
	Dirs func() []string // returns the session's directory on this host, and those on shared file systems
}

// PrivateDirs returns those of p.Dirs that are still private. A record names files that a hub then serves, and another
// user may have created a directory again after it was removed.
func (p Place) PrivateDirs() []string {
	dirs := slices.DeleteFunc(p.Dirs(), func(dir string) bool { return disk.CheckDir(dir) != nil })
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// paths returns the paths of the records of results, in order.
func (p Place) paths() (paths []string) {
	for _, dir := range p.PrivateDirs() {
		paths = slices.Concat(paths, Paths(dir), parkedPaths(dir))
	}
	slices.Sort(paths)
	return slices.DeleteFunc(paths, replica.IsRecord)
}

// Read returns the records of the site among those with the given paths. The error is for those that it has skipped,
// except the ones that were deleted meanwhile.
func (p Place) Read(paths []string) (records []*Record, failure error) {
	for _, path := range paths {
		r, err := Read(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			failure = err
		}
		if err == nil && r.Site == p.Site {
			records = append(records, r)
		}
	}
	return records, failure
}

// Records returns all readable records of a job.
func (p Place) Records(job wire.JobID) []*Record {
	records, _ := p.Read(p.paths()) // the cleanup reports a directory with an unreadable record
	return slices.DeleteFunc(records, func(r *Record) bool { return r.Handover.Job != job })
}

// List returns the next page of records whose names follow after, and its description for the launcher.
func (p Place) List(after string) (records []*Record, list *wire.HeldList) {
	list = new(wire.HeldList)
	size := 0
	for _, path := range p.paths() {
		if path <= after {
			continue
		}
		r, err := Read(path)
		if err != nil || r.Site != p.Site {
			continue // as in Records
		}

		one := wire.HeldOf(path, &r.Handover)
		one.Incomplete = IsUnsendable(path)
		size += one.Size()
		if size > wire.MaxHeldBytes {
			list.Next = records[len(records)-1].path
			break
		}
		records = append(records, r)
		list.Bundles = append(list.Bundles, one)
	}
	return records, list
}

// Delete deletes the records of the site with the given names from [Place.List], and returns them. Their files remain
// until [RemoveFiles] is called. It ignores all other names.
func (p Place) Delete(names []string) []*Record {
	paths := p.paths()
	known := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, found := slices.BinarySearch(paths, name)
		return !found
	})

	records, _ := p.Read(known) // as in Records
	return slices.DeleteFunc(records, func(r *Record) bool { return os.Remove(r.path) != nil })
}

// InDir returns the place of a site that has only one directory.
func InDir(site, sessionDir string) Place {
	return Place{Site: site, Dirs: func() []string { return []string{sessionDir} }}
}

// IsEmpty reports whether the site has no readable record of results.
func (p Place) IsEmpty() bool {
	records, _ := p.Read(p.paths()) // as in Records
	return len(records) == 0
}

// HasResultsOf reports whether the site has a readable record of a job that a hub would offer.
func (p Place) HasResultsOf(job wire.JobID) bool {
	return slices.ContainsFunc(p.paths(), func(path string) bool {
		r, err := Read(path)
		isOfJob := err == nil && r.Site == p.Site && r.Handover.Job == job
		return isOfJob && !IsUnsendable(path)
	})
}

// Discard deletes all results of the site, with their files.
func (p Place) Discard() { RemoveFiles(p.Delete(p.paths())) }
