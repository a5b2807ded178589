package ca

import (
	"crypto/tls"
	"slices"
)

// SignerCertificates returns the certificates that a signer with this identity presents to a joining node.
func (id *Identity) SignerCertificates() []tls.Certificate {
	return []tls.Certificate{{Certificate: append(slices.Clone(id.chain), id.ca.Raw), PrivateKey: id.key}}
}
