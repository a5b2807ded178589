package sessiondir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/pilot/sweep"
)

// IsTasksPlace reports whether [Results.TakeTasks] can have returned a path in a session. The
// directory above such a path has the lease, and holds nothing else.
func IsTasksPlace(place string, session wire.SessionID) bool {
	place = filepath.ToSlash(place)
	return place == path.Clean(place) && path.Base(place) == tasksPrefix+string(session) &&
		path.Base(path.Dir(path.Dir(place))) == resultsPrefix+string(session)
}

const tasksPrefix = "tasks-"

// TakeTasks moves results of tasks from the directory of their bundle to where they stay, and
// returns that place. There each task has a directory "task-NUMBER", as it would at home. All
// bundles of a job have the place and the lease of the first one.
func (s *Results) TakeTasks(bundle string, m *wire.Stay) (place string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if place, err = s.tasksPlace(m); err != nil {
		return "", err
	}
	if err := unpackOutputs(bundle); err != nil {
		return "", err
	}
	for _, t := range m.Tasks {
		to := filepath.Join(place, fmt.Sprintf("task-%d", t.Number))
		if err := scratch.Remove(to); err != nil { // an earlier attempt
			return "", err
		}
		err := os.Rename(filepath.Join(bundle, indexName(t.Index)), to)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a task may have left nothing
			return "", err
		}
	}
	return place, nil
}

func indexName(index uint32) string { return strconv.FormatUint(uint64(index), 10) }

// tasksPlace makes the place of a job's tasks, once. It lies inside the directory that has the
// lease, whose modification time must not change when tasks are added.
func (s *Results) tasksPlace(m *wire.Stay) (string, error) {
	if place, ok := s.places[m.Job]; ok {
		return place, scratch.CheckDir(place)
	}
	outer, inner := s.own("sweep-"+m.Job.Short()), tasksPrefix+s.session
	if err := os.MkdirAll(filepath.Join(outer, inner), 0o700); err != nil {
		return "", err
	}
	outer, err := s.take(Folder(outer), filepath.Base(outer), m.Lease)
	if err != nil {
		return "", err
	}
	s.places[m.Job] = filepath.Join(outer, inner)
	return s.places[m.Job], nil
}

// unpackOutputs writes the outputs that share one file in a bundle to their tasks' directories.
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
				continue // there is none, or it is long and has its file
			}
			dir := indexName(o.Index)
			if err := errors.Join(root.MkdirAll(dir, 0o777), root.WriteFile(filepath.Join(dir, name), text, 0o666)); err != nil {
				return err
			}
		}
	}
	return nil
}
