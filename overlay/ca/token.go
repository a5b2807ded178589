package ca

import (
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Token is a named secret with which a limited number of nodes (the Joins field) can join the session.
// The token alone determines their role and site.
type Token struct {
	Name    string // the token's name, which is not secret; 1 to 64 bytes
	Secret  []byte // 16 to 64 bytes
	Role    wire.Role
	Site    string
	Joins   int       // number of nodes that the token may admit; joining again with the same key does not count
	Expires time.Time // when the token expires, by the CA's clock; zero means that it has no expiry of its own

	admitted map[wire.NodeID]struct{} // nodes that have joined with this token; their number is at most the initial value of the Joins field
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
		return fmt.Errorf("token %s: the number of nodes that it admits must be at least 1", t.Name)
	}
	return nil
}

// maxTokens limits the join tokens that one launcher or hub accepts.
const maxTokens = 4096

// AddToken makes s issue certificates to nodes that present the join token t. It replaces any token with
// the same name. On a hub, only tokens for pilots of the hub's own site can be added.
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
		return fmt.Errorf("token %s: this node has reached its limit of %d join tokens", t.Name, maxTokens)
	}
	t.Secret = append([]byte(nil), t.Secret...)
	t.admitted = make(map[wire.NodeID]struct{})
	s.tokens[t.Name] = &t
	return nil
}

// Revoke makes s reject the named join token. Nodes that have joined with the token remain members.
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

// Reasons for which a launcher or hub refuses to issue a certificate. The joining node receives only their
// text, in an error that matches [ErrRefused].
var (
	ErrUnknownToken  = errors.New("the join token is unknown or revoked")
	errExpiredToken  = errors.New("the join token has expired")
	ErrUsedUpToken   = errors.New("the join token is used up")
	errWrongProof    = errors.New("wrong token secret, or a replayed join request")
	errNoHub         = errors.New("the join token does not authorize a hub")
	errSignerExpired = errors.New("the certificate for admitting new nodes has expired")
)

// redeem counts a node against the named token's limit on nodes, if the function matches accepts the
// token's secret. A node that the token has admitted before is not counted again.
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
