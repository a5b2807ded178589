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

func subjects(n int) []wire.Subject {
	var list []wire.Subject
	for _, id := range numbered(n) {
		list = append(list, wire.Subject{ID: id, Incarnation: 1<<32 - 1})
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
	notice := func(n wire.Notice) *wire.Notices {
		if n.Seq == 0 {
			n.Origin, n.Seq = id(1), 1
		}
		return &wire.Notices{List: []*wire.Notice{&n}}
	}
	for name, m := range map[string]wire.Message{
		"health out of range":              &wire.Beat{Health: wire.MaxHealth + 1},
		"inquiry without subjects":         &wire.Inquiry{Seq: 1},
		"inquiry with a zero ID":           &wire.Inquiry{Subjects: make([]wire.Subject, 1)},
		"a long inquiry":                   &wire.Inquiry{Subjects: subjects(wire.MaxInquired + 1)},
		"a long finding":                   &wire.Finding{Silent: numbered(wire.MaxInquired + 1)},
		"finding with a zero ID":           &wire.Finding{NoRoute: make([]wire.NodeID, 1)},
		"finding with health out of range": &wire.Finding{Health: wire.MaxHealth + 1},
		"no notice":                        &wire.Notices{},
		"an empty notice":                  &wire.Notices{List: []*wire.Notice{nil}},
		"too many notices":                 &wire.Notices{List: make([]*wire.Notice, wire.MaxNotices+1)},
		"notice without origin":            notice(wire.Notice{Seq: 1}),
		"too many dead":                    notice(wire.Notice{Dead: numbered(wire.MaxSubjects + 1)}),
		"too many suspects":                notice(wire.Notice{Suspects: subjects(wire.MaxSubjects + 1)}),
		"dead node with a zero ID":         notice(wire.Notice{Dead: make([]wire.NodeID, 1)}),
		"a long reason":                    notice(wire.Notice{Reason: largestReason(wire.MaxReason + 1)}),
		"too many nodes in all notices": &wire.Notices{List: slices.Repeat([]*wire.Notice{{Origin: id(1), Seq: 1,
			Dead: numbered(wire.MaxSubjects)}}, 5)},
		"held notice without origin": &wire.Notices{Held: []wire.Held{{Seq: 1}}},
		"held notice without number": &wire.Notices{Held: []wire.Held{{Origin: id(1)}}},
		"too many held link states":  &wire.LinksHeld{Held: make([]wire.Held, wire.MaxHeld+1)},
		"no link state":              &wire.LinkStates{},
		"nil link state":             &wire.LinkStates{States: []*wire.LinkState{nil}},
		"too many hubs":              &wire.Advice{Hubs: make([]wire.HubHint, wire.MaxAdvised+1)},
		"too many deputies":          &wire.Advice{Deputies: numbered(wire.MaxDeputies + 1)},
		"a hub without identity":     &wire.Advice{Hubs: make([]wire.HubHint, 1)},
		"a negative round trip":      &wire.Advice{Hubs: []wire.HubHint{{ID: id(1), RTT: -1}}},
		"no term":                    &wire.Serve{Hub: id(1)},
		"no lost hub":                &wire.Serve{Term: 1},
		"Serves set in a request":    &wire.Serve{Hub: id(1), Term: 1, Serves: true},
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
	reason := largestReason(wire.MaxReason)
	notices := slices.Repeat([]*wire.Notice{{Origin: id(1), Seq: 1 << 62, Reason: reason}}, wire.MaxNotices)
	notices[0] = &wire.Notice{Origin: id(1), Seq: 1 << 62, Reason: reason, Suspects: subjects(wire.MaxSubjects), Clears: subjects(wire.MaxSubjects),
		Dead: numbered(wire.MaxSubjects), By: numbered(wire.MaxSubjects)}
	hint := wire.HubHint{ID: id(1), Site: strings.Repeat("s", wire.MaxName), RTT: wire.MaxTime, Cuts: numbered(wire.MaxHops)}
	for _, m := range []wire.Message{
		&wire.LinkStates{States: slices.Repeat([]*wire.LinkState{state}, wire.MaxStates)},
		&wire.LinksHeld{Held: held, More: true},
		&wire.Advice{Hubs: slices.Repeat([]wire.HubHint{hint}, wire.MaxAdvised), Deputies: numbered(wire.MaxDeputies)},
		&wire.Inquiry{Seq: 1 << 63, Subjects: subjects(wire.MaxInquired)},
		&wire.Finding{Seq: 1 << 63, Alive: subjects(wire.MaxInquired), Silent: numbered(wire.MaxInquired), NoRoute: numbered(wire.MaxInquired), Health: wire.MaxHealth},
		&wire.Notices{List: notices, Held: held},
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
