package gsi

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Trust holds the authorities of a CA directory. Each has a certificate HASH.0, the names that
// it may sign in HASH.signing_policy, and perhaps a revocation list HASH.r0.
type Trust struct {
	dir           string
	roots, others *x509.CertPool
	files         map[string]string // the path of each authority's files without the extension, by DER certificate
}

var authorityFile = lazyregexp.New(`^[0-9a-f]{8}\.[0-9]$`)

// ReadTrust reads a CA directory. It skips certificates that it cannot read.
func ReadTrust(dir string) (*Trust, error) {
	t := &Trust{dir, x509.NewCertPool(), x509.NewCertPool(), make(map[string]string)}
	entries, err := os.ReadDir(dir)

	for _, e := range entries {
		if !authorityFile.MatchString(e.Name()) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		chain, err := readChain(path)
		if err != nil {
			continue
		}
		ca := chain[0]
		pool := t.others
		if bytes.Equal(ca.RawSubject, ca.RawIssuer) {
			pool = t.roots
		}
		pool.AddCert(ca)
		t.files[string(ca.Raw)] = strings.TrimSuffix(path, filepath.Ext(path))
	}

	if len(t.files) == 0 {
		return nil, denied(fmt.Errorf("no trusted certificate authorities found: %w", cmp.Or(err, fmt.Errorf("%s contains no certificate file named HASH.0", dir))),
			"copy your grid's CA files to ~/.globus/certificates, or set X509_CERT_DIR to their directory")
	}
	return t, nil
}

// Owner verifies a chain that may begin with proxies, and returns the certificate that they act for.
func (t *Trust) Owner(chain []*x509.Certificate, now time.Time) (*x509.Certificate, error) {
	chain, err := stripProxies(chain, now)
	if err != nil {
		return nil, denied(err, "")
	}
	owner := chain[0]
	if err := checkTime(owner, now); err != nil {
		return nil, denied(fmt.Errorf("the certificate %q %w", Subject(owner), err), "")
	}

	// Intermediate authorities sent by the peer are ignored, because there is no local signing policy for
	// them.
	paths, err := owner.Verify(x509.VerifyOptions{Roots: t.roots, Intermediates: t.others, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	if err != nil {
		return nil, denied(fmt.Errorf("the certificate %q is not trusted: %w", Subject(owner), err),
			fmt.Sprintf("if you trust the authority %q, copy its CA files to %s", owner.Issuer.CommonName, t.dir))
	}

	path := paths[0]
	for i, ca := range path[1:] {
		if err := cmp.Or(t.checkPolicy(ca, path[i]), t.checkRevoked(ca, path[i])); err != nil {
			return nil, denied(err, "")
		}
	}
	return owner, nil
}

// VerifyHost verifies that a chain belongs to a host. Grid certificates often have no
// alternative names; then the common name must be NAME or host/NAME.
func (t *Trust) VerifyHost(chain []*x509.Certificate, host string, now time.Time) error {
	c, err := t.Owner(chain, now)
	if err != nil {
		return err
	}
	if len(c.DNSNames)+len(c.IPAddresses) > 0 {
		if c.VerifyHostname(host) == nil {
			return nil
		}
	} else if strings.EqualFold(strings.TrimPrefix(c.Subject.CommonName, "host/"), strings.TrimSuffix(host, ".")) {
		return nil
	}
	return denied(fmt.Errorf("%s presented the certificate of another host, %q", host, Subject(c)),
		"if the certificate names the right host, use that name in the URL")
}

// VerifySame verifies chain, which may begin with proxy certificates, and checks that its owner has the
// same subject name as the certificate in the parameter as.
func (t *Trust) VerifySame(chain []*x509.Certificate, as *x509.Certificate, now time.Time) error {
	c, err := t.Owner(chain, now)
	if err == nil && !bytes.Equal(c.RawSubject, as.RawSubject) {
		return denied(fmt.Errorf("the server's certificate acts for %q, not for you", Subject(c)), "")
	}
	return err
}

var (
	policyLine = lazyregexp.New(`(?m)^\s*(access_id_CA|cond_subjects)\s+\S+\s+(?:'(.*)'|'([^']*)'|(\S+))`)
	policyName = lazyregexp.New(`"([^"]*)"|([^"\s][^"]*)`)
)

// checkPolicy checks that the signing policy of ca allows it to sign the subject of c.
func (t *Trust) checkPolicy(ca, c *x509.Certificate) error {
	path := t.files[string(ca.Raw)] + ".signing_policy"
	text, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("the certificate authority %q has no signing policy: %w", Subject(ca), err)
	}

	applies := false
	for _, line := range policyLine.FindAllStringSubmatch(string(text), -1) {
		value := cmp.Or(line[2:]...)
		if line[1] == "access_id_CA" {
			applies = canonicalName(value) == canonicalName(Subject(ca))
			continue
		}
		for _, name := range policyName.FindAllStringSubmatch(value, -1) {
			pattern := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(canonicalName(cmp.Or(name[1:]...))))
			if ok, _ := regexp.MatchString("^"+pattern+"$", canonicalName(Subject(c))); ok && applies {
				return nil
			}
		}
	}
	return fmt.Errorf("the signing policy %s does not allow %q to sign certificates for %q", path, Subject(ca), Subject(c))
}

// canonicalName returns the canonical spelling of a distinguished name.
func canonicalName(name string) string {
	return strings.NewReplacer("/emailaddress=", "/email=", "/e=", "/email=", "/userid=", "/uid=").Replace(strings.ToLower(name))
}

// checkRevoked returns an error if c is in its authority's revocation list. The list is used even if it is
// out of date.
func (t *Trust) checkRevoked(ca, c *x509.Certificate) error {
	path := t.files[string(ca.Raw)] + ".r0"
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if block, _ := pem.Decode(data); block != nil {
		data = block.Bytes
	}
	list, err := x509.ParseRevocationList(data)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(c.SerialNumber) == 0 }) {
		return fmt.Errorf("the certificate %q is revoked in %s", Subject(c), path)
	}
	return nil
}

var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "serialNumber", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST",
	"2.5.4.9": "street", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.17": "postalCode", "2.5.4.42": "GN",
	"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC", "1.2.840.113549.1.9.1": "emailAddress",
}

// Subject returns a certificate's name in the form of a grid-mapfile: "/O=Grid/CN=Alice".
func Subject(c *x509.Certificate) string {
	var b strings.Builder
	for _, a := range c.Subject.Names {
		fmt.Fprintf(&b, "/%s=%v", cmp.Or(attributeNames[a.Type.String()], a.Type.String()), a.Value)
	}
	return b.String()
}
