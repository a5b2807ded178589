package staging

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// Store is a [store.Store] that fetches sets of files. It is safe for concurrent use.
type Store struct {
	*store.Store

	mu      sync.Mutex
	calls   map[callKey]*call   // fetches in progress
	fetched map[callKey]Request // completed fetches, remembered until their job is dropped
}

// OpenStore opens a store as [store.Open] does.
func OpenStore(dir string, maxBytes int64) (*Store, error) {
	s, err := store.Open(dir, maxBytes)
	if err != nil {
		return nil, err
	}
	return &Store{Store: s, calls: make(map[callKey]*call), fetched: make(map[callKey]Request)}, nil
}

// fetchShared downloads a file set like [Store.fetch]. It first waits for any other pilot that is
// downloading the same files into the shared directory [store.Store.Common].
func (s *Store) fetchShared(ctx context.Context, r Request, opts FetchOptions, report func(done, total int64)) error {
	err := s.FetchOnce(ctx, r.Job, r.Set.Root, func() error { return cmp.Or(s.fetch(ctx, r, opts, report), s.Flush(r.Job)) })
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.fetched[callKey{r.Job, r.Set}] = Request{Job: r.Job, Set: r.Set, Holders: r.Holders, Successor: r.Successor, Open: r.Open, Log: r.Log}
	}
	return err
}

// withRepair calls the function use, which reads a file set from the store. If the stored files turn out
// to be damaged, withRepair downloads the damaged parts again and calls that function once more. If the
// download fails, it returns that error, which says why the files cannot be had.
func (s *Store) withRepair(ctx context.Context, set Name, use func() error) error {
	err := use()
	if !errors.Is(err, ErrWrongBytes) && !errors.Is(err, ErrNotHeld) {
		return err
	}

	s.mu.Lock()
	fetched := maps.Clone(s.fetched)
	s.mu.Unlock()
	for _, r := range fetched {
		if r.Set == set {
			r.Log.Warn("downloading files again because they were damaged on this host", "error", err)
			s.Verify(ctx, r.Job)
			err = s.Fetch(ctx, r)
			if err == nil {
				return use()
			}
		}
	}
	return err
}

// Drop forgets the job's completed fetches and calls [store.Store.Drop].
func (s *Store) Drop(job wire.JobID) error {
	s.mu.Lock()
	maps.DeleteFunc(s.fetched, func(key callKey, _ Request) bool { return key.job == job })
	s.mu.Unlock()
	return s.Store.Drop(job)
}

// Of returns a [Source] that serves only the chunks and manifests that the store holds for the given job.
func (s *Store) Of(job wire.JobID) Source { return jobStore{s, job} }

type jobStore struct {
	store *Store
	job   wire.JobID
}

// Blob implements [Source].
func (j jobStore) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	if !j.store.Holds(j.job, d) {
		return nil, ErrNotHeld
	}
	return j.store.Blob(ctx, d, buf)
}
