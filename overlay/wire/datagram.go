package wire

// KindDatagram is the kind of [Datagram].
const KindDatagram Kind = 0x54

// maxBody is the maximum size of the message in a datagram, in bytes. The largest gossip message fits.
const maxBody = 32 << 10

// Datagram carries one small message between two nodes over any hubs between them, so the nodes need no
// link. It may be lost without notice.
//
// The sender is not authenticated: a link proves only which node forwarded the datagram. Therefore a
// datagram may carry only messages that are signed or harmless; see [AllowedInDatagram]. Hubs forward the body
// without decoding it.
type Datagram struct {
	Src     NodeID   `cbor:"1,keyasint"`
	SrcHubs []NodeID `cbor:"2,keyasint,omitempty"` // hubs that relay to Src, for the reply
	Dst     NodeID   `cbor:"3,keyasint"`
	Hubs    []NodeID `cbor:"4,keyasint,omitempty"` // hubs that relay to Dst, as far as Src knows
	Route   []NodeID `cbor:"5,keyasint,omitempty"` // hubs still to cross, next first; the first hub fills it in
	Hops    uint8    `cbor:"6,keyasint,omitempty"` // number of hubs that the datagram may still cross
	Body    Body     `cbor:"7,keyasint"`
}

// Kind implements [Message].
func (*Datagram) Kind() Kind { return KindDatagram }

// Validate implements [Message]. It does not decode the body.
func (d *Datagram) Validate() error {
	switch {
	case d.Src.IsZero() || d.Dst.IsZero() || d.Src == d.Dst:
		return invalidf("datagram has invalid source %s or destination %s", d.Src.Short(), d.Dst.Short())
	case d.Hops > MaxHops:
		return invalidf("datagram's hop limit %d is too high", d.Hops)
	}
	return firstError(checkHubs(d.Src, d.SrcHubs), checkHubs(d.Dst, d.Hubs), checkHubRoute(d.Route), d.Body.validate())
}

// checkHubRoute checks that a route has at most [MaxHops] hubs and no duplicates.
func checkHubRoute(route []NodeID) error {
	if len(route) > MaxHops {
		return invalidf("route of %d hubs is too long", len(route))
	}
	for i, h := range route {
		if h.IsZero() {
			return invalidf("route contains a zero node ID")
		}
		for _, other := range route[:i] {
			if other == h {
				return invalidf("route contains hub %s twice", h.Short())
			}
		}
	}
	return nil
}

// AllowedInDatagram reports whether messages of kind k may be sent in a datagram. Such messages are either signed by
// the node that they describe, or not trusted by the receiver.
func AllowedInDatagram(k Kind) bool {
	switch k {
	case KindExchange, KindExchangeReply, KindProbe, KindProbeReply, KindPlaced:
		return true
	}
	return false
}

// Body is the message in a datagram. It is encoded with the datagram, and decoded only when [Body.Message]
// is called. A Body must not be modified.
type Body struct {
	msg Message // the message itself; set only on the original sender
	raw []byte  // encoded message; set on relays and the receiver
}

// BodyOf returns a body that holds m. The kind of m must be [AllowedInDatagram].
func BodyOf(m Message) Body { return Body{msg: m} }

// Message returns the message in the body. The error matches [ErrInvalid] if the body is not a valid
// message or its kind is not [AllowedInDatagram].
func (b Body) Message() (Message, error) {
	if b.msg != nil {
		return b.msg, nil
	}
	if len(b.raw) == 0 || !AllowedInDatagram(Kind(b.raw[0])) {
		return nil, invalidf("datagram body is empty or has a kind that is not allowed")
	}
	return Decode(b.raw)
}

// Equal reports whether two bodies have the same bytes.
func (b Body) Equal(other Body) bool { return string(b.bytes()) == string(other.bytes()) }

// MarshalCBOR encodes the message and wraps it in a CBOR byte string.
func (b Body) MarshalCBOR() ([]byte, error) { return messages.enc.Marshal(b.bytes()) }

// UnmarshalCBOR stores a CBOR byte string without checking its contents.
func (b *Body) UnmarshalCBOR(in []byte) error {
	*b = Body{}
	return messages.dec.Unmarshal(in, &b.raw)
}

func (b Body) bytes() []byte {
	if b.msg != nil {
		return Encode(b.msg)
	}
	return b.raw
}

func (b Body) validate() error {
	switch {
	case b.msg == nil && (len(b.raw) == 0 || len(b.raw) > maxBody):
		return invalidf("datagram body of %d bytes is empty or too large", len(b.raw))
	case b.msg != nil && !AllowedInDatagram(b.msg.Kind()):
		return invalidf("a %v message is not allowed in a datagram", b.msg.Kind())
	}
	return nil
}
