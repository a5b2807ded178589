package wire_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestRefusedCards(t *testing.T) {
	entries := func(cards ...*wire.Card) *wire.Exchange {
		m := new(wire.Exchange)
		for _, c := range cards {
			m.Entries = append(m.Entries, wire.Entry{Card: c})
		}
		return m
	}
	with := func(f func(*wire.Card)) *wire.Exchange {
		c := card
		f(&c)
		return entries(&c)
	}
	var many []*wire.Card
	for i := range wire.MaxEntries + 1 {
		c := hubCard
		c.ID = id(byte(i + 1))
		many = append(many, &c)
	}
	for name, m := range map[string]*wire.Exchange{
		"no entry":                     entries(),
		"too many entries":             entries(many...),
		"empty entry":                  entries(nil),
		"same node twice":              entries(&card, &hubCard, &card),
		"negative age":                 {Entries: []wire.Entry{{Card: &card, Age: -1}}},
		"no identity":                  with(func(c *wire.Card) { c.ID = wire.NodeID{} }),
		"no role":                      with(func(c *wire.Card) { c.Role = 0 }),
		"unknown role":                 with(func(c *wire.Card) { c.Role = 4 }),
		"long site":                    with(func(c *wire.Card) { c.Site = strings.Repeat("s", wire.MaxName+1) }),
		"site that is not UTF-8":       with(func(c *wire.Card) { c.Site = "\xff" }),
		"too many hubs":                with(func(c *wire.Card) { c.Hubs = []wire.NodeID{id(2), id(3), id(4)} }),
		"a hub twice":                  with(func(c *wire.Card) { c.Hubs = []wire.NodeID{id(2), id(2)} }),
		"a hub without identity":       with(func(c *wire.Card) { c.Hubs = []wire.NodeID{{}} }),
		"node is its own hub":          with(func(c *wire.Card) { c.Hubs = []wire.NodeID{c.ID} }),
		"too many slots":               with(func(c *wire.Card) { c.Offer.Slots = wire.MaxSlots + 1 }),
		"more free slots than offered": with(func(c *wire.Card) { c.Free = c.Offer.Slots + 1 }),
		"long coordinate":              with(func(c *wire.Card) { c.Coordinate = make([]byte, wire.MaxCoordinate+1) }),
		"long proof":                   with(func(c *wire.Card) { c.Proof = make([]byte, wire.MaxProof+1) }),
		"no sequence number":           with(func(c *wire.Card) { c.Seq = 0 }),
		"short signature":              with(func(c *wire.Card) { c.Signature = c.Signature[1:] }),
	} {
		if err := m.Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: got error %v, want ErrInvalid", name, err)
		}
		if err := (&wire.ExchangeReply{Entries: m.Entries}).Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s, in a reply: got error %v, want ErrInvalid", name, err)
		}
	}
}

// The largest valid Exchange fits in the body of a datagram.
func TestLargestExchange(t *testing.T) {
	m := &wire.Exchange{Seq: 1 << 63}
	for i := range wire.MaxEntries {
		m.Entries = append(m.Entries, wire.Entry{Age: wire.MaxTime, Card: &wire.Card{ID: id(byte(i + 1)), Role: wire.RoleHub,
			Site: strings.Repeat("s", wire.MaxName), Hubs: []wire.NodeID{id(254), id(255)},
			Offer: wire.Offer{Slots: wire.MaxSlots, Cores: wire.MaxCores, Memory: wire.MaxBytes, Disk: wire.MaxBytes, GPUs: wire.MaxCores},
			Free:  wire.MaxSlots, Coordinate: make([]byte, wire.MaxCoordinate), Seq: 1 << 63,
			Proof: make([]byte, wire.MaxProof), Signature: make([]byte, wire.SignatureSize)}})
	}
	if b := wire.Encode(m); len(b) > 32<<10 {
		t.Errorf("encoding has %d bytes, want at most 32 KiB", len(b))
	}
}
