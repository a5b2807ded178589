package ca

import (
	"crypto/tls"
	"slices"
)

// SignerCertificates returns what a signer with this identity shows to a node that joins.
func (id *Identity) SignerCertificates() []tls.Certificate {
	return []tls.Certificate{{Certificate: append(slices.Clone(id.chain), id.ca.Raw), PrivateKey: id.key}}
}
