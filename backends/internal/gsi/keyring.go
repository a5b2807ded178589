package gsi

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// A Keyring loads each credential once, so that the user types its passphrase once for all sites. It is safe
// for concurrent use.
type Keyring struct {
	lock  chan struct{} // guards users; held during a passphrase prompt
	users map[Paths]*User
}

// NewKeyring returns an empty Keyring.
func NewKeyring() *Keyring {
	return &Keyring{lock: make(chan struct{}, 1), users: make(map[Paths]*User)}
}

// User returns the credential at paths, for a login to t.
func (k *Keyring) User(ctx context.Context, t gat.Target, paths Paths, now time.Time) (_ *User, err error) {
	wait := func() {
		select {
		case k.lock <- struct{}{}:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}

	if t.Pause != nil && len(k.lock) > 0 {
		t.Pause(ctx, wait)
	} else {
		wait()
	}
	if err != nil {
		return nil, err
	}
	defer func() { <-k.lock }()

	if u := k.users[paths]; u != nil {
		return u, nil
	}

	var ask Prompt
	if t.Ask != nil {
		ask = func(question string) (string, error) { return t.Ask(ctx, t.Site, question, true) }
	}
	u, err := Load(paths, ask, now)
	if err == nil {
		k.users[paths] = u
	}
	return u, err
}
