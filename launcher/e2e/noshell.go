package e2e

import (
	"context"

	"github.com/zorilla-grid/zorilla/gat"
)

// NoShell reduces the backend of a queueing system to submit, status and cancel.
type NoShell struct{ gat.Backend }

// Kind implements [gat.Kinded].
func (s NoShell) Kind() gat.Kind { return gat.Kind{Queue: gat.KindOf(s.Backend).Queue, NoShell: true} }

// Support implements [gat.Supporter].
func (s NoShell) Support() gat.Support { return gat.SupportOf(s.Backend) }

// Open returns a login without any optional ability.
func (s NoShell) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	l, err := s.Backend.Open(ctx, t)
	if err != nil {
		return nil, err
	}
	return struct{ gat.Login }{l}, nil
}
