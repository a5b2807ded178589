package record

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	// RunRetention is how long the state directory keeps a run that has ended, if all its resources were removed and its
	// output directory has everything that a rerun needs.
	RunRetention = 30 * 24 * time.Hour
	// movedRetention is how long it keeps any other run whose project is gone. The user may have moved that project.
	movedRetention = 365 * 24 * time.Hour
)

// recordedName is the empty file that [Dir.MarkRecorded] creates.
const recordedName = "recorded"

// MarkRecorded lets [State.Prune] forget the run while its results exist. That requires that their record has the whole
// request, that commands find it without the state directory, and that no result waits to be put in place.
func (d *Dir) MarkRecorded() error {
	return os.WriteFile(filepath.Join(d.Path, recordedName), nil, 0o600)
}

// isNeededByResults reports whether a run has results that depend on its state directory; see [Dir.MarkRecorded].
func (r RunInfo) isNeededByResults() bool {
	if _, err := os.Lstat(filepath.Join(r.Path, recordedName)); err == nil || r.Out == "" {
		return false
	}
	_, err := os.Stat(r.Dir)
	mayHaveMoved := err != nil && time.Since(r.Time) < movedRetention
	return HasRun(r.Out, r.Run) || mayHaveMoved
}

// Prune removes the state of runs that ended more than age ago and whose resources were all removed. It spares the runs
// that their results depend on. For each cache at a site it spares one run, so that "zorilla gc" still finds that cache.
// It returns the number of removed runs. To be cheap, it reads only directories that have not been modified for that
// long.
func (s *State) Prune(age time.Duration) (int, error) {
	names, err := s.knownNames()
	if err != nil {
		return 0, err
	}
	var errs []error
	var caches []Resource
	isNew := func(m Resource) bool { return !slices.ContainsFunc(caches, m.SamePlace) }
	n := 0

	for _, name := range names {
		info, err := os.Lstat(filepath.Join(s.dir, name))
		if err != nil || time.Since(info.ModTime()) < age {
			continue
		}
		r := readRun(name, filepath.Join(s.dir, name))
		if r.Running || r.Err != nil || len(r.Leftovers) > 0 {
			continue
		}
		if slices.ContainsFunc(r.Kept, isNew) {
			caches = append(caches, r.Kept...)
			continue
		}
		if r.isNeededByResults() {
			errs = append(errs, os.Chtimes(r.Path, time.Time{}, time.Now())) // examine it again after the same time
			continue
		}

		if err := s.Forget(name); err != nil {
			errs = append(errs, err)
			continue
		}
		n++
	}
	return n, errors.Join(errs...)
}
