package e2e

import (
	"context"
	"errors"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// A Typist answers prompts with a fixed code and records the questions.
type Typist struct {
	Code string
	Err  error // error that Ask returns, if set

	mu    sync.Mutex
	asked []string
}

// Ask implements [gat.Asker].
func (t *Typist) Ask(_ context.Context, site, question string, secret bool) (string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.asked = append(t.asked, site+": "+question)
	if !secret {
		return "", errors.New("the prompt for a code would echo the answer")
	}
	return t.Code, t.Err
}

// Questions returns the questions so far, each prefixed with its site's name.
func (t *Typist) Questions() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.asked
}

// WantLogins checks the number of logins to a host, and the number of codes that were entered there.
func (b *Bench) WantLogins(h *testbed.Host, logins, codes int) {
	b.T.Helper()
	n, err := h.CodeCount(b.T.Context())
	if err != nil {
		b.T.Fatal(err)
	}
	if l := b.Logins(h); l != logins || n != codes {
		b.T.Errorf("%d logins and %d codes at %s, want %d and %d", l, n, h.Name, logins, codes)
	}
}
