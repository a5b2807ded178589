package session

import (
	"context"
	"errors"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Redial logs in again to the sites that were lost. Questions go to whoever
// wanted it.
func (s *Session) Redial(ctx context.Context, ask gat.Asker) error {
	s.mu.Lock()
	if s.redialer != nil {
		s.mu.Unlock()
		return errors.New("somebody else is logging in again")
	}
	s.redialer = ask
	provisioner := s.provisioner
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		s.redialer = nil
		s.mu.Unlock()
	}()
	if provisioner == nil {
		return nil
	}
	return provisioner.Redial(ctx)
}

// ask puts a backend's question to the user: to the one who logs in again, or
// to the one who started the run.
func (s *Session) ask(ctx context.Context, site, question string, secret bool) (string, error) {
	s.mu.Lock()
	ask := s.redialer
	if ask == nil {
		ask = s.opts.Ask
	}
	s.mu.Unlock()
	if ask == nil {
		return "", errors.New("nobody can be asked")
	}
	return ask(ctx, site, question, secret)
}

var _ gat.Asker = (*Session)(nil).ask

// Overlay asks the node of this launcher.
func (s *Session) Overlay(ctx context.Context) (record.Overlay, error) {
	var o core.Overview
	if s.Agent == nil {
		return record.Overlay{}, errors.New("the session has no network yet")
	}
	if err := s.Agent.Call(ctx, func(_ time.Duration, n *core.Node) { o = n.Overview() }); err != nil {
		return record.Overlay{}, err
	}
	return record.OverlayOf(o), nil
}
