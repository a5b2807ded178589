package results

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// ExportTimeout is the timeout for writing restart files to the output directory.
const ExportTimeout = 10 * time.Minute

// RestartFiles stores the files that workers had changed when they were stopped, and serves them to their next
// attempts. Files that remain at the end of the job are written to the output directory.
type RestartFiles struct {
	cfg     *Config
	outputs *Outputs
	wg      sync.WaitGroup // goroutines that write restart files to the output directory or remove them

	mu   sync.Mutex
	sets map[uint32][]restartSet // the files that each rank's stopped attempts have left, the newest last
}

type restartSet struct {
	name    staging.Name
	attempt uint32 // the attempt that left the files
	site    string
	store   *staging.Store
	files   int
	names   []string // names of the first few restart files, for a message
}

// fetch downloads the files that a stopped worker had changed.
func (r *RestartFiles) fetch(ctx context.Context, key wire.Key, request staging.ResultRequest) error {
	defer r.outputs.checkpoints.Saving()()
	site, ok := r.outputs.siteOfAttempt(key)
	if !ok {
		return staging.ErrSuperseded
	}

	dir := filepath.Join(r.cfg.Dir, fmt.Sprintf("%s%d-%d", record.SavedPrefix, key.Rank, key.Attempt))
	store, err := staging.OpenStore(dir, 0)
	if err != nil {
		return err
	}

	set := restartSet{name: request.Set, attempt: key.Attempt, site: site, store: store}
	err = store.FetchWith(ctx, request.Request, staging.FetchOptions{Room: request.Room})
	for f, e := range store.Files(ctx, set.name) {
		if err = errors.Join(err, e); err != nil {
			break
		}
		if f.Mode&wire.ModeDir != 0 || f.Path == staging.ChangesName {
			continue
		}
		set.files++
		if set.files <= maxNamed {
			set.names = append(set.names, f.Path)
		}
	}

	if err == nil {
		err = r.outputs.checkpoints.Saved(ctx, key, site, store, set.name)
	}
	if err != nil {
		store.Close()
		return err
	}

	r.cfg.Library.Add(r.cfg.Job, store)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sets[key.Rank] = append(r.sets[key.Rank], set)
	return nil
}

// Site returns the site at which a rank last left restart files, or "" if it has not.
func (r *RestartFiles) Site(rank uint32) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sets := r.sets[rank]; len(sets) > 0 {
		return sets[len(sets)-1].site
	}
	return ""
}

// Attempt returns the last attempt of a rank that left restart files, or 0 if there is none.
func (r *RestartFiles) Attempt(rank uint32) uint32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sets := r.sets[rank]; len(sets) > 0 {
		return sets[len(sets)-1].attempt
	}
	return 0
}

// Export writes the newest restart files of a rank, which must have some, into a new directory of the
// output, and forgets them. It returns at once, and calls done from another goroutine before Close returns.
func (r *RestartFiles) Export(rank uint32, dir string, done func(error)) {
	r.mu.Lock()
	defer r.mu.Unlock()

	n := len(r.sets[rank]) - 1
	set := r.sets[rank][n]
	r.sets[rank] = r.sets[rank][:n]
	if n == 0 {
		delete(r.sets, rank)
	}

	r.cfg.Library.Remove(r.cfg.Job, set.store)
	r.wg.Go(func() {
		defer set.store.Close()
		done(r.export(set, dir))
	})
}

func (r *RestartFiles) export(set restartSet, dir string) error {
	ctx, cancel := timing.WithTimeout(timing.Background(r.cfg.Timers), ExportTimeout)
	defer cancel()

	if err := r.cfg.Out.Umask.MkdirAll(r.cfg.Out.Root, dir, 0o777); err != nil {
		return err
	}
	root, err := r.cfg.Out.Root.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	request := staging.ResultRequest{
		Request: localRequest(ctx, set.store, set.name),
		Room:    r.outputs.Room(),
		Umask:   r.cfg.Out.Umask,
	}
	files, err := new(staging.Gathered).Fetch(ctx, request, root)
	if err == nil {
		r.outputs.Substitutes.WarnIn(filepath.ToSlash(dir), files.Substitutes)
	}
	return err
}

// maxNamed is the number of restart files that are named in a message when a worker resumes.
const maxNamed = 3

// Keep discards all sets of a rank except the one with the given root. It returns the number of
// files in that set and their first names.
func (r *RestartFiles) Keep(rank uint32, root wire.Digest) (files int, names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	var kept []restartSet
	for _, one := range r.sets[rank] {
		if one.name.Root == root && len(kept) == 0 {
			kept = append(kept, one)
			continue
		}
		r.cfg.Library.Remove(r.cfg.Job, one.store)
		r.wg.Go(func() { one.store.Close() }) // ignore errors: remaining files are removed with the run's state directory
	}

	if len(kept) == 0 {
		delete(r.sets, rank)
		return 0, nil
	}
	r.sets[rank] = kept
	return kept[0].files, kept[0].names
}

// Close writes the restart files of unfinished workers to their directories in the output, and releases all
// sets.
func (r *RestartFiles) Close() {
	r.wg.Wait()

	ctx, cancel := timing.WithTimeout(timing.Background(r.cfg.Timers), ExportTimeout)
	defer cancel()
	r.mu.Lock()
	defer r.mu.Unlock()

	for rank, sets := range r.sets {
		last := sets[len(sets)-1]
		request := staging.ResultRequest{
			Request:    localRequest(ctx, last.store, last.name),
			Umask:      r.cfg.Out.Umask,
			Downloaded: func() error { return r.outputs.makeRoom(rank) },
		}

		files, err := r.outputs.sets.Fetch(ctx, request, rank, last.attempt)
		switch {
		case errors.Is(err, staging.ErrSuperseded): // a later attempt's results are already there
		case err != nil:
			r.cfg.Events.Emit(record.ErrorWarning("", fmt.Errorf("the files that worker %d saved when it was stopped are lost: %w", rank, err)))
		default:
			r.cfg.Events.Emit(record.Warned{Text: fmt.Sprintf("worker %d did not finish; the files that it saved when it was stopped are in %s", rank, filepath.Join(r.cfg.Out.Path, record.WorkerName(int(rank))))})
			r.outputs.Substitutes.WarnIn(record.WorkerName(int(rank)), files.Substitutes)
			// Remove the checkpoint's marker file; most results have none.
			r.cfg.Out.Root.Remove(filepath.Join(record.WorkerName(int(rank)), snapshot.MarkerName))
		}

		for _, set := range sets {
			set.store.Close()
		}
	}
	clear(r.sets)
}
