package ca

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	// backdate is how long before its creation a certificate becomes valid. The clocks of two machines may
	// differ by this much until they have learned the CA's time.
	backdate = 24 * time.Hour
	// defaultValidity is the default lifetime of a session's certificates.
	defaultValidity = 30 * 24 * time.Hour
	// MaxAbsence is how long a hub can certainly admit pilots after it has lost contact with the launcher.
	MaxAbsence = 7 * 24 * time.Hour
	// HubValidity is the lifetime of a hub's certificate for admitting pilots. A connected launcher must
	// renew it while at least MaxAbsence remains.
	HubValidity = MaxAbsence + 24*time.Hour
)

// Authority is the CA of one session: an Ed25519 key and a self-signed
// certificate that carries the session's name. It is immutable and safe for
// concurrent use.
type Authority struct {
	issuer  issuer
	session wire.SessionID
}

// An issuer signs certificates, with the key of the session's CA or of a hub's intermediate CA.
type issuer struct {
	cert    *x509.Certificate
	key     ed25519.PrivateKey
	clock   clock
	warrant []byte // the CA's signed permission for a hub to admit pilots; nil if the issuer is the CA itself
}

// NewAuthority creates the CA of a session. Its certificates expire after validity at the latest. Zero
// means 30 days.
func NewAuthority(session wire.SessionID, validity time.Duration) (*Authority, error) {
	if err := session.Validate(); err != nil {
		return nil, err
	}
	if validity <= 0 {
		validity = defaultValidity
	}

	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate the session's key: %w", err)
	}

	now := time.Now()
	return selfSigned(session, key, now.Add(-backdate), now.Add(validity))
}

// Renew returns the same CA with a certificate for the next 30 days, even if the present one has expired. Nodes accept
// the certificates of both, because they know the CA by its key.
func (a *Authority) Renew() (*Authority, error) {
	return selfSigned(a.session, a.issuer.key, a.issuer.cert.NotBefore, time.Now().Add(defaultValidity))
}

func selfSigned(session wire.SessionID, key ed25519.PrivateKey, from, until time.Time) (*Authority, error) {
	t := &x509.Certificate{
		Subject:               pkix.Name{CommonName: string(session)},
		NotBefore:             from,
		NotAfter:              until,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLen:            1,
		KeyUsage:              x509.KeyUsageCertSign,
	}

	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign the session's certificate: %w", err)
	}
	return newAuthority(der, key)
}

func newAuthority(der []byte, key ed25519.PrivateKey) (*Authority, error) {
	cert, err := parseCA(der)
	if err != nil {
		return nil, err
	}
	session, err := sessionOf(cert)
	if err != nil {
		return nil, err
	}
	if pub, ok := cert.PublicKey.(ed25519.PublicKey); !ok || !pub.Equal(key.Public()) {
		return nil, errors.New("the session's certificate does not match its private key")
	}
	now := time.Now()
	return &Authority{issuer: issuer{cert: cert, key: key, clock: clock{now, now}}, session: session}, nil
}

// parseCA parses a certificate and verifies that it is self-signed. Without that check, anyone could wrap
// the CA's public key in a certificate with different names.
func parseCA(der []byte) (*x509.Certificate, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("read the session's certificate: %w", err)
	}
	if err := cert.CheckSignatureFrom(cert); err != nil {
		return nil, fmt.Errorf("%w: the session's certificate: %w", ErrUntrusted, err)
	}
	return cert, nil
}

// ParseAuthority is the inverse of MarshalPEM.
func ParseAuthority(b []byte) (*Authority, error) {
	var der []byte
	var key ed25519.PrivateKey
	for {
		var block *pem.Block
		block, b = pem.Decode(b)
		if block == nil {
			break
		}
		switch block.Type {
		case "CERTIFICATE":
			der = block.Bytes
		case "PRIVATE KEY":
			k, err := x509.ParsePKCS8PrivateKey(block.Bytes)
			if err != nil {
				return nil, fmt.Errorf("read the session's key: %w", err)
			}
			key, _ = k.(ed25519.PrivateKey)
		}
	}

	if der == nil || key == nil {
		return nil, errors.New("read the session's CA: want a certificate and an Ed25519 key in PEM")
	}
	return newAuthority(der, key)
}

// MarshalPEM returns the certificate and the private key. The key gives full control of the session, so
// store the result only in a file with mode 0600.
func (a *Authority) MarshalPEM() ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(a.issuer.key)
	if err != nil {
		return nil, fmt.Errorf("write the session's key: %w", err)
	}
	b := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.issuer.cert.Raw})
	return append(b, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), nil
}

// Pin returns the digest of the CA's public key, by which nodes recognise the session's CA.
func (a *Authority) Pin() Pin { return pinOf(a.issuer.cert) }

// Identity generates a key in this process and certifies it. The launcher gets its own identity this way.
func (a *Authority) Identity(role wire.Role, site string) (*Identity, error) {
	pub, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a node's key: %w", err)
	}
	leaf, err := a.issuer.node(pub, role, site, a.session)
	if err != nil {
		return nil, err
	}
	return newIdentity(key, []*x509.Certificate{leaf}, a.issuer.cert, a.issuer.clock.now(), a.issuer.prove(pub, role, site, a.session))
}

// Signer returns a [Signer] that uses the CA's key to admit nodes of any role and site. The Signer
// authenticates itself to joining nodes as id, which must belong to this session.
func (a *Authority) Signer(id *Identity) *Signer {
	return newSigner(id, a.issuer, nil)
}

// node certifies a node's key.
func (i issuer) node(pub ed25519.PublicKey, role wire.Role, site string, session wire.SessionID) (*x509.Certificate, error) {
	if err := validSite(site); err != nil {
		return nil, err
	}
	if _, err := wire.ParseRole(role.String()); err != nil {
		return nil, err
	}
	pkixKey, err := x509.MarshalPKIXPublicKey(pub)
	if err != nil {
		return nil, fmt.Errorf("encode a node's key: %w", err)
	}
	return i.sign(&x509.Certificate{
		NotBefore:             i.cert.NotBefore,
		NotAfter:              i.cert.NotAfter,
		URIs:                  []*url.URL{nodeURI(site, session, wire.NodeIDOf(pkixKey)), roleURI(site, session, role)},
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}, pub)
}

// hub issues the intermediate certificate with which a hub admits pilots of its own site. Pub is the hub's
// signing key, which is separate from its node key.
func (i issuer) hub(pub ed25519.PublicKey, site string, session wire.SessionID) (*x509.Certificate, error) {
	end := i.clock.now().Add(HubValidity)
	if end.After(i.cert.NotAfter) {
		end = i.cert.NotAfter
	}
	return i.sign(&x509.Certificate{
		Subject:                     pkix.Name{CommonName: hostOf(site, session)},
		NotBefore:                   i.cert.NotBefore,
		NotAfter:                    end,
		IsCA:                        true,
		BasicConstraintsValid:       true,
		MaxPathLenZero:              true,
		KeyUsage:                    x509.KeyUsageCertSign,
		PermittedURIDomains:         []string{hostOf(site, session)},
		PermittedDNSDomainsCritical: true, // marks the whole name constraints extension as critical
	}, pub)
}

func (i issuer) sign(t *x509.Certificate, pub ed25519.PublicKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, i.cert, pub, i.key)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate: %w", err)
	}
	return x509.ParseCertificate(der)
}
