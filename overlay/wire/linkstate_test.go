package wire_test

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// numbered returns n identities in ascending order.
func numbered(n int) []wire.NodeID {
	list := make([]wire.NodeID, n)
	for i := range list {
		binary.BigEndian.PutUint32(list[i][:], uint32(i+1))
	}
	return list
}

func hubLinks(n int) []wire.HubLink {
	var list []wire.HubLink
	for _, id := range numbered(n) {
		list = append(list, wire.HubLink{ID: id, RTT: wire.MaxRTT * 1000})
	}
	return list
}

func TestRefusedLinkState(t *testing.T) {
	t.Parallel()
	good := wire.LinkState{Origin: id(200), Role: wire.RoleHub, Seq: 1, Links: hubLinks(2)}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for name, spoil := range map[string]func(*wire.LinkState){
		"no origin":                func(s *wire.LinkState) { s.Origin = wire.NodeID{} },
		"no role":                  func(s *wire.LinkState) { s.Role = 0 },
		"no sequence number":       func(s *wire.LinkState) { s.Seq = 0 },
		"sequence number too high": func(s *wire.LinkState) { s.Seq = 1<<62 + 1 },
		"too many links":           func(s *wire.LinkState) { s.Links = hubLinks(wire.MaxLinks + 1) },
		"links out of order":       func(s *wire.LinkState) { s.Links[0], s.Links[1] = s.Links[1], s.Links[0] },
		"a link twice":             func(s *wire.LinkState) { s.Links[1] = s.Links[0] },
		"link to the zero ID":      func(s *wire.LinkState) { s.Links[0].ID = wire.NodeID{} },
		"a link to itself":         func(s *wire.LinkState) { s.Links[1].ID = s.Origin },
		"round-trip time too high": func(s *wire.LinkState) { s.Links[0].RTT++ },
		"long proof":               func(s *wire.LinkState) { s.Proof = make([]byte, wire.MaxProof+1) },
		"short signature":          func(s *wire.LinkState) { s.Signature = make([]byte, wire.SignatureSize-1) },
		"long site":                func(s *wire.LinkState) { s.Site = strings.Repeat("s", wire.MaxName+1) },
	} {
		s := good
		s.Links = slices.Clone(good.Links)
		spoil(&s)
		if err := (&wire.LinkStates{States: []*wire.LinkState{&good, &s}}).Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: got error %v, want ErrInvalid", name, err)
		}
	}
}

func TestRefusedLivenessAndRouting(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]wire.Message{
		"notice without origin":     &wire.Notice{Seq: 1, Dead: numbered(1)},
		"notice without number":     &wire.Notice{Origin: id(1), Dead: numbered(1)},
		"nobody dead":               &wire.Notice{Origin: id(1), Seq: 1},
		"too many dead":             &wire.Notice{Origin: id(1), Seq: 1, Dead: numbered(wire.MaxDead + 1)},
		"dead node with a zero ID":  &wire.Notice{Origin: id(1), Seq: 1, Dead: make([]wire.NodeID, 1)},
		"a long reason":             &wire.Notice{Origin: id(1), Seq: 1, Dead: numbered(1), Reason: largestReason(wire.MaxListedReason + 1)},
		"a negative period":         &wire.Ping{Period: -1},
		"too many held link states": &wire.LinksHeld{Held: make([]wire.Held, wire.MaxHeld+1)},
		"no link state":             &wire.LinkStates{},
		"nil link state":            &wire.LinkStates{States: []*wire.LinkState{nil}},
		"too many hubs":             &wire.Advice{Hubs: make([]wire.HubHint, wire.MaxAdvised+1)},
		"too many deputies":         &wire.Advice{Deputies: numbered(wire.MaxDeputies + 1)},
		"a hub without identity":    &wire.Advice{Hubs: make([]wire.HubHint, 1)},
		"a negative round trip":     &wire.Advice{Hubs: []wire.HubHint{{ID: id(1), RTT: -1}}},
		"no term":                   &wire.Serve{Hub: id(1)},
		"no lost hub":               &wire.Serve{Term: 1},
		"Serves set in a request":   &wire.Serve{Hub: id(1), Term: 1, Serves: true},
	} {
		if err := m.Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: got error %v, want ErrInvalid", name, err)
		}
	}
}

// The largest valid messages of the routing and liveness protocols fit in a frame.
func TestLargestOverlay(t *testing.T) {
	t.Parallel()
	state := &wire.LinkState{Origin: id(200), Role: wire.RoleHub, Site: strings.Repeat("s", wire.MaxName), Seq: 1 << 62, Links: hubLinks(wire.MaxLinks),
		Proof: make([]byte, wire.MaxProof), Signature: make([]byte, wire.SignatureSize)}
	var held []wire.Held
	for _, id := range numbered(wire.MaxHeld) {
		held = append(held, wire.Held{Origin: id, Seq: 1 << 62})
	}
	hint := wire.HubHint{ID: id(1), Site: strings.Repeat("s", wire.MaxName), RTT: wire.MaxTime, Cuts: numbered(wire.MaxHops)}
	for _, m := range []wire.Message{
		&wire.LinkStates{States: slices.Repeat([]*wire.LinkState{state}, wire.MaxStates)},
		&wire.LinksHeld{Held: held, More: true},
		&wire.Advice{Hubs: slices.Repeat([]wire.HubHint{hint}, wire.MaxAdvised), Deputies: numbered(wire.MaxDeputies)},
		&wire.Notice{Origin: id(1), Seq: 1 << 62, Dead: numbered(wire.MaxDead), Reason: largestReason(wire.MaxListedReason)},
	} {
		if err := m.Validate(); err != nil {
			t.Errorf("%T should be valid: %v", m, err)
			continue
		}
		if _, err := wire.Decode(wire.Encode(m)); err != nil { // Encode panics if the message is too large
			t.Errorf("%T: %v", m, err)
		}
	}
}
