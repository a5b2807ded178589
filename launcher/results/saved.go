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

// SaveTimeout is the timeout for writing saved files to the output directory.
const SaveTimeout = 10 * time.Minute

// Saves stores the files that workers had changed when they were stopped, and serves them to their next
// attempts. Files that remain at the end of the job are written to the output directory.
type Saves struct {
	cfg     *Config
	outputs *Outputs
	wg      sync.WaitGroup // goroutines that write saved files to the output directory or remove them

	mu   sync.Mutex
	sets map[uint32][]savedSet // the files that each rank's stopped attempts have saved, the newest last
}

type savedSet struct {
	set     staging.Name
	attempt uint32 // the attempt that saved the files
	site    string
	store   *staging.Store
	files   int
	names   []string // names of the first few saved files, for a message
}

// fetch downloads the files that a stopped worker had changed.
func (s *Saves) fetch(ctx context.Context, key wire.Key, request staging.ResultRequest) error {
	defer s.outputs.checkpoints.Saving()()
	site, ok := s.outputs.siteOfAttempt(key)
	if !ok {
		return staging.ErrSuperseded
	}

	dir := filepath.Join(s.cfg.Dir, fmt.Sprintf("%s%d-%d", record.SavedPrefix, key.Rank, key.Attempt))
	store, err := staging.OpenStore(dir, 0)
	if err != nil {
		return err
	}

	saved := savedSet{set: request.Set, attempt: key.Attempt, site: site, store: store}
	err = store.FetchWith(ctx, request.Request, staging.FetchOptions{Room: request.Room})
	for f, e := range store.Files(ctx, saved.set) {
		if err = errors.Join(err, e); err != nil {
			break
		}
		if f.Mode&wire.ModeDir != 0 || f.Path == staging.ChangesName {
			continue
		}
		saved.files++
		if saved.files <= maxNamed {
			saved.names = append(saved.names, f.Path)
		}
	}

	if err == nil {
		err = s.outputs.checkpoints.Saved(ctx, key, site, store, saved.set)
	}
	if err != nil {
		store.Close()
		return err
	}

	s.cfg.Library.Add(s.cfg.Job, store)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sets[key.Rank] = append(s.sets[key.Rank], saved)
	return nil
}

// Site returns the site at which a rank last saved files, or "" if it has not.
func (s *Saves) Site(rank uint32) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sets := s.sets[rank]; len(sets) > 0 {
		return sets[len(sets)-1].site
	}
	return ""
}

// Attempt returns the last attempt of a rank that saved files, or 0 if there is none.
func (s *Saves) Attempt(rank uint32) uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sets := s.sets[rank]; len(sets) > 0 {
		return sets[len(sets)-1].attempt
	}
	return 0
}

// Export writes the newest saved files of a rank, which must have some, into a new directory of the
// output, and forgets them. It returns at once, and calls done from another goroutine before Close returns.
func (s *Saves) Export(rank uint32, dir string, done func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	n := len(s.sets[rank]) - 1
	saved := s.sets[rank][n]
	s.sets[rank] = s.sets[rank][:n]
	if n == 0 {
		delete(s.sets, rank)
	}

	s.cfg.Library.Remove(s.cfg.Job, saved.store)
	s.wg.Go(func() {
		defer saved.store.Close()
		done(s.export(saved, dir))
	})
}

func (s *Saves) export(saved savedSet, dir string) error {
	ctx, cancel := timing.WithTimeout(timing.Background(s.cfg.Timers), SaveTimeout)
	defer cancel()

	if err := s.cfg.Out.Umask.MkdirAll(s.cfg.Out.Root, dir, 0o777); err != nil {
		return err
	}
	root, err := s.cfg.Out.Root.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	request := staging.ResultRequest{
		Request: localRequest(ctx, saved.store, saved.set),
		Room:    s.outputs.Room(),
		Umask:   s.cfg.Out.Umask,
	}
	files, err := new(staging.Gathered).Fetch(ctx, request, root)
	if err == nil {
		s.outputs.Substitutes.WarnIn(filepath.ToSlash(dir), files.Substitutes)
	}
	return err
}

// maxNamed is the number of saved files that are named in a message when a worker resumes.
const maxNamed = 3

// Keep discards all saved sets of a rank except the one with the given root. It returns the number of
// files in that set and their first names.
func (s *Saves) Keep(rank uint32, root wire.Digest) (files int, names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	var kept []savedSet
	for _, one := range s.sets[rank] {
		if one.set.Root == root && len(kept) == 0 {
			kept = append(kept, one)
			continue
		}
		s.cfg.Library.Remove(s.cfg.Job, one.store)
		s.wg.Go(func() { one.store.Close() }) // ignore errors: remaining files are removed with the run's state directory
	}

	if len(kept) == 0 {
		delete(s.sets, rank)
		return 0, nil
	}
	s.sets[rank] = kept
	return kept[0].files, kept[0].names
}

// Close writes the saved files of unfinished workers to their directories in the output, and releases all
// sets.
func (s *Saves) Close() {
	s.wg.Wait()

	ctx, cancel := timing.WithTimeout(timing.Background(s.cfg.Timers), SaveTimeout)
	defer cancel()
	s.mu.Lock()
	defer s.mu.Unlock()

	for rank, sets := range s.sets {
		last := sets[len(sets)-1]
		request := staging.ResultRequest{
			Request:    localRequest(ctx, last.store, last.set),
			Umask:      s.cfg.Out.Umask,
			Downloaded: func() error { return s.outputs.makeRoom(rank) },
		}

		files, err := s.outputs.sets.Fetch(ctx, request, rank, last.attempt)
		switch {
		case errors.Is(err, staging.ErrSuperseded): // a later attempt's results are already there
		case err != nil:
			s.cfg.Events.Emit(record.ErrorWarning("", fmt.Errorf("the files that worker %d saved when it was stopped are lost: %w", rank, err)))
		default:
			s.cfg.Events.Emit(record.Warned{Text: fmt.Sprintf("worker %d did not finish; the files that it saved when it was stopped are in %s", rank, filepath.Join(s.cfg.Out.Path, record.WorkerName(int(rank))))})
			s.outputs.Substitutes.WarnIn(record.WorkerName(int(rank)), files.Substitutes)
			// Remove the checkpoint's marker file; most results have none.
			s.cfg.Out.Root.Remove(filepath.Join(record.WorkerName(int(rank)), snapshot.MarkerName))
		}

		for _, set := range sets {
			set.store.Close()
		}
	}
	clear(s.sets)
}
