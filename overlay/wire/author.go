package wire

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
