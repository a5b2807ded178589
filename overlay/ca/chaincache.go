package ca

import (
	"crypto/sha256"
	"crypto/x509"
	"slices"
	"sync"
	"time"
)

// maxCachedChains limits the entries of a chainCache. Each takes about 100 bytes.
const maxCachedChains = 4096

// A chainCache holds the certificate chains that one [Identity] has verified. Each stream through a hub has
// its own TLS handshake, so a node sees the same chains many times.
type chainCache struct {
	mu      sync.Mutex
	members map[[sha256.Size]byte]Member // by the digest of the chain
}

// verifyChain is [verify] for the identity's CA and the current time. It checks the signatures of a chain only
// once, but its dates every time.
func (id *Identity) verifyChain(chain []*x509.Certificate) (Member, error) {
	h := sha256.New()
	for _, c := range chain {
		h.Write(c.Raw) // DER includes its length, so the concatenation is unambiguous
	}

	key := [sha256.Size]byte(h.Sum(nil))
	cache := &id.verified
	now := id.Now()
	cache.mu.Lock()
	m, ok := cache.members[key]
	cache.mu.Unlock()
	if ok && areCurrent(now, id.ca) && areCurrent(now, chain...) {
		return m, nil
	}

	m, err := verify(chain, id.ca, id.Session, now)
	if err != nil {
		return Member{}, err
	}

	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.members == nil || len(cache.members) >= maxCachedChains {
		cache.members = make(map[[sha256.Size]byte]Member)
	}
	cache.members[key] = m
	return m, nil
}

// areCurrent reports whether now is within the validity periods of all the certificates.
func areCurrent(now time.Time, list ...*x509.Certificate) bool {
	return !slices.ContainsFunc(list, func(c *x509.Certificate) bool { return now.Before(c.NotBefore) || now.After(c.NotAfter) })
}
