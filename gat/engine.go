package gat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// step is one operation over one open login.
type step func(ctx context.Context, r *route, l Login) error

// finalError marks an error that must not be retried or tried over another URL, because part of the
// operation may have taken effect.
type finalError struct{ error }

func (e *finalError) Unwrap() error { return e.error }

// each tries an operation over the given URLs of the site in order, until it succeeds or fails with an
// error that rules out trying another URL.
func (s *Site) each(ctx context.Context, op Op, routes []*route, do step) error {
	var tries []*Error
	for _, r := range routes {
		err := s.try(ctx, op, r, do)
		if err == nil {
			return nil
		}

		e := s.fill(err, op, r)
		tries = append(tries, e)
		_, final := errors.AsType[*finalError](err)
		stopped := ctx.Err() != nil || errors.Is(err, ErrClosed)
		if final || e.Class == Invalid || stopped {
			break
		}
		s.log.Debug("operation failed for this URL", "op", op, "url", r.text, "err", err)
	}
	return s.join(op, tries)
}

// try runs an operation over one URL of the site. It retries transient errors, at most SiteConfig.Retries
// times.
func (s *Site) try(ctx context.Context, op Op, r *route, do step) error {
	retry := backoff.Policy{First: s.cfg.Backoff, Max: maxBackoff}
	wait := retry.First
	var login time.Duration // total time spent on failed logins
	for n := 0; ; n++ {
		began := time.Now()
		err := s.once(ctx, op, r, do)
		if err == nil {
			return nil
		}

		if e, ok := errors.AsType[*Error](err); ok && e.Op == OpLogIn && !errors.Is(err, errUnseen) {
			login += time.Since(began)
		}
		_, held := errors.AsType[*heldError](err)
		_, final := errors.AsType[*finalError](err)
		retryable := !held && !final && ClassOf(err) == Transient
		exhausted := n >= s.cfg.Retries || login >= s.cfg.LoginTimeout
		if !retryable || exhausted || ctx.Err() != nil {
			s.suspend(ctx, r, err)
			return err
		}

		s.log.Debug("retrying", "op", op, "url", r.text, "wait", wait, "err", err)
		if !backoff.Sleep(ctx, wait) {
			return s.fill(context.Cause(ctx), op, r)
		}
		wait = retry.Next(wait)
	}
}

func (s *Site) once(ctx context.Context, op Op, r *route, do step) error {
	login, err := s.acquire(ctx, r)
	if err != nil {
		return s.mark(err, OpLogIn, r)
	}
	if err := do(ctx, r, login); err != nil {
		_, classified := errors.AsType[*Error](err)
		if !classified && ended(login) && ctx.Err() == nil {
			err = &Error{Class: Transient, Err: fmt.Errorf("the connection broke: %w", err)}
		}
		return s.mark(err, op, r)
	}
	s.mu.Lock()
	s.useLocked(r)
	s.mu.Unlock()
	return nil
}

// suspend makes operations skip a URL for the duration loginHold, after its login has repeatedly failed
// with transient errors. It does nothing if the site has no other URL.
func (s *Site) suspend(ctx context.Context, r *route, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle := r.login == nil && r.held == nil
	hasAlternative := len(s.routes) > 1
	maySuspend := idle && hasAlternative
	if ctx.Err() == nil && maySuspend && ClassOf(err) == Transient {
		r.until = time.Now().Add(loginHold)
		r.held = err
	}
}

// mark adds the operation, site and URL to err as [Site.fill] does, but preserves a heldError or
// finalError wrapper.
func (s *Site) mark(err error, op Op, r *route) error {
	e := s.fill(err, op, r)
	if _, ok := errors.AsType[*heldError](err); ok {
		return &heldError{e}
	}
	if _, ok := errors.AsType[*finalError](err); ok {
		return &finalError{e}
	}
	return e
}

// fill converts err to an [Error] and sets its operation, site and URL if they are empty.
func (s *Site) fill(err error, op Op, r *route) *Error {
	for {
		switch e := err.(type) { //nolint:errorlint // only the outermost wrappers are removed
		case *heldError:
			err = e.error
			continue
		case *finalError:
			err = e.error
			continue
		}
		break
	}

	var filled Error
	if e, ok := err.(*Error); ok { //nolint:errorlint // unwrapping would lose the text of the wrapper
		filled = *e
	} else {
		filled = Error{Class: ClassOf(err), Err: err}
		if errors.Is(err, context.DeadlineExceeded) {
			filled.Class = Transient
		}
	}

	if filled.Op == "" {
		filled.Op = op
	}
	if filled.Site == "" {
		filled.Site = s.cfg.Name
	}
	if filled.URL == "" {
		filled.URL = r.text
	}
	return &filled
}

// tries is the error of an operation that failed over several URLs.
type tries []*Error

// Error lists the error of each URL on its own line.
func (t tries) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "all %d URLs failed", len(t))
	for _, e := range t {
		local := *e
		local.Site = "" // the enclosing error names the site
		b.WriteString("\n  " + strings.ReplaceAll(local.Error(), "\n", "\n  "))
	}
	return b.String()
}

// Unwrap returns the errors of the tries, in order.
func (t tries) Unwrap() []error {
	errs := make([]error, len(t))
	for i, e := range t {
		errs[i] = e
	}
	return errs
}

// join combines the errors of all URLs into one. Its class is Transient if any of them is transient,
// unless the last is Invalid. Otherwise it is the class of the last error, preferring errors that do not
// match [ErrCannot].
func (s *Site) join(op Op, all []*Error) error {
	if len(all) == 1 {
		return all[0]
	}
	class := all[len(all)-1].Class
	if class != Invalid && slices.ContainsFunc(all, func(e *Error) bool { return e.Class == Transient }) {
		class = Transient
	} else if supported := slices.DeleteFunc(slices.Clone(all), func(e *Error) bool {
		return errors.Is(e, ErrCannot)
	}); len(supported) > 0 {
		class = supported[len(supported)-1].Class
	}
	return &Error{Class: class, Op: op, Site: s.cfg.Name, Err: tries(all)}
}
