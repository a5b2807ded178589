package ca

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TLS protocol names (ALPN) of the connection on which a new node requests its certificate.
const (
	JoinProtocol     = "zorilla-join/1"          // served by any node that issues certificates: a launcher or a hub
	LauncherProtocol = "zorilla-join-launcher/1" // served only by the session's launcher
)

// JoinRequest holds the parameters with which a new node requests its certificate. A process reads them
// from its boot file.
type JoinRequest struct {
	Pin        Pin    // digest of the public key of the session's CA
	Token      string // the token's name
	Secret     []byte // the token's secret
	WantSigner bool   // request a certificate with which the node can admit pilots of its own site; for hubs only
	ByLauncher bool   // only the launcher may issue this node's certificate, because the node connects to a hub's public address
	// Renew, if not nil, is an identity whose key is reused, so that the node keeps its ID. It is used to
	// get a new certificate before the old one expires. A renewal counts against the token's limit on
	// nodes only at a launcher or hub that has not admitted the node before.
	Renew *Identity
	// Guest is set if the token is an [Invitation]. A refusal is then a [GuestError].
	Guest *wire.GuestJoin
}

// Join obtains a certificate from the launcher or hub at the other end of raw, which must be a new
// connection. It closes raw, and times out after 10 seconds. If the other end refuses, the error matches
// [ErrRefused]. The returned [Signer], with which a hub issues certificates to its pilots, is nil unless
// req.WantSigner is set.
func Join(ctx context.Context, raw net.Conn, req JoinRequest) (*Identity, *Signer, error) {
	defer raw.Close()
	ctx, cancel := context.WithTimeout(ctx, JoinTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	id, s, err := request(ctx, LimitJoin(raw), req)
	if err != nil {
		if ctx.Err() != nil {
			err = fmt.Errorf("%w (%w)", ctx.Err(), err)
		}
		return nil, nil, fmt.Errorf("join: %w", err)
	}
	return id, s, nil
}

func request(ctx context.Context, raw net.Conn, req JoinRequest) (*Identity, *Signer, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if req.Renew != nil {
		key = req.Renew.key
	}

	m := &wire.Join{Token: req.Token, Guest: req.Guest}
	if m.CSR, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key); err != nil {
		return nil, nil, err
	}

	var hubKey ed25519.PrivateKey
	if req.WantSigner {
		if _, hubKey, err = ed25519.GenerateKey(rand.Reader); err != nil {
			return nil, nil, err
		}
		if m.HubCSR, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, hubKey); err != nil {
			return nil, nil, err
		}
	}

	protocol := JoinProtocol
	if req.ByLauncher {
		protocol = LauncherProtocol
	}
	c := tls.Client(raw, &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{protocol},
		InsecureSkipVerify: true, // VerifyConnection checks the peer against the pinned CA key instead
		VerifyConnection:   func(cs tls.ConnectionState) error { return verifySigner(cs, req.Pin, protocol) },
	})

	if err := c.HandshakeContext(ctx); err != nil {
		return nil, nil, err
	}

	if m.Proof, err = joinProof(req.Secret, c.ConnectionState()); err != nil {
		return nil, nil, err
	}
	if err := m.Validate(); err != nil {
		return nil, nil, err
	}
	if err := wire.WriteFrame(c, m); err != nil {
		return nil, nil, err
	}

	a, err := wire.ReadAs[*wire.Admitted](c, wire.MaxJoin)
	if err != nil {
		return nil, nil, fmt.Errorf("read the answer to the certificate request: %w", err)
	}
	_, _ = io.Copy(io.Discard, c) // wait for the node that issued the certificate to close its side first
	_ = c.CloseWrite()

	if req.Guest != nil && a.Guest != nil && a.Guest.Refusal != 0 {
		return nil, nil, &GuestError{*a.Guest}
	}
	if a.Error != "" {
		return nil, nil, fmt.Errorf("%w by the node that issues certificates: %s", ErrRefused, a.Error)
	}

	id, signer, err := admitted(a, req.Pin, key, hubKey)
	if err != nil || req.Guest == nil {
		return id, signer, err
	}
	if err := checkGuest(id, a.Guest); err != nil {
		return nil, nil, err
	}
	id.Inviter = a.Guest.Inviter
	return id, nil, nil
}

// verifySigner checks that the TLS peer may issue certificates: the CA whose key has the digest pin must
// have certified it as a launcher, or as a hub if the protocol allows that. It ignores the current date,
// because the node does not know the CA's time yet.
func verifySigner(cs tls.ConnectionState, pin Pin, protocol string) error {
	certs := cs.PeerCertificates
	if cs.NegotiatedProtocol != protocol || len(certs) < 2 {
		return fmt.Errorf("%w: the peer does not issue certificates to new nodes", ErrUntrusted)
	}

	ca := certs[len(certs)-1]
	if pinOf(ca) != pin {
		return fmt.Errorf("%w: the peer belongs to another session: its CA key has the digest %s, not %s", ErrUntrusted, pinOf(ca), pin)
	}
	if err := ca.CheckSignatureFrom(ca); err != nil {
		return fmt.Errorf("%w: %w", ErrUntrusted, err)
	}

	session, err := sessionOf(ca)
	if err != nil {
		return err
	}

	at := ca.NotBefore
	for _, c := range certs {
		if c.NotBefore.After(at) {
			at = c.NotBefore
		}
	}
	p, err := verify(certs[:len(certs)-1], ca, session, at)
	if err != nil {
		return err
	}

	if p.Role != wire.RoleLauncher && (p.Role != wire.RoleHub || protocol == LauncherProtocol) {
		return fmt.Errorf("%w: a %s cannot admit nodes", ErrUntrusted, p.Role)
	}
	return nil
}

// admitted verifies the answer to this node's certificate request, and builds an identity from it.
func admitted(a *wire.Admitted, pin Pin, key, hubKey ed25519.PrivateKey) (*Identity, *Signer, error) {
	if len(a.Chain) < 2 {
		return nil, nil, fmt.Errorf("%w: the issued certificate chain has only %d certificates", wire.ErrInvalid, len(a.Chain))
	}

	ca, err := parseCA(a.Chain[len(a.Chain)-1])
	if err != nil {
		return nil, nil, err
	}
	if pinOf(ca) != pin {
		return nil, nil, fmt.Errorf("%w: the issued certificate is for another session", ErrUntrusted)
	}

	var chain []*x509.Certificate
	for _, der := range a.Chain[:len(a.Chain)-1] {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %w", wire.ErrInvalid, err)
		}
		chain = append(chain, c)
	}

	id, err := newIdentity(key, chain, ca, time.Unix(a.Time, 0), a.Proof)
	if err != nil || hubKey == nil {
		return id, nil, err
	}

	own, err := x509.ParseCertificate(a.Hub)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: the hub's certificate: %w", wire.ErrInvalid, err)
	}
	if err := own.CheckSignatureFrom(ca); err != nil {
		return nil, nil, fmt.Errorf("%w: the hub's certificate: %w", ErrUntrusted, err)
	}
	if pub, ok := own.PublicKey.(ed25519.PublicKey); !ok || !pub.Equal(hubKey.Public()) {
		return nil, nil, errors.New("the hub's signing certificate does not match its key")
	}
	if err := id.checkWarrant(a.Warrant, hubKey.Public().(ed25519.PublicKey)); err != nil {
		return nil, nil, err
	}
	return id, newSigner(id, issuer{own, hubKey, id.clock, a.Warrant}, own), nil
}
