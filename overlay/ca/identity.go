package ca

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ErrUntrusted is wrapped by errors about certificates that are not valid in this session.
var ErrUntrusted = errors.New("untrusted certificate")

// Pin is the SHA-256 digest of the session CA's public key (PKIX form). A node needs only the pin to
// authenticate a session before it joins.
type Pin [sha256.Size]byte

// ParsePin is the inverse of String.
func ParsePin(s string) (Pin, error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(Pin{}) {
		return Pin{}, fmt.Errorf("invalid CA key digest %q: want 64 hexadecimal digits", s)
	}
	return Pin(b), nil
}

// String returns the pin as 64 hexadecimal digits.
func (p Pin) String() string { return hex.EncodeToString(p[:]) }

func pinOf(cert *x509.Certificate) Pin { return sha256.Sum256(cert.RawSubjectPublicKeyInfo) }

// Identity is a node's certified key. It is immutable and safe for concurrent
// use.
type Identity struct {
	ID      wire.NodeID
	Role    wire.Role
	Site    string
	Session wire.SessionID
	Inviter string // for a guest, the USER@HOST that the launcher claims to be; not safe to print

	key   ed25519.PrivateKey
	chain [][]byte // leaf first, the CA not included; DER
	ca    *x509.Certificate
	clock clock
	proof []byte

	verified chainCache
}

// Now returns the CA's current time, which the node learned when it was admitted. Certificates are
// verified against this time, because the local clock may be wrong.
func (id *Identity) Now() time.Time { return id.clock.now() }

// Expires returns the end of the certificate's validity, in the CA's time.
func (id *Identity) Expires() time.Time {
	leaf, err := x509.ParseCertificate(id.chain[0])
	if err != nil {
		return time.Time{} // unreachable: the certificate was parsed when the identity was created
	}
	return leaf.NotAfter
}

// Sign signs b with the node's key. The signature can be verified with the node's certificate.
func (id *Identity) Sign(b []byte) []byte { return ed25519.Sign(id.key, b) }

// A clock computes the CA's time from a known instant and the time elapsed since then. The monotonic clock
// stops while a laptop sleeps and the wall clock does not, so the larger of the two elapsed times is used.
type clock struct {
	ca    time.Time
	start time.Time
}

func (c clock) now() time.Time {
	now := time.Now()
	passed := max(now.Sub(c.start), now.Round(0).Sub(c.start.Round(0)))
	return c.ca.Add(max(passed, 0))
}

// nodeURI and roleURI return the two URIs in a node's certificate, which give the node's ID and its role.
func nodeURI(site string, session wire.SessionID, id wire.NodeID) *url.URL {
	return &url.URL{Scheme: "zorilla", Host: hostOf(site, session), Path: "/node/" + id.String()}
}

func roleURI(site string, session wire.SessionID, role wire.Role) *url.URL {
	return &url.URL{Scheme: "zorilla", Host: hostOf(site, session), Path: "/role/" + role.String()}
}

func hostOf(site string, session wire.SessionID) string { return site + "." + string(session) }

// validSite returns an error unless a site's name can be the first label of a host name: 1 to 63 letters,
// digits, dashes and underscores.
func validSite(site string) error {
	if len(site) == 0 || len(site) > 63 {
		return fmt.Errorf("invalid site name %q: want 1 to 63 characters", site)
	}
	for _, c := range site {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-', c == '_': // a valid character
		default:
			return fmt.Errorf("invalid site name %q: want letters, digits, '-' and '_'", site)
		}
	}
	return nil
}

// Member is a node of the session, as its certificate names it.
type Member struct {
	ID    wire.NodeID
	Role  wire.Role
	Site  string
	ByHub bool // admitted by a hub of its site rather than by the launcher
}

// memberOf returns the member that a verified leaf certificate names.
func memberOf(leaf *x509.Certificate, session wire.SessionID) (Member, error) {
	id := wire.NodeIDOf(leaf.RawSubjectPublicKeyInfo)
	if len(leaf.URIs) != 2 {
		return Member{}, fmt.Errorf("%w: the certificate has %d URIs, want 2", ErrUntrusted, len(leaf.URIs))
	}
	node := leaf.URIs[0]
	role := leaf.URIs[1]
	site, rest, ok := strings.Cut(node.Host, ".")
	if !ok || rest != string(session) || validSite(site) != nil {
		return Member{}, fmt.Errorf("%w: host %q does not belong to session %s", ErrUntrusted, node.Host, session)
	}
	if *node != *nodeURI(site, session, id) {
		return Member{}, fmt.Errorf("%w: name %q does not match the certificate's key", ErrUntrusted, node)
	}
	name, ok := strings.CutPrefix(role.Path, "/role/")
	r, err := wire.ParseRole(name)
	if !ok || err != nil || *role != *roleURI(site, session, r) {
		return Member{}, fmt.Errorf("%w: invalid role %q", ErrUntrusted, role)
	}
	return Member{ID: id, Role: r, Site: site}, nil
}

