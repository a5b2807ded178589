package gat

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// route is one URL of a site and the one login made over it. Its mutable
// fields are guarded by Site.mu.
type route struct {
	url     *url.URL
	text    string // url without its password, for messages
	backend Backend

	borrowed bool // another site owns and closes the logins

	login Login
	dial  *dial
	lost  bool // a login broke and has not been replaced yet

	// prompted is set if a login used an answer that cannot be repeated without the user.
	prompted bool

	held  error     // error of the last login, returned instead of logging in again
	until time.Time // time until which logins fail with the cached error r.held; zero means until an explicit Login
}

// dial is a login in progress, shared by all operations that wait for it. It is cancelled when the last of
// them stops waiting.
type dial struct {
	waiters  int
	cancel   context.CancelCauseFunc
	prompted bool // the login needed the user; guarded by Site.mu
	answered bool // guarded by Site.mu; the user answered a prompt

	done  chan struct{}
	login Login
	err   error
}

var errAbandoned = errors.New("the login was cancelled because no operation needs it")

// acquire returns the open login for one URL of the site, and logs in first if necessary.
func (s *Site) acquire(ctx context.Context, r *route) (Login, error) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, ErrClosed
	}

	if l := r.login; l != nil {
		if !ended(l) {
			s.mu.Unlock()
			return l, nil
		}
		s.dropLocked(r, l)
	}

	_, explicit := ctx.Value(explicitKey{}).(bool)
	if err := r.refusal(s.cfg.NeverRedial, explicit); err != nil {
		s.mu.Unlock()
		return nil, err
	}

	if r.dial == nil {
		s.dialLocked(r)
	}
	d := r.dial
	d.waiters++
	s.mu.Unlock()

	select {
	case <-d.done:
		return d.login, d.err
	case <-ctx.Done():
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	d.waiters--
	if d.waiters == 0 && r.dial == d {
		r.dial = nil
		d.cancel(errAbandoned)
	}
	return nil, context.Cause(ctx)
}

// explicitKey is the context key that marks a login requested by [Site.Login], as opposed to an automatic
// one.
type explicitKey struct{}

// refusal returns an error if a login over r is not allowed now. After a login that needed the user has
// broken, or any login if neverRedial is set, only an explicit [Site.Login] may replace it.
func (r *route) refusal(neverRedial, explicit bool) error {
	needsLogin := r.lost && (neverRedial || r.prompted)
	switch {
	case needsLogin && !explicit:
		return &Error{Class: Denied, Err: ErrDetached}
	case r.held != nil && (r.until.IsZero() || time.Now().Before(r.until)):
		return &heldError{r.held}
	}
	return nil
}

// heldError wraps a login error that must not be retried for now.
type heldError struct{ error }

func (e *heldError) Unwrap() error { return e.error }

// dialLocked starts a login on r.
func (s *Site) dialLocked(r *route) {
	ctx, cancel := context.WithCancelCause(s.life)
	d := &dial{cancel: cancel, done: make(chan struct{})}
	r.dial = d
	r.held = nil
	s.wg.Go(func() {
		defer cancel(nil)
		login, err := s.open(ctx, r, d)
		if !s.finishLogin(r, d, login, err) && login != nil && !r.borrowed {
			login.Close()
		}
	})
}

// finishLogin publishes the result of a login to the waiting operations. It reports whether the login was
// stored in r for later use.
func (s *Site) finishLogin(r *route, d *dial, login Login, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer close(d.done)
	if r.dial != d || s.closed {
		d.err = ErrClosed
		return false
	}

	r.dial = nil
	d.login = login
	d.err = err
	if err != nil {
		// Remember that logins here need the user, even if this attempt failed before its prompt.
		r.prompted = r.prompted || d.prompted
		s.holdLocked(r, err)
		if d.prompted && d.answered && r.held == nil {
			// Do not prompt the user again when the network fails after an answer.
			r.held = err
			r.until = time.Time{}
			d.err = &heldError{err}
		}
		return false
	}

	r.login = login
	r.held = nil
	r.lost = false
	r.prompted = d.prompted
	s.useLocked(r)
	s.monitorLocked(r, login)
	return true
}

