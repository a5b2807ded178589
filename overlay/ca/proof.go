package ca

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A proof of membership is a compact form of a certificate. It fits in a [wire.Card], a node's signed
// description of itself. It has one of two layouts, with sizes in bytes:
//
//	key (32) expires (8) signature (64)                 by the session's CA
//	key (32) expires (8) signature (64)                 by a hub for its site,
//	  then of the hub's signer: key (32) expires (8) signature (64) by the CA
//
// Times are big-endian seconds since 1970 in the CA's time. The signatures cover [memberBytes] and
// [warrantBytes]. The identity, role and site are taken from the card.
const (
	warrantSize = ed25519.PublicKeySize + 8 + ed25519.SignatureSize
	memberSize  = warrantSize
)

// These prefixes of the signed bytes (domain separators) make a signature valid for one purpose only. For
// example, a node's proof of membership cannot be used as a hub's permission to admit pilots.
const (
	memberDomain  = "zorilla member 1\x00"
	warrantDomain = "zorilla signer 1\x00"
)

// pkixPrefix is the header before an Ed25519 key in its PKIX form (RFC 8410).
var pkixPrefix = [...]byte{0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00}

func nodeIDOfKey(pub []byte) wire.NodeID {
	var b [len(pkixPrefix) + ed25519.PublicKeySize]byte
	copy(b[copy(b[:], pkixPrefix[:]):], pub)
	return wire.NodeIDOf(b[:])
}

// memberBytes returns the bytes that are signed in a node's proof of membership, a compact certificate.
func memberBytes(session wire.SessionID, role wire.Role, site string, expires uint64, key []byte) []byte {
	b := append(make([]byte, 0, 160), memberDomain...)
	b = append(b, byte(role))
	return appendSignedFields(b, session, site, expires, key)
}

// warrantBytes returns the bytes that the CA signs to permit a hub to admit pilots to its site.
func warrantBytes(session wire.SessionID, site string, expires uint64, key []byte) []byte {
	return appendSignedFields(append(make([]byte, 0, 160), warrantDomain...), session, site, expires, key)
}

func appendSignedFields(b []byte, session wire.SessionID, site string, expires uint64, key []byte) []byte {
	b = append(b, byte(len(session)))
	b = append(b, session...)
	b = append(b, byte(len(site)))
	b = append(b, site...)
	b = binary.BigEndian.AppendUint64(b, expires)
	return append(b, key...)
}

// prove creates a compact certificate (proof of membership) for the node with the key pub.
func (i issuer) prove(pub ed25519.PublicKey, role wire.Role, site string, session wire.SessionID) []byte {
	end := uint64(i.cert.NotAfter.Unix())
	p := appendProof(nil, pub, end, ed25519.Sign(i.key, memberBytes(session, role, site, end, pub)))
	return append(p, i.warrant...)
}

// warrantFor creates a warrant: the CA's signed permission for the hub with the signing key pub to admit
// pilots to a site. Other nodes need it to verify the proofs of membership that the hub issues.
func (i issuer) warrantFor(pub ed25519.PublicKey, site string, session wire.SessionID, until time.Time) []byte {
	end := uint64(until.Unix())
	return appendProof(nil, pub, end, ed25519.Sign(i.key, warrantBytes(session, site, end, pub)))
}

func appendProof(b []byte, pub ed25519.PublicKey, end uint64, signature []byte) []byte {
	b = append(b, pub...)
	b = binary.BigEndian.AppendUint64(b, end)
	return append(b, signature...)
}

// Proof returns the node's proof of membership, a compact certificate that is sent with the messages that
// the node signs. The caller must not modify it. A renewed identity has a different proof.
func (id *Identity) Proof() []byte { return id.proof }

func verifySigned(key ed25519.PublicKey, c *wire.Card, signed []byte) error {
	if !ed25519.Verify(key, signed, c.Signature) {
		return fmt.Errorf("%w: the self-description of node %s has an invalid signature", ErrUntrusted, c.ID.Short())
	}
	return nil
}

