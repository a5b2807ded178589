package ca

import (
	"context"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ErrRefused is wrapped by the error returned when a launcher or hub refuses to issue a certificate to a
// node. The error's text gives the reason.
var ErrRefused = errors.New("refused")

// Limits of joins, the handshakes in which new nodes get their certificates.
const (
	JoinTimeout = 10 * time.Second // timeout for the whole handshake in which a new node gets its certificate
	MaxJoins    = 64               // concurrent certificate requests that one node serves or relays
)

// A Signer issues certificates to nodes that join the session. It is either the session's CA, or a hub's
// intermediate CA for the pilots of its own site. It is safe for concurrent use.
type Signer struct {
	semaphore chan struct{}

	mu      sync.Mutex
	current credentials
	tokens  map[string]*Token
	guests  *GuestList // nil if s admits no guests
}

// credentials are the key and certificates with which a [Signer] issues certificates to new nodes. They
// are immutable.
type credentials struct {
	id           *Identity // the identity that this node presents to nodes that request a certificate
	issuer       issuer
	intermediate *x509.Certificate // a hub's intermediate CA certificate; nil if the session's CA itself issues the certificates
}

func newSigner(id *Identity, by issuer, own *x509.Certificate) *Signer {
	return &Signer{current: credentials{id, by, own}, semaphore: make(chan struct{}, MaxJoins), tokens: make(map[string]*Token)}
}

// Launcher reports whether s issues certificates with the key of the session's CA. Only a launcher has
// that key.
func (s *Signer) Launcher() bool { return s.credentials().intermediate == nil }

// Expires returns the time from which s can no longer issue certificates, by the CA's clock.
func (s *Signer) Expires() time.Time { return s.credentials().issuer.cert.NotAfter }

func (s *Signer) credentials() credentials {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// Renew replaces the key and certificates of s with those of newer. The join tokens that s accepts do not
// change.
func (s *Signer) Renew(newer *Signer) {
	creds := newer.credentials()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = creds
}

// ServeJoin answers one node's request to join the session on a new connection. It issues the certificate,
// closes the connection, and returns the new member. The exchange is limited to 10 seconds and 16 KiB in
// each direction. Requests beyond [MaxJoins] at once are refused. The error matches [ErrRefused] if the
// node was refused.
func (s *Signer) ServeJoin(ctx context.Context, conn net.Conn) (Member, error) {
	defer conn.Close()
	select {
	case s.semaphore <- struct{}{}:
		defer func() { <-s.semaphore }()
	default:
		return Member{}, fmt.Errorf("%w: too many concurrent requests to join the session (limit %d)", ErrRefused, MaxJoins)
	}
	ctx, cancel := context.WithTimeout(ctx, JoinTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	m, err := s.serveJoin(ctx, LimitJoin(conn))
	if err != nil {
		return Member{}, fmt.Errorf("serve a request to join the session: %w", err)
	}
	return m, nil
}

func (s *Signer) serveJoin(ctx context.Context, raw net.Conn) (Member, error) {
	creds := s.credentials()
	id := creds.id
	protocols := []string{JoinProtocol}
	if creds.intermediate == nil {
		protocols = append(protocols, LauncherProtocol)
	}

	chain := append(append([][]byte(nil), id.chain...), id.ca.Raw)
	c := tls.Server(raw, &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{{Certificate: chain, PrivateKey: id.key}},
		NextProtos:             protocols,
		SessionTicketsDisabled: true,
	})

	if err := c.HandshakeContext(ctx); err != nil {
		return Member{}, err
	}
	if p := c.ConnectionState().NegotiatedProtocol; !slices.Contains(protocols, p) {
		return Member{}, fmt.Errorf("unexpected TLS protocol %q", p)
	}

	req, err := wire.ReadAs[*wire.Join](c, wire.MaxJoin)
	if err != nil {
		return Member{}, fmt.Errorf("read the join request: %w", err)
	}

	m, answer, err := s.admit(req, c.ConnectionState())
	if err != nil {
		answer = &wire.Admitted{Error: err.Error()}
		if refused, ok := errors.AsType[*GuestError](err); ok {
			answer.Guest = &refused.GuestAnswer
		}
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	}

	if werr := wire.WriteFrame(c, answer); err == nil && werr != nil {
		return Member{}, fmt.Errorf("send the answer to a join request: %w", werr)
	}
	if cerr := c.CloseWrite(); err == nil && cerr != nil {
		return Member{}, fmt.Errorf("send the answer to a join request: %w", cerr)
	}
	// Wait for the peer to close, which it does after reading the answer. On some paths, closing first
	// could discard the answer.
	_, _ = io.Copy(io.Discard, c)
	return m, err
}

// admit checks one join request and issues the certificates.
func (s *Signer) admit(req *wire.Join, cs tls.ConnectionState) (Member, *wire.Admitted, error) {
	creds := s.credentials()
	now := creds.issuer.clock.now()
	if now.After(creds.issuer.cert.NotAfter) {
		return Member{}, nil, errSignerExpired
	}

	pub, err := requestedKey(req.CSR)
	if err != nil {
		return Member{}, nil, err
	}
	var hubKey ed25519.PublicKey
	if len(req.HubCSR) > 0 {
		if hubKey, err = requestedKey(req.HubCSR); err != nil {
			return Member{}, nil, err
		}
	}

	spki, err := x509.MarshalPKIXPublicKey(pub)
	if err != nil {
		return Member{}, nil, fmt.Errorf("certificate request: %w", err)
	}
	id := wire.NodeIDOf(spki)

	matches := func(secret []byte) bool {
		want, err := joinProof(secret, cs)
		return err == nil && hmac.Equal(want, req.Proof)
	}
	var t Token
	var guest *wire.GuestAnswer
	if req.Guest != nil {
		t, guest, err = s.redeemInvitation(req, id, matches)
	} else {
		t, err = s.redeem(req.Token, id, matches)
	}
	if err != nil {
		return Member{}, nil, err
	}

	if hubKey != nil && (t.Role != wire.RoleHub || creds.intermediate != nil) {
		return Member{}, nil, errNoHub
	}
	leaf, err := creds.issuer.node(pub, t.Role, t.Site, creds.id.Session)
	if err != nil {
		return Member{}, nil, err
	}

	a := &wire.Admitted{Chain: [][]byte{leaf.Raw}, Time: now.Unix(), Proof: creds.issuer.prove(pub, t.Role, t.Site, creds.id.Session)}
	a.Guest = guest
	if creds.intermediate != nil {
		a.Chain = append(a.Chain, creds.intermediate.Raw)
	}
	a.Chain = append(a.Chain, creds.id.ca.Raw)

	if hubKey != nil {
		hub, err := creds.issuer.hub(hubKey, t.Site, creds.id.Session)
		if err != nil {
			return Member{}, nil, err
		}
		a.Hub = hub.Raw
		a.Warrant = creds.issuer.warrantFor(hubKey, t.Site, creds.id.Session, hub.NotAfter)
	}
	return Member{ID: id, Role: t.Role, Site: t.Site}, a, nil
}

// requestedKey returns the public key of a certificate request, after verifying that the requester has the
// private key. Names in the request are ignored.
func requestedKey(der []byte) (ed25519.PublicKey, error) {
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, fmt.Errorf("certificate request: %w", err)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("certificate request: %w", err)
	}
	pub, ok := csr.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("certificate request: not an Ed25519 key")
	}
	return pub, nil
}

// joinProof returns an HMAC that proves knowledge of a join token's secret, and is valid only in this TLS
// session.
func joinProof(secret []byte, cs tls.ConnectionState) ([]byte, error) {
	exported, err := cs.ExportKeyingMaterial("EXPORTER-zorilla-join", nil, 32)
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write(exported)
	return mac.Sum(nil), nil
}
