package wire

import "slices"

// KindNotice is the kind of [Notice].
const KindNotice Kind = 0x5f

// MaxDead is the maximum number of nodes in a [Notice].
const MaxDead = 1024

// Notice announces dead nodes to the whole session. Each origin numbers its notices, starting at 1.
type Notice struct {
	Origin NodeID   `cbor:"1,keyasint"`
	Seq    uint64   `cbor:"2,keyasint"`
	Dead   []NodeID `cbor:"3,keyasint"`
	Reason Reason   `cbor:"4,keyasint,omitzero"`
	Author *Author  `cbor:"5,keyasint,omitempty"` // signature of the origin
}

// Kind implements [Message].
func (*Notice) Kind() Kind { return KindNotice }

// Validate implements [Message].
func (n *Notice) Validate() error {
	if n.Origin.IsZero() || n.Seq == 0 || n.Seq > maxSeq {
		return invalidf("notice of dead nodes has invalid sequence number %d or origin %s", n.Seq, n.Origin.Short())
	}
	if len(n.Dead) == 0 {
		return invalidf("notice of dead nodes lists no node")
	}
	return firstError(checkNodes(n.Dead, MaxDead), n.Reason.validate(MaxListedReason), n.Author.validate())
}

func checkNodes(list []NodeID, max int) error {
	if len(list) > max {
		return invalidf("list has too many nodes: %d", len(list))
	}
	if slices.ContainsFunc(list, NodeID.IsZero) {
		return invalidf("list contains a zero node ID")
	}
	return nil
}
