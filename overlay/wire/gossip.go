package wire

import "time"

// Kinds of the gossip messages, sent on links and through hubs.
const (
	KindExchange      Kind = 0x50
	KindExchangeReply Kind = 0x51
)

// Limits of the gossip protocol.
const (
	MaxEntries    = 32  // node descriptions in one message
	MaxHubs       = 2   // hubs of one node
	MaxCoordinate = 64  // bytes of a network coordinate
	MaxProof      = 256 // bytes of a proof of membership
	SignatureSize = 64  // bytes of a node's signature
)

// Card is a node's signed description of itself, for nodes that have no link to it. Once signed, it is
// immutable and can be shared. A newer description of the same node has a greater value in the Seq field.
type Card struct {
	ID         NodeID   `cbor:"1,keyasint"`
	Site       string   `cbor:"3,keyasint,omitempty"`
	Hubs       []NodeID `cbor:"4,keyasint,omitempty"` // hubs that relay to the node, best first
	Offer      Offer    `cbor:"5,keyasint"`
	Role       Role     `cbor:"2,keyasint"`
	Free       uint32   `cbor:"6,keyasint,omitempty"` // number of the node's slots that were free when it signed this description
	Coordinate []byte   `cbor:"7,keyasint,omitempty"` // encoded network coordinate; not interpreted here
	Seq        uint64   `cbor:"8,keyasint"`           // version of the node's description, starting at 1
	Proof      []byte   `cbor:"9,keyasint,omitempty"` // proves to a verifier that ID and Role belong to the session; not interpreted here
	Signature  []byte   `cbor:"10,keyasint"`          // signature of the [Card.AppendSigned] bytes
}

// Validate reports the first field that is out of its limits. It verifies
// no signature.
func (c *Card) Validate() error {
	switch {
	case c.ID.IsZero():
		return invalidf("node description has no node ID")
	case c.Role < RolePilot || c.Role > RoleLauncher:
		return invalidf("node description has unknown role %d", c.Role)
	case c.Free > c.Offer.Slots:
		return invalidf("node description has %d free slots but offers only %d", c.Free, c.Offer.Slots)
	case len(c.Coordinate) > MaxCoordinate || len(c.Proof) > MaxProof:
		return invalidf("coordinate (%d bytes) or membership proof (%d bytes) in a node description is too large", len(c.Coordinate), len(c.Proof))
	case c.Seq == 0:
		return invalidf("node description has no sequence number")
	case len(c.Signature) != SignatureSize:
		return invalidf("signature of a node description has the wrong size: %d bytes", len(c.Signature))
	}
	return firstError(checkHubs(c.ID, c.Hubs), checkText("site", c.Site, MaxName), c.Offer.Validate())
}

// An Entry is a node's signed description of itself in a gossip message, with the time since it was
// signed. It uses an age so that the hosts' clocks need not agree. The age is not signed.
type Entry struct {
	Card *Card         `cbor:"1,keyasint"`
	Age  time.Duration `cbor:"2,keyasint"`
}

// Exchange sends a peer the descriptions of some nodes that the sender knows, and requests some in return.
// The sender's own description is first.
type Exchange struct {
	Seq     uint64  `cbor:"1,keyasint"` // echoed in the reply
	Entries []Entry `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*Exchange) Kind() Kind { return KindExchange }

// Validate implements [Message].
func (e *Exchange) Validate() error { return checkEntries(e.Entries) }

// ExchangeReply answers an [Exchange] with the descriptions of some nodes. The sender's own description is
// first.
type ExchangeReply struct {
	Seq     uint64  `cbor:"1,keyasint"` // Seq of the Exchange
	Entries []Entry `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*ExchangeReply) Kind() Kind { return KindExchangeReply }

// Validate implements [Message].
func (r *ExchangeReply) Validate() error { return checkEntries(r.Entries) }

// checkEntries checks the number of entries, that each is valid, and that no node appears twice.
func checkEntries(list []Entry) error {
	if len(list) == 0 || len(list) > MaxEntries {
		return invalidf("number of gossip entries is out of range: %d", len(list))
	}
	for i := range list {
		c := list[i].Card
		if c == nil {
			return invalidf("gossip entry has no node description")
		}
		if err := firstError(c.Validate(), checkTime("age", list[i].Age)); err != nil {
			return err
		}
		for j := range i {
			if list[j].Card.ID == c.ID {
				return invalidf("gossip message lists node %s twice", c.ID.Short())
			}
		}
	}
	return nil
}
