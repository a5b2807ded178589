package gat

import (
	"context"
	"sync"
	"time"
)

// Semaphore bounds how many logins are being made at once, over all sites that share
// it: servers, and the head nodes on the way to others, refuse connections of
// which too many have not said who they are (MaxStartups of OpenSSH).
//
// A [Site] enters it before each login of its own and each login further, and
// leaves it when the login is made, has failed, or asks the user something. The wait
// does not count towards SiteConfig.LoginTimeout.
type Semaphore interface {
	// Acquire waits for room until ctx ends. Release is called exactly once when
	// there is no error.
	Acquire(ctx context.Context) (release func(), err error)
}

// NewSemaphore returns a [Semaphore] with room for n logins at once; it is safe for concurrent
// use. N is at least 1.
func NewSemaphore(n int) Semaphore { return semaphore(make(chan struct{}, n)) }

type semaphore chan struct{}

func (g semaphore) Acquire(ctx context.Context) (func(), error) {
	select {
	case g <- struct{}{}:
		return func() { <-g }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// loginSlot is one login's room at the semaphore, and the clock that bounds the login.
type loginSlot struct {
	semaphore Semaphore   // nil: there is none
	timer     *time.Timer // bounds the login; it stands still while the login waits
	limit     time.Duration
	note      func(answered bool) // told when the login cannot be made again without the user, and when one has answered

	mu      sync.Mutex
	release func()    // nil while it is outside
	over    bool      // it is not to be inside any more
	user    bool      // it needs the user
	since   time.Time // when it got room; zero before
}

// acquired returns when the login began to be made; zero if it never waited.
func (p *loginSlot) acquired() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.since
}

// acquire waits until the login may be made.
func (p *loginSlot) acquire(ctx context.Context) error {
	p.mu.Lock()
	inside := p.release != nil
	p.mu.Unlock()
	if p.semaphore == nil || inside {
		return nil
	}
	p.timer.Stop()
	defer p.timer.Reset(p.limit)
	release, err := p.semaphore.Acquire(ctx)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over {
		release()
		return nil
	}
	p.release, p.since = release, time.Now()
	return nil
}

// free makes room for others, for good.
func (p *loginSlot) free() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.over = true
	if p.release != nil {
		p.release()
		p.release = nil
	}
}

// pause does what takes the user's time. The login's clock stands still and its room
// is given up. It does not wait for room again with an answer, which may be good for some
// seconds only: what counts is how many connections are opened at once, and this one is open.
func (p *loginSlot) pause(do func() (string, error)) (string, error) {
	p.free()
	p.timer.Stop()
	defer func() { p.timer.Reset(p.patience()) }()
	return do()
}

// aside waits for other logins. The login's clock stands still and its room is given up
// meanwhile; it goes on once there is room again.
func (p *loginSlot) aside(ctx context.Context, wait func()) {
	p.timer.Stop()
	defer func() { p.timer.Reset(p.patience()) }()
	p.mu.Lock()
	release := p.release
	p.release = nil
	p.mu.Unlock()
	if release == nil {
		wait()
		return
	}
	release()
	wait()
	_ = p.acquire(ctx) // it fails only if ctx has ended, which the caller checks
}

// prompted notes that the login needs the user, who may have to confirm it elsewhere.
func (p *loginSlot) prompted() {
	p.mu.Lock()
	p.user = true
	p.mu.Unlock()
	p.note(false)
	if p.timer.Stop() {
		p.timer.Reset(p.patience())
	}
}

// patience is how long the login may take from now on.
func (p *loginSlot) patience() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.user {
		return max(p.limit, confirmTime)
	}
	return p.limit
}

type loginSlotKey struct{}

// loginSlotOf returns the slot of the login that a call is part of. A login further
// asks by way of the login it goes through, with a context of its own.
func loginSlotOf(ctx context.Context, otherwise *loginSlot) *loginSlot {
	if p, ok := ctx.Value(loginSlotKey{}).(*loginSlot); ok {
		return p
	}
	return otherwise
}
