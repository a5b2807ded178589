package wire

import "crypto/sha256"

// Author identifies and authenticates the node that wrote a relayed message. The receiver verifies the
// signature for the node ID in the message; see [Author.Card]. A relay can drop the message, but can
// change only the fields that are meant for relays.
type Author struct {
	Role      Role   `cbor:"1,keyasint"`
	Site      string `cbor:"2,keyasint,omitempty"`
	Proof     []byte `cbor:"3,keyasint,omitempty"` // compact certificate of the author's membership of the session, as in [Card]
	Signature []byte `cbor:"4,keyasint,omitempty"` // signature of the message's AppendSigned bytes
}

// Card returns the author as a signed node description (a [Card]), the form in which package ca verifies
// signatures. Only the identity, role, site, proof of membership and signature are set.
func (a *Author) Card(id NodeID) *Card {
	return &Card{ID: id, Role: a.Role, Site: a.Site, Proof: a.Proof, Signature: a.Signature}
}

// validate accepts nil, because the receiver decides whether a signature is required.
func (a *Author) validate() error {
	switch {
	case a == nil:
		return nil
	case a.Role < RolePilot || a.Role > RoleLauncher:
		return invalidf("author has unknown role %d", a.Role)
	case len(a.Proof) > MaxProof || len(a.Signature) != SignatureSize:
		return invalidf("the sender's membership proof (%d bytes) or signature (%d bytes) has an invalid size", len(a.Proof), len(a.Signature))
	}
	return checkText("author's site", a.Site, MaxName)
}

// Mandate is a launcher's signed permission for another node to manage a job. A pilot accepts work only
// from a launcher or from the node that such a permission names.
type Mandate struct {
	Node    NodeID   `cbor:"1,keyasint"` // the node that may manage the job
	Job     JobID    `cbor:"2,keyasint"`
	Program [32]byte `cbor:"3,keyasint"` // [Program.Sum] of the only program that the workers may run
	Size    uint32   `cbor:"4,keyasint"` // maximum number of workers of the job
	Until   int64    `cbor:"5,keyasint"` // expiry in Unix seconds, by the clock of the session's CA
	By      NodeID   `cbor:"6,keyasint"` // the launcher that issued the permission
	Author  *Author  `cbor:"7,keyasint"` // the launcher's signature

	// The following fields are set only for a manager: a hub that manages a sweep at its own site while
	// the launcher is away.
	Site   string `cbor:"8,keyasint,omitempty"`  // the only site whose nodes accept work from the authorized hub
	Place  uint8  `cbor:"9,keyasint,omitempty"`  // position of the hub in the order in which the site's hubs take over the job, starting at 1
	Pilots uint32 `cbor:"10,keyasint,omitempty"` // number of pilots that the authorized hub may submit to the site's scheduler
}

// ForSite reports whether m is non-nil and authorizes a hub to manage a sweep at its own site only.
func (m *Mandate) ForSite() bool { return m != nil && m.Site != "" }

func (m *Mandate) validate() error {
	switch {
	case m == nil:
		return nil
	case m.Node.IsZero() || m.By.IsZero() || m.Size == 0 || m.Size > MaxRanks || m.Until < 0:
		return invalidf("permission for node %s to manage a job of %d workers has a missing or out-of-range field", m.Node.Short(), m.Size)
	case m.ForSite() != (m.Place > 0) || m.Place > MaxManagers:
		return invalidf("permission to manage a job has invalid takeover position %d for site %.64q", m.Place, m.Site)
	}
	return firstError(checkText("site", m.Site, MaxName), m.Author.validate())
}

// Sum returns the SHA-256 digest by which a launcher's signed permission (a [Mandate]) identifies the
// program. It covers the command, the environment, the files and how they are handled. It omits the
// Holders field, the nodes that have the files, which changes while a job runs.
func (p *Program) Sum() [32]byte {
	fixed := *p
	fixed.Holders = nil
	b, err := messages.enc.Marshal(&fixed)
	if err != nil {
		panic("wire: encode a program: " + err.Error()) // unreachable: only strings and numbers
	}
	return sha256.Sum256(b)
}
