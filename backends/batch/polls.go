package batch

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// memoryPolls is an in-memory [gat.Polls] for a single login.
type memoryPolls struct {
	mu      sync.Mutex
	queries map[string]*cachedQuery
}

// cachedQuery is the cached result of one query.
type cachedQuery struct {
	semaphore chan struct{} // holds a token while no query is running
	when      time.Time     // start time of the last completed query
	answer    []byte
	err       error
}

// maxQueries is the maximum number of cached queries. There is one for each cluster.
const maxQueries = 64

func (m *memoryPolls) Poll(ctx context.Context, key string, every time.Duration, ask func(context.Context) ([]byte, error)) ([]byte, time.Time, error) {
	m.mu.Lock()
	a := m.queries[key]
	if a == nil {
		if m.queries == nil || len(m.queries) >= maxQueries {
			m.queries = make(map[string]*cachedQuery)
		}
		a = &cachedQuery{semaphore: make(chan struct{}, 1)}
		a.semaphore <- struct{}{}
		m.queries[key] = a
	}
	m.mu.Unlock()

	select {
	case <-a.semaphore:
	case <-ctx.Done():
		return nil, time.Time{}, ctx.Err()
	}
	defer func() { a.semaphore <- struct{}{} }()

	if a.when.IsZero() || time.Since(a.when) >= every {
		when := time.Now()
		answer, err := ask(ctx)
		if err != nil && (ctx.Err() != nil || errors.Is(err, gat.ErrClosed)) {
			return nil, time.Time{}, err // do not cache the error, because the caller cancelled the query or closed the login
		}
		a.when = when
		a.answer = answer
		a.err = err
	}
	return a.answer, a.when, a.err
}
