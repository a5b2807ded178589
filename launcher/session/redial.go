package session

import (
	"context"
	"errors"

	"github.com/zorilla-grid/zorilla/gat"
)

// Redial logs in again to the sites whose login was lost. Meanwhile all prompts, such as for passwords, go
// to the ask function. Only one call can be in progress.
func (s *Session) Redial(ctx context.Context, ask gat.Asker) error {
	restore, err := s.RedirectPrompts(ask)
	if err != nil {
		return err
	}
	defer restore()
	return s.provisioner.Redial(ctx)
}

// RedirectPrompts passes all prompts to ask, until the caller calls restore. It fails if they are redirected already.
func (s *Session) RedirectPrompts(ask gat.Asker) (restore func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.redialer != nil {
		return nil, errors.New("another command is already logging in to the sites")
	}

	s.redialer = ask
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.redialer = nil
	}, nil
}

// ask passes a backend's question to the user who is logging in again, or else to the user who
// started the session.
func (s *Session) ask(ctx context.Context, site, question string, secret bool) (string, error) {
	s.mu.Lock()
	ask := s.redialer
	s.mu.Unlock()
	if ask == nil {
		ask = s.cfg.Ask
	}
	if ask == nil {
		return "", errors.New("the login needs an answer, but no user can be prompted")
	}
	return ask(ctx, site, question, secret)
}
