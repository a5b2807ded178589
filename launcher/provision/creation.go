package provision

import (
	"context"
	"errors"
)

// Hubs are replaced even after [Provisioner.Stop], because pilots may still have results. A replacement that overlapped
// the cleanup would create the session's directory again. See TestRunEndsWhileHubIsReplaced.

var errEnding = errors.New("the run is ending")

// beginCreation announces an operation that may create files or processes on a host. It fails if the site's cleanup has
// begun. The operation must use the returned context, and then call done.
func (s *Site) beginCreation(ctx context.Context) (_ context.Context, done func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.finishing {
		return nil, nil, errEnding
	}

	ctx, cancel := context.WithCancel(ctx)
	s.creations[ctx] = cancel
	return ctx, func() {
		cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.creations, ctx)
	}, nil
}

// endCreations refuses further such operations, and waits for those in progress. It cancels them only after a while,
// because a remote command may continue when it is cancelled.
func (s *Site) endCreations(ctx context.Context) {
	s.mu.Lock()
	s.finishing = true
	s.mu.Unlock()
	pollWhile(ctx, stopTimeout, s.isCreating)

	s.mu.Lock()
	for _, cancel := range s.creations {
		cancel()
	}
	s.mu.Unlock()
	pollWhile(ctx, stopTimeout, s.isCreating)
}

func (s *Site) isCreating() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.creations) > 0
}
