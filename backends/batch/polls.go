package batch

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// memory is an in-memory [gat.Polls] for a single login.
type memory struct {
	mu   sync.Mutex
	asks map[string]*asked
}

// asked is the cached result of one query.
type asked struct {
	semaphore chan struct{} // holds a token while no query is running
	when      time.Time     // start time of the last completed query
	answer    []byte
	err       error
}

// maxQueries is the maximum number of cached queries. There is one for each cluster.
const maxQueries = 64

func (m *memory) Poll(ctx context.Context, key string, every time.Duration, ask func(context.Context) ([]byte, error)) ([]byte, time.Time, error) {
	m.mu.Lock()
	a := m.asks[key]
	if a == nil {
		if m.asks == nil || len(m.asks) >= maxQueries {
			m.asks = make(map[string]*asked)
		}
		a = &asked{semaphore: make(chan struct{}, 1)}
		a.semaphore <- struct{}{}
		m.asks[key] = a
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
			return nil, time.Time{}, err // not the site's failure, so it is not cached
		}
		a.when, a.answer, a.err = when, answer, err
	}
	return a.answer, a.when, a.err
}