// verify checks a chain, leaf first, against a session's CA at the given time, and returns the member that
// it names. A node admitted by a hub has one intermediate certificate, and can only be a pilot of the
// hub's own site.
func verify(chain []*x509.Certificate, ca *x509.Certificate, session wire.SessionID, at time.Time) (Member, error) {
	if len(chain) == 0 {
		return Member{}, fmt.Errorf("%w: the peer presented no certificate", ErrUntrusted)
	}

	roots := x509.NewCertPool()
	intermediates := x509.NewCertPool()
	roots.AddCert(ca)
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}

	paths, err := chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, CurrentTime: at,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if bad, ok := errors.AsType[x509.CertificateInvalidError](err); ok && bad.Reason == x509.Expired {
		// Omit the current time, so that the message is the same on every attempt.
		bad.Detail = fmt.Sprintf("valid from %s to %s", bad.Cert.NotBefore.UTC().Format(time.RFC3339), bad.Cert.NotAfter.UTC().Format(time.RFC3339))
		err = bad
	}
	if err != nil {
		return Member{}, fmt.Errorf("%w: %w", ErrUntrusted, err)
	}

	leaf := chain[0]
	path := paths[0]
	if leaf.IsCA || len(path) > 3 {
		return Member{}, fmt.Errorf("%w: not a node's certificate", ErrUntrusted)
	}
	m, err := memberOf(leaf, session)
	if err != nil {
		return Member{}, err
	}

	if len(path) == 3 {
		if hub := path[1]; len(hub.PermittedURIDomains) != 1 || hub.PermittedURIDomains[0] != hostOf(m.Site, session) {
			return Member{}, fmt.Errorf("%w: the node claims site %s, but a hub of another site admitted it", ErrUntrusted, m.Site)
		}
		if m.Role != wire.RolePilot {
			return Member{}, fmt.Errorf("%w: a hub cannot admit a %s", ErrUntrusted, m.Role)
		}
		m.ByHub = true
	}
	return m, nil
}

// TLSConfig returns a mutual TLS 1.3 configuration for the given protocol, with which two nodes
// authenticate each other. It works for both client and server.
func (id *Identity) TLSConfig(protocol string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{{Certificate: id.chain, PrivateKey: id.key}},
		NextProtos:             []string{protocol},
		SessionTicketsDisabled: true,
		ClientAuth:             tls.RequireAnyClientCert,
		// The standard check does not apply: names are session URIs, and the only root is the session's
		// CA. VerifyConnection checks both, and it always runs on both ends.
		InsecureSkipVerify: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			_, err := id.Verify(cs, protocol)
			return err
		},
	}
}

// Verify authenticates the peer of a TLS connection and returns its identity. The connection must have
// negotiated the given protocol.
func (id *Identity) Verify(cs tls.ConnectionState, protocol string) (Member, error) {
	if cs.NegotiatedProtocol != protocol {
		return Member{}, fmt.Errorf("%w: protocol %q, want %q", ErrUntrusted, cs.NegotiatedProtocol, protocol)
	}
	return id.verifyChain(cs.PeerCertificates)
}

// newIdentity builds a node's identity from its key, and from the certificate chain and proof of
// membership that it received when it was admitted.
func newIdentity(key ed25519.PrivateKey, chain []*x509.Certificate, ca *x509.Certificate, at time.Time, proof []byte) (*Identity, error) {
	session, err := sessionOf(ca)
	if err != nil {
		return nil, err
	}
	p, err := verify(chain, ca, session, at)
	if err != nil {
		return nil, err
	}
	pub, ok := chain[0].PublicKey.(ed25519.PublicKey)
	if !ok || !bytes.Equal(pub, key.Public().(ed25519.PublicKey)) {
		return nil, errors.New("the issued certificate does not match this node's key")
	}

	id := &Identity{ID: p.ID, Role: p.Role, Site: p.Site, Session: session, key: key, ca: ca,
		clock: clock{ca: at, start: time.Now()}, proof: proof}
	for _, c := range chain {
		id.chain = append(id.chain, c.Raw)
	}

	if err := id.checkProof(); err != nil {
		return nil, err
	}
	return id, nil
}

// sessionOf returns the session that a CA's certificate is for.
func sessionOf(ca *x509.Certificate) (wire.SessionID, error) {
	s := wire.SessionID(ca.Subject.CommonName)
	if err := s.Validate(); err != nil {
		return "", fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	return s, nil
}
