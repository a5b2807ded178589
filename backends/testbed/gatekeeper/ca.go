package gatekeeper

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// A CA is a certificate authority that may sign for /O=Testbed/*. It needs no daemon.
type CA struct{ Identity }

// An Identity is a certificate with its key.
type Identity struct {
	Cert *x509.Certificate
	Key  crypto.Signer
}

// All authorities share one key, and all users and hosts share another, because Globus requires RSA keys
// and they are slow to generate.
var (
	caKey   = sync.OnceValues(newKey)
	leafKey = sync.OnceValues(newKey)
)

func newKey() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// NewCA creates an authority. The name must be one lower-case word.
func NewCA(t testing.TB, name string) *CA {
	t.Helper()
	key, err := caKey()
	check(t, err)
	c := template(pkix.Name{CommonName: name})
	c.IsCA = true
	c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	return &CA{Identity{c, key}.sign(t, c, key)}
}

func template(name pkix.Name) *x509.Certificate {
	return &x509.Certificate{Subject: name, NotBefore: time.Now().AddDate(0, 0, -7), NotAfter: time.Now().AddDate(0, 0, 7),
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment}
}

func (id Identity) sign(t testing.TB, c *x509.Certificate, key crypto.Signer) Identity {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, c, id.Cert, key.Public(), id.Key)
	check(t, err)
	c, err = x509.ParseCertificate(der)
	check(t, err)
	return Identity{c, key}
}

// Issue signs a certificate for /O=Testbed/CN=name. The changes are applied before signing.
func (ca *CA) Issue(t testing.TB, name string, changes ...func(*x509.Certificate)) Identity {
	t.Helper()
	key, err := leafKey()
	check(t, err)
	c := template(pkix.Name{Organization: []string{"Testbed"}, CommonName: name})
	for _, change := range changes {
		change(c)
	}
	return ca.sign(t, c, key)
}

// CertPEM returns the content of a certificate file.
func (id Identity) CertPEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: id.Cert.Raw})
}

// KeyPEM returns the content of a key file.
func (id Identity) KeyPEM() []byte {
	der, _ := x509.MarshalPKCS8PrivateKey(id.Key) // cannot fail for RSA keys
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// Hash returns OpenSSL's hash of the authority's name, which is the base name of its files.
func (ca *CA) Hash() string {
	name := asn1.RawValue{Tag: asn1.TagUTF8String, Bytes: []byte(ca.Cert.Subject.CommonName)}
	der, _ := asn1.Marshal(pkix.RelativeDistinguishedNameSET{{Type: ca.Cert.Subject.Names[0].Type, Value: name}})
	sum := sha1.Sum(der)
	return fmt.Sprintf("%08x", binary.LittleEndian.Uint32(sum[:]))
}

// files returns the authority's files in a CA directory, by relative path.
func (ca *CA) files() map[string][]byte {
	const policy = "access_id_CA X509 '/CN=%s'\npos_rights globus CA:sign\ncond_subjects globus '\"/O=Testbed/*\"'\n"
	return map[string][]byte{
		"certificates/" + ca.Hash() + ".0":              ca.CertPEM(),
		"certificates/" + ca.Hash() + ".signing_policy": fmt.Appendf(nil, policy, ca.Cert.Subject.CommonName),
	}
}

// Install writes the authority's files, and the user's certificate and key, to home/.globus.
func (ca *CA) Install(t testing.TB, home string, user Identity) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Join(home, ".globus", "certificates"), 0o700))
	files := ca.files()
	files["usercert.pem"] = user.CertPEM()
	files["userkey.pem"] = user.KeyPEM()
	for name, data := range files {
		check(t, os.WriteFile(filepath.Join(home, ".globus", name), data, 0o600))
	}
}
