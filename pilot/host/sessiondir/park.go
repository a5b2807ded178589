package sessiondir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// IsPlace reports whether place has the form of a directory of undelivered results, as [Results.Park]
// returns for session. The parent of such a directory contains nothing else, and its modification time
// records when the results expire.
func IsPlace(place string, session wire.SessionID) bool {
	place = filepath.ToSlash(place)
	return place == path.Clean(place) && path.Base(place) == placePrefix+string(session) &&
		path.Base(path.Dir(path.Dir(place))) == resultsPrefix+string(session)
}

// Prefixes in the paths of [Results.Park].
const (
	jobPrefix   = "job-"
	placePrefix = "parked-"
)

// WorkerName returns the name of a worker's subdirectory in the directory that [Results.Park] returns.
func WorkerName(a wire.Attempt) string { return fmt.Sprintf("worker-%d-%d", a.Rank, a.Attempt) }

// TaskName is like [WorkerName] for a task.
func TaskName(t wire.TaskNumber) string { return fmt.Sprintf("task-%d", t.Number) }

// Park stores results that cannot be delivered to the launcher. It moves them from the directory of a
// worker, or of a bundle of finished tasks, to the job's directory for such results, and returns the path
// of that directory. In it, a worker has the subdirectory [WorkerName], and a task has "task-NUMBER". All
// results of a job share the directory, and expire with the first ones.
func (r *Results) Park(from string, m *wire.Retain) (place string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if place, err = r.place(m); err != nil {
		return "", err
	}
	if m.Bundle.IsWorker() {
		return place, os.Rename(from, filepath.Join(place, WorkerName(m.Bundle.Worker)))
	}

	if err := unpackOutputs(from); err != nil {
		return "", err
	}
	for _, t := range m.Tasks {
		to := filepath.Join(place, TaskName(t))
		if err := disk.Remove(to); err != nil { // remove the results of an earlier attempt
			return "", err
		}
		err := os.Rename(filepath.Join(from, indexName(t.Index)), to)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a task may have no output files
			return "", err
		}
	}
	return place, nil
}

// RemoveEmptyPlace removes a directory of [Results.Park], unless it has the results of a task or worker.
func RemoveEmptyPlace(place string) {
	entries, err := os.ReadDir(place)
	if err != nil || slices.ContainsFunc(entries, fs.DirEntry.IsDir) {
		return
	}

	outer := filepath.Dir(place)
	disk.Remove(outer)             //nolint:errcheck // a leftover is removed when its lease ends
	os.Remove(filepath.Dir(outer)) // succeeds only if the directory is empty
}

func indexName(index uint32) string { return strconv.FormatUint(uint64(index), 10) }

// place returns the job's directory for undelivered results, and creates it on the first call. It is a
// subdirectory of the directory whose modification time records the expiry, because that time must not
// change when results are added.
func (r *Results) place(m *wire.Retain) (string, error) {
	if place, ok := r.places[m.Bundle.Job]; ok {
		return place, disk.CheckDir(place)
	}
	outer := r.own(jobPrefix + m.Bundle.Job.Short())
	inner := placePrefix + r.session
	if err := os.MkdirAll(filepath.Join(outer, inner), 0o700); err != nil {
		return "", err
	}
	outer, err := r.store(outer, filepath.Base(outer), m.Lease)
	if err != nil {
		return "", err
	}
	r.places[m.Bundle.Job] = filepath.Join(outer, inner)
	return r.places[m.Bundle.Job], nil
}

// unpackOutputs extracts the stdout and stderr of a bundle of finished tasks from its pack file into the
// directories of those tasks.
func unpackOutputs(bundle string) error {
	root, err := os.OpenRoot(bundle)
	if err != nil {
		return err
	}
	defer root.Close()

	pack, err := root.Open(sweep.PackName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer pack.Close()

	for o, err := range sweep.Outputs(pack) {
		if err != nil {
			return err
		}
		for name, text := range map[string][]byte{"stdout": o.Stdout, "stderr": o.Stderr} {
			if len(text) == 0 {
				continue // the output is empty, or is long and already has its own file
			}
			dir := indexName(o.Index)
			if err := errors.Join(root.MkdirAll(dir, 0o777), root.WriteFile(filepath.Join(dir, name), text, 0o666)); err != nil {
				return err
			}
		}
	}
	return nil
}
