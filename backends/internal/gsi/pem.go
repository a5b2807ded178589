package gsi

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/youmark/pkcs8"
)

// passphraseTries is how many attempts the user has to type a passphrase.
const passphraseTries = 3

func readChain(path string) ([]*x509.Certificate, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return parseChain(path, data)
}

// parseChain returns the certificates of a PEM file, at least one.
func parseChain(path string, data []byte) (chain []*x509.Certificate, err error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		chain = append(chain, c)
	}
	if len(chain) == 0 {
		return nil, fmt.Errorf("%s contains no certificate in PEM format", path)
	}
	return chain, nil
}

// readPrivate reads a key file, which must be accessible only to the user.
func readPrivate(path string) (data []byte, err error) {
	info, err := os.Stat(path)
	if err == nil {
		if err := CheckPrivate(path, info); err != nil {
			return nil, err
		}
		data, err = os.ReadFile(path)
	}
	if err != nil {
		return nil, denied(fmt.Errorf("read your grid key: %w", err), "set X509_USER_KEY to the path of your key, or X509_USER_PROXY to the path of a proxy certificate")
	}
	return data, nil
}

// unlock returns the key of a PEM file, and asks for its passphrase if it has one.
func unlock(path string, data []byte, ask Prompt) (crypto.Signer, error) {
	block, rest := pem.Decode(data)
	for block != nil && !strings.HasSuffix(block.Type, "PRIVATE KEY") {
		block, rest = pem.Decode(rest)
	}

	switch {
	case block == nil:
		return nil, denied(fmt.Errorf("%s contains no private key in PEM format", path), "")
	case block.Type != "ENCRYPTED PRIVATE KEY" && block.Headers["DEK-Info"] == "":
		key, err := parseKey(block, nil)
		if err != nil {
			return nil, denied(fmt.Errorf("%s: %w", path, err), "")
		}
		return key, nil
	case ask == nil:
		return nil, denied(fmt.Errorf("cannot prompt for the passphrase of the key %s", path), "run the command in a terminal, or run grid-proxy-init first")
	}

	for try := 1; ; try++ {
		passphrase, err := ask("Passphrase for " + path + ": ")
		if err != nil {
			return nil, err
		}
		key, err := parseKey(block, []byte(passphrase))
		if err == nil {
			return key, nil
		}
		if try == passphraseTries {
			return nil, denied(fmt.Errorf("wrong passphrase for the key %s: %w", path, err), "")
		}
	}
}

func parseKey(block *pem.Block, passphrase []byte) (_ crypto.Signer, err error) {
	der := block.Bytes
	if block.Headers["DEK-Info"] != "" {
		if der, err = x509.DecryptPEMBlock(block, passphrase); err != nil { //nolint:staticcheck // older grid tools write this format
			return nil, err
		}
	}

	var key any
	switch block.Type {
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(der)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(der)
	default:
		key, err = pkcs8.ParsePKCS8PrivateKey(der, passphrase)
	}
	if err != nil {
		return nil, err
	}

	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("this type of key cannot create signatures")
	}
	return signer, nil
}

// keyMatches reports whether the key belongs to the first certificate.
func (c *Credential) keyMatches() bool {
	key, ok := c.Key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && key.Equal(c.Chain[0].PublicKey)
}
