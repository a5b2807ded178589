package e2e

import (
	"context"

	"github.com/zorilla-grid/zorilla/gat"
)

// NoShell reduces the backend of a queueing system to submit, status and cancel.
type NoShell struct{ gat.Backend }

// Kind implements [gat.Kinded].
func (b NoShell) Kind() gat.Kind { return gat.Kind{Queue: gat.KindOf(b.Backend).Queue, NoShell: true} }

// Open returns a login without any optional ability.
func (b NoShell) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	l, err := b.Backend.Open(ctx, t)
	if err != nil {
		return nil, err
	}
	return struct{ gat.Login }{l}, nil
}
