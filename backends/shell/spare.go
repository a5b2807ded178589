package shell

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// spareAfter is how long a server must refuse sessions before a further connection is made. The server may
// still be counting a session that has just ended.
const spareAfter = 300 * time.Millisecond

// spareWait is how long a caller waits for another caller's new connection. Then it tries the login's own connection
// again, on which a session may have ended.
const spareWait = time.Second

// errSparePending is part of a refusal that is worth retrying, because another caller is making a connection.
var errSparePending = errors.New("an additional connection is not ready yet")

// Spares holds further connections to a server that allows fewer sessions per connection than the login
// needs. With MaxSessions 1, for example, a connection runs a single command at a time. Spares are made
// one at a time and stay open until the login ends. Making one must not prompt the user. Spares is safe
// for concurrent use.
type Spares[C comparable] struct {
	dial      func(context.Context) (C, error) // makes a connection; nil if none may be made
	end       func(C)
	limit     int
	semaphore chan struct{} // held while Use searches for a free connection

	mu     sync.Mutex
	closed bool
	list   []C
	// since is when the server began to refuse sessions on the login's own
	// connection; zero while it does not.
	since time.Time
}

// NewSpares returns an empty set that grows to the given maximum number of connections. The function dial
// makes a connection, and is nil if none may be made. The function end closes a connection and must not
// block.
func NewSpares[C comparable](limit int, dial func(context.Context) (C, error), end func(C)) *Spares[C] {
	return &Spares[C]{dial: dial, end: end, limit: limit, semaphore: make(chan struct{}, 1)}
}

// Served records that the login's own connection accepted a session.
func (s *Spares[C]) Served() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Time{}
}

// Use is called when the login's own connection has refused a session. It calls use with each spare
// connection, and then with a new one, until one is not refused. It returns the result of the last call,
// or refused if no connection is available.
func (s *Spares[C]) Use(ctx context.Context, refused error, use func(C) error) error {
	s.mu.Lock()
	if s.since.IsZero() {
		s.since = time.Now()
	}
	early := time.Since(s.since) < spareAfter
	s.mu.Unlock()
	if early || s.dial == nil {
		return refused
	}

	select {
	case s.semaphore <- struct{}{}:
		defer func() { <-s.semaphore }()
	case <-time.After(spareWait):
		return fmt.Errorf("%w, and %w", refused, errSparePending)
	case <-ctx.Done():
		return fmt.Errorf("wait for an additional connection: %w", context.Cause(ctx))
	}

	for _, c := range s.all() {
		err := use(c)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, ErrBroken):
			s.drop(c) // the login's own connection may still work
		case !errors.Is(err, ErrRefused):
			return err
		}
	}

	if len(s.all()) >= s.limit {
		return refused
	}

	c, err := s.dial(ctx)
	if err != nil {
		return fmt.Errorf("%w, and an additional connection failed: %w", refused, err)
	}
	if !s.add(c) {
		return refused
	}

	err = use(c)
	if errors.Is(err, ErrBroken) {
		s.drop(c)
		return fmt.Errorf("%w, and an additional connection broke: %v", refused, err) //nolint:errorlint // callers must not see ErrBroken: the login itself still works
	}
	return err
}

func (s *Spares[C]) all() []C {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.list)
}

func (s *Spares[C]) drop(c C) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = slices.DeleteFunc(s.list, func(other C) bool { return other == c })
	s.end(c)
}

// add adds c to the set. After Close, it closes c instead and returns false.
func (s *Spares[C]) add(c C) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		s.end(c)
		return false
	}
	s.list = append(s.list, c)
	return true
}

// Close closes all spare connections. It never blocks.
func (s *Spares[C]) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for i := len(s.list) - 1; i >= 0; i-- {
		s.end(s.list[i])
	}
	s.list = nil
}
