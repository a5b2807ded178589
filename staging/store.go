package staging

import (
	"context"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// Store is a [store.Store] that fetches sets of files. It is safe for concurrent use.
type Store struct {
	*store.Store

	mu    sync.Mutex
	calls map[callKey]*call // fetches under way
}

// OpenStore opens a store as [store.Open] does.
func OpenStore(dir string, maxBytes int64) (*Store, error) {
	s, err := store.Open(dir, maxBytes)
	if err != nil {
		return nil, err
	}
	return &Store{Store: s, calls: make(map[callKey]*call)}, nil
}

// Of returns what the store holds for one job, and nothing that it holds for others.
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