// verifyProof verifies the compact certificate (proof of membership) in c, a node's signed description of
// itself. It returns the public key that is certified for c.ID, c.Role and c.Site, and the expiry time of
// the proof.
func (id *Identity) verifyProof(c *wire.Card) (ed25519.PublicKey, uint64, error) {
	refuse := func(why string) (ed25519.PublicKey, uint64, error) {
		return nil, 0, fmt.Errorf("%w: membership proof of node %s: %s", ErrUntrusted, c.ID.Short(), why)
	}

	authority, ok := id.ca.PublicKey.(ed25519.PublicKey)
	if !ok {
		return refuse("the session's CA has no Ed25519 key")
	}
	if len(c.Site) > wire.MaxName || c.Role < wire.RolePilot || c.Role > wire.RoleLauncher {
		return refuse("invalid role or site")
	}

	now := uint64(max(id.Now().Unix(), 0))
	by := authority
	until := uint64(1 << 63)
	switch len(c.Proof) {
	case memberSize: // the authority itself has signed the proof
	case memberSize + warrantSize:
		if c.Role != wire.RolePilot {
			return refuse("a hub cannot admit a " + c.Role.String())
		}
		key, end, signature := splitProof(c.Proof[memberSize:])
		if end < now {
			return refuse("the hub that admitted the node has an expired permission to admit pilots")
		}
		if !ed25519.Verify(authority, warrantBytes(id.Session, c.Site, end, key), signature) {
			return refuse("the admitting hub is not authorized for the node's site")
		}
		by = key
		until = end
	default:
		return refuse(fmt.Sprintf("invalid size of %d bytes", len(c.Proof)))
	}

	key, end, signature := splitProof(c.Proof)
	switch {
	case nodeIDOfKey(key) != c.ID:
		return refuse("the proof belongs to another node")
	case end < now:
		return refuse("the proof has expired")
	case !ed25519.Verify(by, memberBytes(id.Session, c.Role, c.Site, end, key), signature):
		return refuse("the proof was not signed by the session's CA or by one of its hubs")
	}
	return key, min(end, until), nil
}

func splitProof(b []byte) (key ed25519.PublicKey, end uint64, signature []byte) {
	const k = ed25519.PublicKeySize
	return b[:k:k], binary.BigEndian.Uint64(b[k:]), b[k+8 : warrantSize]
}

// checkProof verifies that the identity's proof of membership is valid and was issued for this identity.
func (id *Identity) checkProof() error {
	_, _, err := id.verifyProof(&wire.Card{ID: id.ID, Role: id.Role, Site: id.Site, Proof: id.proof})
	return err
}

// maxCachedProofs limits the entries in each of the two maps, current and old, in which a Verifier caches
// proofs of membership.
const maxCachedProofs = 256

// A Verifier verifies cards, the signed descriptions that nodes publish of themselves. It caches valid
// proofs of membership, because nodes often sign new cards with the same proof. It is not safe for
// concurrent use.
type Verifier struct {
	id           *Identity
	current, old map[proofDigest]cachedProof
}

// A proofDigest is the cache key of a node's compact certificate (proof of membership): a digest of the
// proof and of the ID, role and site that it certifies.
type proofDigest [sha256.Size]byte

type cachedProof struct {
	key [ed25519.PublicKeySize]byte
	end uint64 // expiry of the proof, in Unix seconds by the CA's clock
}

// Verifier returns a [Verifier] for the signatures of nodes in the identity's session.
func (id *Identity) Verifier() *Verifier {
	return &Verifier{id: id, current: make(map[proofDigest]cachedProof)}
}

// Verify checks c, a node's signed description of itself. It reports whether c.Signature is that node's
// signature of the bytes in signed (see [wire.Card.AppendSigned]), and whether the node is a member of the
// session with c.Role and c.Site at the CA's current time. A pilot may have been admitted by a hub of its
// own site, other nodes only by the CA. Verify checks at most three signatures.
func (v *Verifier) Verify(c *wire.Card, signed []byte) bool {
	name := proofName(c)
	known, ok := v.current[name]
	if !ok {
		if known, ok = v.old[name]; ok {
			v.cache(name, known)
		}
	}
	if !ok || known.end < uint64(max(v.id.Now().Unix(), 0)) {
		key, end, err := v.id.verifyProof(c)
		if err != nil {
			return false
		}
		known = cachedProof{[ed25519.PublicKeySize]byte(key), end}
		v.cache(name, known)
	}
	return verifySigned(known.key[:], c, signed) == nil
}

// cache stores a valid proof of membership. When the map v.current is full, it replaces v.old and a new
// map is started.
func (v *Verifier) cache(name proofDigest, known cachedProof) {
	if len(v.current) >= maxCachedProofs {
		v.old = v.current
		v.current = make(map[proofDigest]cachedProof)
	}
	v.current[name] = known
}

func proofName(c *wire.Card) proofDigest {
	b := make([]byte, 0, wire.MaxProof+64)
	b = append(b, c.ID[:]...)
	b = append(b, byte(c.Role), byte(len(c.Site)))
	b = append(b, c.Site...)
	return sha256.Sum256(append(b, c.Proof...))
}

// checkWarrant verifies that the CA has signed a hub's permission to admit pilots, and that the permission
// is for the hub's signing key pub.
func (id *Identity) checkWarrant(warrant []byte, pub ed25519.PublicKey) error {
	authority, _ := id.ca.PublicKey.(ed25519.PublicKey)
	if len(warrant) != warrantSize || len(authority) != ed25519.PublicKeySize {
		return fmt.Errorf("%w: the hub's permission to admit pilots has an invalid size of %d bytes", ErrUntrusted, len(warrant))
	}
	key, end, signature := splitProof(warrant)
	if !bytes.Equal(key, pub) || !ed25519.Verify(authority, warrantBytes(id.Session, id.Site, end, key), signature) {
		return fmt.Errorf("%w: the hub's permission to admit pilots is for another key or has no valid signature of the CA", ErrUntrusted)
	}
	return nil
}
