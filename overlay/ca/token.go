package ca

import (
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Token is a named secret with which up to Joins nodes can join the session. The token alone determines
// their role and site.
type Token struct {
	Name    string // public; 1 to 64 bytes
	Secret  []byte // 16 to 64 bytes
	Role    wire.Role
	Site    string
	Joins   int       // number of nodes that the token may admit; joining again with the same key does not count
	Expires time.Time // when the token expires, in the CA's time; zero means valid as long as the signer

	admitted map[wire.NodeID]struct{} // nodes admitted so far; at most the initial value of Joins
}

func (t *Token) validate() error {
	if t.Name == "" || len(t.Name) > 64 {
		return fmt.Errorf("token name has %d bytes, want 1 to 64", len(t.Name))
	}
	if len(t.Secret) < 16 || len(t.Secret) > 64 {
		return fmt.Errorf("token %s: the secret has %d bytes, want 16 to 64", t.Name, len(t.Secret))
	}
	if _, err := wire.ParseRole(t.Role.String()); err != nil {
		return fmt.Errorf("token %s: %w", t.Name, err)
	}
	if err := validSite(t.Site); err != nil {
		return fmt.Errorf("token %s: %w", t.Name, err)
	}
	if t.Joins < 1 {
		return fmt.Errorf("token %s: the number of joins must be at least 1", t.Name)
	}
	return nil
}

// maxTokens bounds the tokens of one signer.
const maxTokens = 4096

// AddToken makes the signer accept a token, replacing any token with the same name. A hub's signer accepts
// only tokens for pilots of its own site.
func (s *Signer) AddToken(t Token) error {
	if err := t.validate(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current.intermediate != nil && (t.Role != wire.RolePilot || t.Site != s.current.id.Site) {
		return fmt.Errorf("token %s: a hub of site %s cannot admit a %s of site %s", t.Name, s.current.id.Site, t.Role, t.Site)
	}
	if _, ok := s.tokens[t.Name]; !ok && len(s.tokens) >= maxTokens {
		return fmt.Errorf("token %s: the signer has reached its limit of %d tokens", t.Name, maxTokens)
	}
	t.Secret = append([]byte(nil), t.Secret...)
	t.admitted = make(map[wire.NodeID]struct{})
	s.tokens[t.Name] = &t
	return nil
}

// Revoke removes a token from the signer. Nodes that it has admitted remain members.
func (s *Signer) Revoke(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.tokens, name)
}

// Withdraw prevents a token from admitting further nodes. The nodes that it has admitted can still use it
// to renew their certificates.
func (s *Signer) Withdraw(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.tokens[name]; t != nil && len(t.admitted) > 0 {
		t.Joins = 0
	} else {
		delete(s.tokens, name)
	}
}

// Reasons for which a signer refuses a join. The joining node receives only their text, in an error that
// matches [ErrRefused].
var (
	ErrUnknownToken  = errors.New("the join token is unknown or revoked")
	errExpiredToken  = errors.New("the join token has expired")
	ErrUsedUpToken   = errors.New("the join token is used up")
	errWrongProof    = errors.New("wrong token secret, or a replayed join request")
	errNoHub         = errors.New("the join token does not authorize a hub")
	errSignerExpired = errors.New("the signer's certificate has expired")
)

// redeem uses up one join of the named token for a node, if matches accepts the token's secret. A node
// that the token has admitted before does not use up another join.
func (s *Signer) redeem(name string, node wire.NodeID, matches func(secret []byte) bool) (Token, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, ok := s.tokens[name]
	known := false
	if ok {
		_, known = t.admitted[node]
	}
	switch {
	case !ok:
		return Token{}, ErrUnknownToken
	case !matches(t.Secret):
		return Token{}, errWrongProof
	case !t.Expires.IsZero() && s.current.issuer.clock.now().After(t.Expires):
		return Token{}, errExpiredToken
	case known:
		return *t, nil
	case t.Joins <= 0:
		return Token{}, ErrUsedUpToken
	}
	t.Joins--
	t.admitted[node] = struct{}{}
	return *t, nil
}
