package gat

import (
	"context"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// Semaphore limits the number of logins in progress across all sites that share it. Servers and jump hosts
// refuse connections when too many are still unauthenticated (MaxStartups in OpenSSH).
//
// A [Site] acquires it before each login, including logins to inner hosts. The site releases it when the
// login succeeds, fails or prompts the user. The wait does not count towards SiteConfig.LoginTimeout.
type Semaphore interface {
	// Acquire waits for a free slot or until ctx ends. On success the caller must call release exactly
	// once.
	Acquire(ctx context.Context) (release func(), err error)
}

// NewSemaphore returns a [Semaphore] that allows n logins at once. It is safe for concurrent use. The
// limit n must be at least 1.
func NewSemaphore(n int) Semaphore { return semaphore(make(chan struct{}, n)) }

type semaphore chan struct{}

func (s semaphore) Acquire(ctx context.Context) (func(), error) {
	select {
	case s <- struct{}{}:
		return func() { <-s }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// loginSlot holds one login's slot in the semaphore and the timer for its timeout.
type loginSlot struct {
	semaphore Semaphore    // nil means no limit
	timer     timing.Timer // login timeout; stopped while the login waits
	limit     time.Duration
	note      func(answered bool) // called with false when the login needs the user, and with true after an answer

	mu        sync.Mutex
	release   func()    // nil while the slot is not held
	freed     bool      // free was called, so the slot must not be held again
	needsUser bool      // the login needs the user
	since     time.Time // time when the slot was acquired; zero before that
}

// acquired returns the time when the slot was acquired, or zero if it never was.
func (s *loginSlot) acquired() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.since
}

// acquire waits for a slot in the semaphore. The login timer is stopped during the wait.
func (s *loginSlot) acquire(ctx context.Context) error {
	s.mu.Lock()
	inside := s.release != nil
	s.mu.Unlock()
	if s.semaphore == nil || inside {
		return nil
	}

	s.timer.Stop()
	defer s.timer.Reset(s.limit)
	release, err := s.semaphore.Acquire(ctx)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.freed {
		release()
		return nil
	}
	s.release = release
	s.since = time.Now()
	return nil
}

// free releases the slot permanently.
func (s *loginSlot) free() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.freed = true
	if s.release != nil {
		s.release()
		s.release = nil
	}
}

// pause runs do, which prompts the user, with the login timer stopped and the slot released. It does not
// acquire the slot again, because the answer may be valid for only a few seconds. The semaphore limits how
// many connections are opened at once, and this connection is already open.
func (s *loginSlot) pause(do func() (string, error)) (string, error) {
	s.free()
	s.timer.Stop()
	defer func() { s.timer.Reset(s.timeout()) }()
	return do()
}

// yield runs wait, which blocks on other logins, with the login timer stopped and the slot released. It
// acquires the slot again before it returns.
func (s *loginSlot) yield(ctx context.Context, wait func()) {
	s.timer.Stop()
	defer func() { s.timer.Reset(s.timeout()) }()
	s.mu.Lock()
	release := s.release
	s.release = nil
	s.mu.Unlock()
	if release == nil {
		wait()
		return
	}
	release()
	wait()
	_ = s.acquire(ctx) // it fails only if ctx has ended, which the caller checks
}

// prompted records that the login needs the user, and extends the timeout so that the user can confirm the
// login on another device.
func (s *loginSlot) prompted() {
	s.mu.Lock()
	s.needsUser = true
	s.mu.Unlock()
	s.note(false)
	if s.timer.Stop() {
		s.timer.Reset(s.timeout())
	}
}

// timeout returns the timeout for the rest of the login.
func (s *loginSlot) timeout() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.needsUser {
		return max(s.limit, confirmTimeout)
	}
	return s.limit
}

type loginSlotKey struct{}

// loginSlotOf returns the slot in the semaphore for concurrent logins that ctx carries, or its second
// argument if ctx carries none. A login through a jump host prompts through the callbacks of the jump
// host's login, so it passes its own slot to them in the context.
func loginSlotOf(ctx context.Context, otherwise *loginSlot) *loginSlot {
	if p, ok := ctx.Value(loginSlotKey{}).(*loginSlot); ok {
		return p
	}
	return otherwise
}
