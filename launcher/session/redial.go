package session

import (
	"context"
	"errors"

	"github.com/zorilla-grid/zorilla/gat"
)

// Redial logs in again to the sites whose login was lost. Meanwhile all prompts, such as for passwords, go
// to the ask function. Only one call can be in progress.
func (s *Session) Redial(ctx context.Context, ask gat.Asker) error {
	s.mu.Lock()
	if s.redialer != nil {
		s.mu.Unlock()
		return errors.New("another command is already logging in to the sites again")
	}
	s.redialer = ask
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.redialer = nil
	}()
	return s.provisioner.Redial(ctx)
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
