package gat

import (
	"context"
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// ErrUnanswered matches the error of a login whose prompt timed out.
var ErrUnanswered = errors.New("the prompt was not answered")

// errUnseen matches the error of a login whose prompt was cancelled before it was shown.
var errUnseen = errors.New("the login ended while it waited for the prompts of other logins")

// unseenError wraps the error of a login that waited for another login's prompt. It matches errUnseen.
type unseenError struct{ error }

func (e *unseenError) Unwrap() error        { return e.error }
func (e *unseenError) Is(target error) bool { return target == errUnseen }

// prompt waits for its turn, prompts the user, and waits up to SiteConfig.AskTimeout for the answer. Its
// errors have class Denied, or Transient if the prompt was cancelled before it was shown.
func (s *Site) prompt(ctx context.Context, site, question string, secret bool) (string, error) {
	select {
	case s.cfg.Questions <- struct{}{}:
	case <-ctx.Done():
		return "", &Error{Class: Transient, Err: fmt.Errorf("%w: %w", errUnseen, context.Cause(ctx))}
	}
	defer func() { <-s.cfg.Questions }()

	limit := s.cfg.AskTimeout
	asking, cancel := timing.WithTimeoutCause(ctx, limit, ErrUnanswered)
	defer cancel()
	answer, err := s.cfg.Ask(asking, site, question, secret)
	if err == nil {
		return answer, nil
	}

	refusal := &Error{Class: Denied, Err: err}
	if context.Cause(asking) == ErrUnanswered { //nolint:errorlint // the parent's cause may wrap the timeout of another question
		refusal.Err = fmt.Errorf("%w within %v", ErrUnanswered, limit)
		refusal.Hint = "run the command again and answer the prompt"
	}
	return "", refusal
}
