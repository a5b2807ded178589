package gat_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
)

// The time that a login waits for another login's prompt does not count towards its timeout. This also
// holds if the server disconnects during the wait and the login is retried.
func TestPause(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := over(t, waiting{gatmem.Backend{"": gatmem.New()}, time.Now().Add(5 * time.Minute)}, gat.SiteConfig{})
		began := time.Now()
		if err := s.Login(t.Context()); err != nil {
			t.Error(err)
		}
		if d := time.Since(began); d < 5*time.Minute || d > 6*time.Minute {
			t.Errorf("the login took %v, want 5 to 6 minutes", d)
		}
	})
}

// waiting is a backend whose logins pause until a fixed time. Its server disconnects after two minutes.
type waiting struct {
	gatmem.Backend
	answer time.Time
}

func (b waiting) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	var err error
	t.Pause(ctx, func() {
		if left := time.Until(b.answer); left > 2*time.Minute {
			if err = take(ctx, 2*time.Minute); err == nil {
				err = &gat.Error{Class: gat.Transient, Err: errors.New("the server hung up")}
			}
		} else {
			err = take(ctx, left)
		}
	})
	if err != nil {
		return nil, err
	}
	return b.Backend.Open(ctx, t)
}
