package ssh

import (
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
)

// refusalCacheTime is how long the result of a failed or declined prompt is cached. Other logins that need the
// same answer get that result and do not prompt again.
const refusalCacheTime = time.Minute

// Shared is the state that the logins of one session share across all sites. It holds the keys that the
// user has unlocked and the user's decisions on host keys, so that the user is asked about each only once.
// It also limits the concurrent handshakes with each server. Secrets are held only in memory. Shared is
// safe for concurrent use.
type Shared struct {
	// Handshakes may also be used by other backends that log in to the same servers.
	Handshakes shell.Handshakes

	mu    sync.Mutex
	keys  map[string]*key      // encrypted key files by their digest
	hosts map[string]*decision // the user's decisions on host keys, by host name and key
}

// NewShared returns an empty Shared.
func NewShared() *Shared {
	return &Shared{keys: make(map[string]*key), hosts: make(map[string]*decision)}
}

// locked returns the shared key for an encrypted file. It calls read only for the first login that uses
// the file.
func (s *Shared) locked(path string, text []byte, read func() *key) *key {
	sum := sha256.Sum256(text)
	id := string(sum[:]) + path
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[id]
	if k == nil {
		k = read()
		s.keys[id] = k
	}
	return k
}

// host returns the decision on a host key, creating an empty one if necessary.
func (s *Shared) host(name string, key string) *decision {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := name + " " + key
	d := s.hosts[id]
	if d == nil {
		d = &decision{mutex: newMutex()}
		s.hosts[id] = d
	}
	return d
}

// A decision is the user's answer about an unknown host key. The mutex guards its fields.
type decision struct {
	mutex
	trusted bool      // the key is trusted, even if it could not be saved to a file
	refused error     // why the key is not trusted
	at      time.Time // time at which refused was set
}

// A mutex is held by the login that prompts the user, while other logins that need the same answer wait.
type mutex chan struct{}

func newMutex() mutex { return make(mutex, 1) }

// lock waits for the mutex until ctx ends. The wait counts as waiting for the user, so timeouts are
// paused.
func (m mutex) lock(ctx context.Context, clock *stepTimer, pause func(context.Context, func())) error {
	select {
	case m <- struct{}{}:
		return nil
	default:
	}

	defer clock.pause()()
	var err error
	wait := func() {
		select {
		case m <- struct{}{}:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if pause == nil {
		wait()
	} else {
		pause(ctx, wait)
	}
	return err
}

func (m mutex) unlock() { <-m }
