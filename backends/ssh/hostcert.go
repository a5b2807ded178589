package ssh

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// hostCertOrder is the order of preference for certificate algorithms. It is used for hosts with a known
// authority.
var hostCertOrder = [...]string{
	gossh.CertAlgoED25519v01, gossh.CertAlgoECDSA256v01, gossh.CertAlgoECDSA384v01, gossh.CertAlgoECDSA521v01,
	gossh.CertAlgoRSASHA512v01, gossh.CertAlgoRSASHA256v01, gossh.CertAlgoMLDSA44Ed25519,
}

// checkCertificate handles a host certificate that was rejected with the error why. As in ssh(1), the key
// in the certificate is then checked as a plain host key.
func (k *knownHosts) checkCertificate(h *hop, cert *gossh.Certificate, why error) error {
	if re, ok := errors.AsType[*knownhosts.RevokedError](k.lookup(h, cert.SignatureKey)); ok {
		return k.revoked(h, "authority", cert.SignatureKey, re)
	}

	err := k.check(h, cert.Key)
	if _, unknown := errors.AsType[*unknownHost](err); !unknown {
		return err
	}

	var known []string
	for _, w := range k.keysOf(h) {
		if k.authority(w) {
			known = append(known, fmt.Sprintf("%s %s at %s:%d", w.Key.Type(), gossh.FingerprintSHA256(w.Key), w.Filename, w.Line))
		}
	}

	at := fmt.Sprintf("the host certificate of %s, signed by the authority %s %s", h.addr(), cert.SignatureKey.Type(), gossh.FingerprintSHA256(cert.SignatureKey))
	bad := func(hint, format string, args ...any) error {
		return problem(gat.Denied, hint, &unknownHost{text: at + fmt.Sprintf(format, args...), bad: true})
	}
	switch reason := why.Error(); {
	case noAuthority(why):
		// An authority listed for a pattern (*) need not have signed every matching host.
		return problem(gat.Denied, "if the host's administrator confirms this authority, add it to known_hosts as a @cert-authority line",
			&unknownHost{text: fmt.Sprintf("%s: this authority is not trusted for the host, so someone may be intercepting the connection; trusted: %s", at, strings.Join(known, ", "))})
	case strings.Contains(reason, "principal"):
		return bad("use one of these names in the URL, or set HostKeyAlias to it in ~/.ssh/config",
			", is valid only for other host names: %s", printable(strings.Join(cert.ValidPrincipals, ", ")))
	case strings.Contains(reason, "expired"), strings.Contains(reason, "not yet valid"):
		return bad("check this machine's clock with `"+usershell.Current().PrintTime()+"`; if it is right, ask the host's administrator to renew the certificate", ": %v", why)
	default:
		return bad("ask the host's administrator for a new certificate", ": %v", &untrustedError{why})
	}
}

// reviewCertificate corrects the library's verdict on a host certificate, where that differs from OpenSSH's.
func (k *knownHosts) reviewCertificate(name string, cert *gossh.Certificate, verdict error) error {
	if len(cert.ValidPrincipals) == 0 {
		verdict = k.lookupUnnamed(name, cert, verdict)
	}

	usesSHA1 := cert.Signature.Format == gossh.KeyAlgoRSA
	if verdict == nil && usesSHA1 {
		return errors.New("the certificate is signed with SHA-1, which can be forged")
	}
	if verdict == nil && !k.config.Allows("casignaturealgorithms", cert.Signature.Format, true) {
		return fmt.Errorf("the certificate is signed with %s, which CASignatureAlgorithms in the ssh configuration excludes", cert.Signature.Format)
	}
	return verdict
}

// lookupUnnamed looks up a host certificate without principals, which the library refuses with the error refusal. OpenSSH 9
// accepts it for all hosts of its authority. See TestHostCertificates.
func (k *knownHosts) lookupUnnamed(name string, cert *gossh.Certificate, refusal error) error {
	isSigner := func(w knownhosts.KnownKey) bool {
		return k.authority(w) && bytes.Equal(w.Key.Marshal(), cert.SignatureKey.Marshal())
	}
	isPlainHostCert := cert.CertType == gossh.HostCert && len(cert.CriticalOptions) == 0
	if !isPlainHostCert || !slices.ContainsFunc(k.keysByName(name), isSigner) {
		return refusal
	}

	for _, key := range []gossh.PublicKey{cert.Key, cert.SignatureKey} {
		if _, isRevoked := errors.AsType[*knownhosts.RevokedError](k.callback(name, hostAddr(name), key)); isRevoked {
			return refusal
		}
	}

	now := uint64(time.Now().Unix())
	if now < cert.ValidAfter {
		return errors.New("ssh: cert is not yet valid")
	}
	if now >= cert.ValidBefore {
		return errors.New("ssh: cert has expired")
	}
	return cert.SignatureKey.Verify(signedPart(*cert), cert.Signature)
}

// signedPart returns the bytes of a certificate that its authority signs: all fields before the signature.
func signedPart(cert gossh.Certificate) []byte {
	const lengthSize = 4 // of the empty signature
	cert.Signature = nil
	encoded := cert.Marshal()
	return encoded[:len(encoded)-lengthSize]
}

// revoked returns the error for a key that a line of a known_hosts file revokes.
func (k *knownHosts) revoked(h *hop, what string, key gossh.PublicKey, re *knownhosts.RevokedError) error {
	return problem(gat.Denied, fmt.Sprintf("ask the host's administrator for its new key; then %s and log in once with `%s`", k.removal(h, k.file), k.ssh(h)),
		fmt.Errorf("the %s of %s (%s %s) is revoked at %s:%d", what, h.addr(), key.Type(), gossh.FingerprintSHA256(key), re.Revoked.Filename, re.Revoked.Line))
}

// noAuthority reports whether err means that no known authority of the host signed the certificate.
func noAuthority(err error) bool {
	return err != nil && strings.Contains(err.Error(), "no authorities")
}
