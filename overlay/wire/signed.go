package wire

// A signature covers the deterministic CBOR encoding of a message, so a new field is signed by default. Each
// AppendSigned method encodes a copy of the message from which it has removed the signature itself and the
// fields that relays change. The receiver encodes the decoded message again, so it verifies the values that it
// will use, however the sender encoded them.

// appendSigned appends the encoding of v. The domain prevents a signature for one type of message from being
// valid for another.
func appendSigned(b []byte, domain string, v any) []byte {
	body, err := messages.enc.Marshal(v)
	if err != nil {
		panic("wire: encode a signed message: " + err.Error()) // unreachable: only strings and numbers
	}
	return append(append(b, domain...), body...)
}

// unsigned returns a copy of a without its signature.
func (a *Author) unsigned() *Author {
	if a == nil {
		return nil
	}
	c := *a
	c.Signature = nil
	return &c
}

// AppendSigned appends the bytes that the primary signs. They omit To and Hops, which control forwarding.
func (ad *Advert) AppendSigned(b []byte) []byte {
	c := *ad
	c.Author = ad.Author.unsigned()
	c.To = nil
	c.Hops = 0
	return appendSigned(b, "zorilla advert\x00", &c)
}

// AppendSigned appends the bytes that the primary signs. They omit Ack, which differs between receivers.
func (closed *Closed) AppendSigned(b []byte) []byte {
	c := *closed
	c.Author = closed.Author.unsigned()
	c.Ack = false
	return appendSigned(b, "zorilla closed\x00", &c)
}

// AppendSigned appends the bytes that the launcher signs.
func (m *Mandate) AppendSigned(b []byte) []byte {
	c := *m
	c.Author = m.Author.unsigned()
	return appendSigned(b, "zorilla mandate\x00", &c)
}

// AppendSigned appends the bytes that the hub signs.
func (t *Table) AppendSigned(b []byte) []byte {
	c := *t
	c.Author = t.Author.unsigned()
	return appendSigned(b, "zorilla table\x00", &c)
}

// AppendSigned appends the bytes that the origin signs.
func (n *Notice) AppendSigned(b []byte) []byte {
	c := *n
	c.Author = n.Author.unsigned()
	return appendSigned(b, "zorilla notice\x00", &c)
}

// AppendSigned appends the bytes that the origin signs.
func (s *LinkState) AppendSigned(b []byte) []byte {
	c := *s
	c.Signature = nil
	return appendSigned(b, "zorilla links\x00", &c)
}

// AppendSigned appends the bytes that the described node signs.
func (c *Card) AppendSigned(b []byte) []byte {
	card := *c
	card.Signature = nil
	return appendSigned(b, "zorilla card\x00", &card)
}
