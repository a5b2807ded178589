package wire

import (
	"bytes"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"fmt"
	"strings"
)

// NodeID identifies a node. It is the first 16 bytes of the SHA-256 digest of the node's public key (PKIX
// form), so a node cannot take another node's identity.
type NodeID [16]byte

// NodeIDOf returns the identity that belongs to a public key in PKIX form.
func NodeIDOf(pkix []byte) NodeID {
	sum := sha256.Sum256(pkix)
	return NodeID(sum[:16])
}

// String returns the identity as 32 hexadecimal digits.
func (id NodeID) String() string { return hex.EncodeToString(id[:]) }

// Short returns the first eight digits, for logs and displays.
func (id NodeID) Short() string { return hex.EncodeToString(id[:4]) }

// IsZero reports whether the identity is unset.
func (id NodeID) IsZero() bool { return id == NodeID{} }

// Compare orders identities.
func (id NodeID) Compare(other NodeID) int { return bytes.Compare(id[:], other[:]) }

// JobID is the globally unique identity of a job: 16 random bytes.
type JobID [16]byte

// String returns the identity as 32 hexadecimal digits.
func (id JobID) String() string { return hex.EncodeToString(id[:]) }

// Short returns the first eight digits, for logs and displays.
func (id JobID) Short() string { return hex.EncodeToString(id[:4]) }

// Compare orders identities.
func (id JobID) Compare(other JobID) int { return strings.Compare(string(id[:]), string(other[:])) }

// Digest is a BLAKE3-256 digest.
type Digest [32]byte

// String returns the digest as 64 hexadecimal digits.
func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// IsZero reports whether the digest is unset.
func (d Digest) IsZero() bool { return d == Digest{} }

// MarshalBinary returns the digest's bytes.
func (d Digest) MarshalBinary() ([]byte, error) { return d[:], nil }

// UnmarshalBinary sets d from its 32 bytes. It saves the decoder a reflective call per byte, which matters
// because manifests consist mostly of digests.
func (d *Digest) UnmarshalBinary(b []byte) error {
	if len(b) != len(d) {
		return invalidf("digest has the wrong size: %d bytes", len(b))
	}
	*d = Digest(b)
	return nil
}

// SessionID names a session: eight characters of [a-z2-7], usable as a host
// label, a file name and a run's name.
type SessionID string

var sessionEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// SessionIDOf makes a session name from five random bytes.
func SessionIDOf(random [5]byte) SessionID {
	return SessionID(strings.ToLower(sessionEncoding.EncodeToString(random[:])))
}

// Validate returns an error if s is not a well-formed session name.
func (s SessionID) Validate() error {
	if len(s) != 8 {
		return fmt.Errorf("invalid session name %q: want eight characters of a-z and 2-7", string(s))
	}
	for _, c := range s {
		isLetter := c >= 'a' && c <= 'z'
		isDigit := c >= '2' && c <= '7'
		if !isLetter && !isDigit {
			return fmt.Errorf("invalid session name %q: want eight characters of a-z and 2-7", string(s))
		}
	}
	return nil
}

// Role determines what a node may do in a session. The launcher or hub that admits the node writes the
// role into its certificate.
type Role uint8

// The roles.
const (
	RolePilot    Role = 1 // offers slots
	RoleHub      Role = 2 // relays for others and admits pilots of its site
	RoleLauncher Role = 3 // holds the user's logins and the session's CA
)

func (r Role) String() string {
	switch r {
	case RolePilot:
		return "pilot"
	case RoleHub:
		return "hub"
	case RoleLauncher:
		return "launcher"
	}
	return "invalid"
}

// ParseRole is the inverse of String.
func ParseRole(s string) (Role, error) {
	for _, r := range []Role{RolePilot, RoleHub, RoleLauncher} {
		if r.String() == s {
			return r, nil
		}
	}
	return 0, fmt.Errorf("invalid role %q", s)
}

// MarshalText returns the name of the role, which is its JSON form. The zero Role has an empty name.
func (r Role) MarshalText() ([]byte, error) {
	if r == 0 {
		return nil, nil
	}
	return []byte(r.String()), nil
}

// UnmarshalText is the inverse of MarshalText.
func (r *Role) UnmarshalText(text []byte) (err error) {
	if len(text) == 0 {
		*r = 0
		return nil
	}
	*r, err = ParseRole(string(text))
	return err
}

// Address locates a node by its identity and the hubs that relay to it. Nodes need no complete member
// list: a sender is given the address of its target, and only hubs know the routes between hubs.
type Address struct {
	ID   NodeID   `cbor:"1,keyasint"`
	Hubs []NodeID `cbor:"2,keyasint,omitempty"` // hubs that relay to the node, best first; a hub's own address may have none
}

// Validate reports the first field that is out of its limits.
func (a *Address) Validate() error {
	if a.ID.IsZero() {
		return invalidf("address has no node ID")
	}
	return checkHubs(a.ID, a.Hubs)
}

// Path describes how two nodes with a link are connected.
type Path uint8

// The kinds of connection between two nodes.
const (
	PathUnknown      Path = 0
	PathLocal        Path = 1 // a socket on one machine
	PathDirect       Path = 2 // one node dialled the other
	PathReverse      Path = 3 // direct, but dialled by the target node
	PathSimultaneous Path = 4 // both nodes dialled at the same time
	PathSSH          Path = 5 // through an SSH login
	PathRouted       Path = 6 // through hubs
)

// String returns the name of the path, such as "direct".
func (p Path) String() string {
	names := [...]string{"unknown", "local", "direct", "reverse", "simultaneous", "ssh", "routed"}
	if int(p) < len(names) {
		return names[p]
	}
	return names[0]
}

// Locality is a node's site and the hubs that relay to it. Nodes use it to find nearby peers. A Locality
// is shared once it has been sent or received, and must not be modified afterwards.
type Locality struct {
	Site string   `cbor:"1,keyasint,omitempty"`
	Hubs []NodeID `cbor:"2,keyasint,omitempty"` // hubs that relay to the node, best first
}

// validate checks the limits of a node's locality. nil means unknown and is valid.
func (l *Locality) validate(of NodeID) error {
	if l == nil {
		return nil
	}
	return firstError(checkText("site", l.Site, MaxName), checkHubs(of, l.Hubs))
}

// checkHubs checks that a node has at most [MaxHubs] hubs, that they are distinct, and that none is the
// node itself.
func checkHubs(of NodeID, hubs []NodeID) error {
	if len(hubs) > MaxHubs {
		return invalidf("node lists too many hubs: %d", len(hubs))
	}
	for i, h := range hubs {
		repeated := i > 0 && h == hubs[0]
		if h.IsZero() || h == of || repeated {
			return invalidf("hub %s of node %s is zero, repeated or the node itself", h.Short(), of.Short())
		}
	}
	return nil
}
