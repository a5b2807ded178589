// Package gsi implements the Grid Security Infrastructure: a user's certificate, the proxy certificates
// that act for it (RFC 3820), and the authorities that a grid trusts.
//
//	authority > user's certificate > full proxy > limited proxy
//	            key in a file        key here      key at the site
//
// No private key is ever written or sent anywhere. A site generates its own key, and [Credential.Delegate]
// signs a limited proxy for it. Gatekeepers start no jobs for limited proxies.
//
// The package opens no connections.
package gsi

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"time"
)

// The validity period of the proxy certificates that this package creates.
const (
	Lifetime = 12 * time.Hour
	Backdate = 5 * time.Minute // validity starts this long before creation, because clocks may differ
)

var (
	oidCommonName = asn1.ObjectIdentifier{2, 5, 4, 3}
	oidProxy      = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 14}
	oidFull       = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 21, 1}
	oidLimited    = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 3536, 1, 1, 1, 9}
)

// A Credential is a key with its chain: any proxies, the newest first, then the user's certificate. It is
// immutable.
type Credential struct {
	Chain []*x509.Certificate
	Key   crypto.Signer
}

// TLS returns the credential for a handshake.
func (c *Credential) TLS() *tls.Certificate {
	t := &tls.Certificate{PrivateKey: c.Key}
	for _, cert := range c.Chain {
		t.Certificate = append(t.Certificate, cert.Raw)
	}
	return t
}

// Expires returns the earliest expiry of any certificate in the chain.
func (c *Credential) Expires() time.Time {
	return slices.MinFunc(c.Chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

// Owner returns the certificate that the proxies act for. It does not verify the chain.
func (c *Credential) Owner() *x509.Certificate {
	for _, cert := range c.Chain {
		if _, isProxy := proxyInfoOf(cert); !isProxy {
			return cert
		}
	}
	return c.Chain[len(c.Chain)-1]
}

// Limited reports whether a chain holds a limited proxy.
func Limited(chain []*x509.Certificate) bool {
	return slices.ContainsFunc(chain, func(c *x509.Certificate) bool {
		info, _ := proxyInfoOf(c)
		return info.Policy.Language.Equal(oidLimited)
	})
}

// Proxy returns a credential with a new full (not limited) proxy certificate for key. It expires no later
// than c.
func (c *Credential) Proxy(key crypto.Signer, from, to time.Time) (*Credential, error) {
	cert, err := c.sign(key.Public(), oidFull, from, to)
	if err != nil {
		return nil, err
	}
	return &Credential{append([]*x509.Certificate{cert}, c.Chain...), key}, nil
}

// Delegate answers a site's certificate request (PKCS #10, DER) with a limited proxy. It takes
// only the key from the request.
func (c *Credential) Delegate(request []byte, now time.Time) (*x509.Certificate, error) {
	r, err := x509.ParseCertificateRequest(request)
	if err == nil {
		err = r.CheckSignature()
	}
	if err != nil {
		return nil, fmt.Errorf("the site sent an invalid certificate request: %w", err)
	}
	return c.sign(r.PublicKey, oidLimited, now.Add(-Backdate), now.Add(Lifetime))
}

// proxyInfo is the extension ProxyCertInfo.
type proxyInfo struct {
	MaxBelow int `asn1:"optional,default:-1"` // maximum number of proxies below this one
	Policy   struct {
		Language asn1.ObjectIdentifier
	}
}

// proxyInfoOf reports whether a certificate is a proxy, and of what kind.
func proxyInfoOf(c *x509.Certificate) (info proxyInfo, ok bool) {
	for _, e := range c.Extensions {
		if e.Id.Equal(oidProxy) {
			_, err := asn1.Unmarshal(e.Value, &info)
			return info, err == nil
		}
	}
	return info, false
}

func (c *Credential) sign(key crypto.PublicKey, language asn1.ObjectIdentifier, from, to time.Time) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, big.NewInt(math.MaxInt32))
	if err != nil {
		return nil, err
	}
	// The issuer's name must be copied byte for byte. Marshal cannot fail for these values.
	name, _ := asn1.Marshal(pkix.RelativeDistinguishedNameSET{{Type: oidCommonName, Value: serial.String()}})
	subject, _ := asn1.Marshal(append(nameParts(c.Chain[0]), asn1.RawValue{FullBytes: name}))
	info := proxyInfo{MaxBelow: -1}
	info.Policy.Language = language
	extension, _ := asn1.Marshal(info)

	if end := c.Expires(); end.Before(to) {
		to = end
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: serial, RawSubject: subject, NotBefore: from, NotAfter: to,
		KeyUsage:        x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtraExtensions: []pkix.Extension{{Id: oidProxy, Critical: true, Value: extension}},
	}, c.Chain[0], key, c.Key)
	if err != nil {
		return nil, fmt.Errorf("sign a proxy: %w", err)
	}
	return x509.ParseCertificate(der)
}

// nameParts splits the subject name of a parsed certificate into its components, such as O and CN.
func nameParts(c *x509.Certificate) (parts []asn1.RawValue) {
	asn1.Unmarshal(c.RawSubject, &parts) //nolint:errcheck // it was parsed before
	return parts
}

// stripProxies checks the proxies at the start of a chain and returns the rest, which is not empty.
func stripProxies(chain []*x509.Certificate, now time.Time) ([]*x509.Certificate, error) {
	for i, c := range chain {
		info, ok := proxyInfoOf(c)
		if !ok {
			return chain[i:], nil
		}
		if i+1 == len(chain) {
			break
		}

		issuer := chain[i+1]
		name := nameParts(c)
		sameBytes := func(a, b asn1.RawValue) bool { return bytes.Equal(a.FullBytes, b.FullBytes) }
		switch language := info.Policy.Language; {
		case !language.Equal(oidFull) && !language.Equal(oidLimited), info.MaxBelow >= 0 && i > info.MaxBelow, c.IsCA, issuer.IsCA:
			return nil, fmt.Errorf("the proxy certificate %q is not allowed to act for its issuer", Subject(c))
		case len(name) == 0, !slices.EqualFunc(name[:len(name)-1], nameParts(issuer), sameBytes),
			issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) != nil:
			return nil, fmt.Errorf("the proxy certificate %q was not issued by %q", Subject(c), Subject(issuer))
		}

		if err := checkTime(c, now); err != nil {
			return nil, fmt.Errorf("the proxy certificate %q %w", Subject(c), err)
		}
	}
	return nil, errors.New("the certificate chain lacks the certificate of its owner")
}

// checkTime returns an error if c is not valid at now. The error's text completes a sentence that starts
// with the certificate's name.
func checkTime(c *x509.Certificate, now time.Time) error {
	const layout = "2006-01-02 15:04 MST"
	switch {
	case now.After(c.NotAfter):
		return fmt.Errorf("expired on %s", c.NotAfter.Format(layout))
	case now.Before(c.NotBefore):
		return fmt.Errorf("is not valid before %s, and this machine's clock shows %s", c.NotBefore.Format(layout), now.UTC().Format(layout))
	}
	return nil
}
