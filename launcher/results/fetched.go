package results

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Placer stores the results that "zorilla attach" has fetched in their run's output directory. The files take the
// path of a download, so the same rules apply to them. The caller syncs them, and then removes the originals.
type Placer struct {
	Out    *record.Out
	Wanted []string // see [staging.ResultRequest]

	// PutAtSite replaces an entry of the run's output directory at a site. It is nil if there is no such directory. Files
	// maps paths in the entry to paths on this machine. It may be called concurrently.
	PutAtSite func(ctx context.Context, name string, files map[string]string) error
}

// Task creates the directory to, with the files of a task in from. It does nothing if from does not exist, which means
// that the task has no output. It calls listed with the relative path of each regular file.
func (p Placer) Task(ctx context.Context, from, to string, listed func(string)) error {
	if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := p.Out.Umask.Mkdir(disk.Paths{}, to, 0o777); err != nil {
		return err
	}
	into, err := os.OpenRoot(to)
	if err != nil {
		return err
	}
	defer into.Close()

	return p.receive(ctx, from, func(r staging.ResultRequest) error {
		if len(r.Wanted) > 0 {
			r.Wanted = append([]string{"stdout", "stderr"}, r.Wanted...)
		}
		r.Listed = listed
		_, err := new(staging.Gathered).Fetch(ctx, r, into)
		return errors.Join(err, removeMark(to))
	})
}

// Worker adds the files in from to the directory of a worker. They replace its live files, and the files of an
// incomplete download.
func (p Placer) Worker(ctx context.Context, worker wire.Attempt, from string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if p.PutAtSite != nil && !sessiondir.WasDelivered(from) {
		if err := p.putWorker(ctx, record.WorkerName(int(worker.Rank)), from, entries); err != nil {
			return err
		}
	}

	removeOlder := func() (err error) {
		for _, e := range entries {
			name := filepath.Join(p.Out.Path, record.WorkerName(int(worker.Rank)), staging.ResultName(e.Name()))
			err = errors.Join(err, disk.Remove(name))
		}
		return err
	}

	sets := staging.NewResults(p.Out.Root)
	defer sets.Close()
	return p.receive(ctx, from, func(r staging.ResultRequest) error {
		r.Downloaded = removeOlder
		_, err := sets.Fetch(ctx, r, worker.Rank, worker.Attempt)
		return errors.Join(err, removeMark(filepath.Join(p.Out.Path, record.WorkerName(int(worker.Rank)))))
	})
}

// removeMark removes the file [sessiondir.DeliveredName] from a directory of results, because it is not one of them.
func removeMark(dir string) error { return disk.Remove(filepath.Join(dir, sessiondir.DeliveredName)) }

// putWorker makes the entries of from, and the logs on this machine, the directory of a worker at the site.
func (p Placer) putWorker(ctx context.Context, name, from string, entries []fs.DirEntry) error {
	files := make(map[string]string)
	for _, e := range entries {
		files[staging.ResultName(e.Name())] = filepath.Join(from, e.Name())
	}
	for _, stream := range []string{"stdout", "stderr"} {
		if log := filepath.Join(p.Out.Path, name, stream); !isMissing(log) {
			files[stream] = log
		}
	}
	return p.PutAtSite(ctx, name, files)
}

// receive calls store with a request for the files in a directory of this machine.
func (p Placer) receive(ctx context.Context, dir string, store func(staging.ResultRequest) error) error {
	root, err := disk.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	found, err := staging.Collect(ctx, root)
	if err != nil {
		return err
	}
	if found.Lost > 0 {
		return NotSent(uint32(found.Lost))
	}

	return store(staging.ResultRequest{
		Request: localRequest(ctx, found.Set, found.Set.Name()),
		Wanted:  p.Wanted,
		Umask:   p.Out.Umask,
		Local: func() *os.Root {
			again, _ := root.OpenRoot(".") // without it the files are copied
			return again
		},
	})
}