// monitorLocked starts a goroutine that removes login from r when the login ends.
func (s *Site) monitorLocked(r *route, login Login) {
	s.wg.Go(func() {
		select {
		case <-login.Done():
			s.mu.Lock()
			defer s.mu.Unlock()
			s.dropLocked(r, login)
		case <-s.life.Done():
		}
	})
}

// open makes one login, within the login timeout.
func (s *Site) open(ctx context.Context, r *route, d *dial) (Login, error) {
	limit := s.cfg.LoginTimeout
	timeout := &Error{Class: Transient, Op: OpLogIn,
		Err: fmt.Errorf("no response within %v", limit), Hint: "check that the host is up and reachable from this machine"}
	timer := timing.AfterFunc(ctx, limit, func() { d.cancel(timeout) })
	defer timer.Stop()

	slot := &loginSlot{semaphore: s.cfg.Logins, timer: timer, limit: limit}
	if r.borrowed {
		slot.semaphore = nil
	}
	defer slot.free()

	t := Target{Site: s.cfg.Name, URL: r.url, Dial: s.cfg.Dial, Home: s.cfg.Home, PollEvery: s.cfg.PollEvery, Polls: s.cfg.Polls,
		Observe: s.backendObserver(r), Shells: s.cfg.Shells}
	slot.note = func(answered bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if answered {
			d.answered = true
		} else {
			d.prompted = true
		}
	}
	t.Prompted = func(ctx context.Context) { loginSlotOf(ctx, slot).prompted() }
	var waited atomic.Bool
	t.Pause = func(ctx context.Context, wait func()) {
		waited.Store(true)
		loginSlotOf(ctx, slot).yield(ctx, wait)
	}
	if s.cfg.Ask != nil {
		t.Ask = func(ctx context.Context, site, question string, secret bool) (string, error) {
			slot := loginSlotOf(ctx, slot)
			answer, err := slot.pause(func() (string, error) { return s.prompt(ctx, site, question, secret) })
			if err == nil {
				slot.note(true)
			}
			return answer, err
		}
	}

	s.log.Debug("logging in", "url", r.text)
	login, err := s.observeLogin(ctx, r, slot, func() (Login, error) {
		ctx := context.WithValue(ctx, loginSlotKey{}, slot)
		// A login through a jump host acquires its semaphore slot later, after the login to the jump host.
		if _, inner := r.backend.(inward); !inner {
			if err := slot.acquire(ctx); err != nil {
				return nil, err
			}
		}
		return r.backend.Open(ctx, t)
	})

	if err == nil && ctx.Err() != nil {
		if !r.borrowed {
			login.Close()
		}
		err = ctx.Err()
	}
	if err != nil {
		if context.Cause(ctx) == error(timeout) { //nolint:errorlint // only the timeout of this login counts
			return nil, &heldError{timeout}
		}
		if e, ok := errors.AsType[*Error](err); ok && waited.Load() {
			e.Err = &unseenError{e.Err}
		}
		return nil, err
	}
	return login, nil
}

// holdLocked caches the error of a failed login, so that operations do not repeat it. A denied login is
// held until an explicit Login, because repeated failures can lock the account. Other non-transient errors
// are held for loginHold if the site has another URL.
func (s *Site) holdLocked(r *route, err error) {
	switch {
	case errors.Is(err, ErrDetached):
		// Do not cache this error: a login through a jump host can succeed as soon as the jump host is
		// reconnected.
	case ClassOf(err) == Denied:
		r.held = err
		r.until = time.Time{}
	case len(s.routes) > 1 && ClassOf(err) != Transient:
		r.until = time.Now().Add(loginHold)
		r.held = err
	}
}

// useLocked records r as the URL that the site currently uses, and replaces the closed channel of
// [Site.Broken] after a break.
func (s *Site) useLocked(r *route) {
	if s.closed || r.login == nil {
		return
	}
	s.via = r
	if s.isBroken {
		s.isBroken = false
		s.broken = make(chan struct{})
	}
}

// dropLocked removes a login that has ended from r.
func (s *Site) dropLocked(r *route, l Login) {
	if r.login != l {
		return
	}
	r.login = nil
	r.lost = true
	s.log.Warn("connection lost", "url", r.text, "err", l.Err())
	if s.via == r && !s.isBroken {
		s.isBroken = true
		close(s.broken)
	}
}

func ended(l Login) bool {
	select {
	case <-l.Done():
		return true
	default:
		return false
	}
}
