package wire

import "time"

// Kinds of the link-state protocol between relaying nodes, and of the messages with which a hub and its
// pilots handle the loss of the hub.
const (
	KindLinkStates Kind = 0x58
	KindLinksHeld  Kind = 0x59
	KindAdvice     Kind = 0x5a
	KindServe      Kind = 0x5b
)

// Limits of the link-state protocol.
const (
	MaxLinks    = 256 // links that one node declares
	MaxStates   = 16  // link states in one LinkStates
	MaxHeld     = 512 // link-state announcements that one message can list or acknowledge
	MaxAdvised  = 8   // alternative hubs that a hub lists for its pilots in one [Advice] message
	MaxDeputies = 8   // pilots that a hub names as its possible replacements in one [Advice] message
)

// maxSeq limits sequence numbers, so that a node can always use a greater number than one that was forged
// in its name.
const maxSeq = 1 << 62

// LinkState is a relaying node's announcement of its links to other relaying nodes. A newer announcement
// has a greater Seq and replaces the older one completely. A signed LinkState is immutable and can be
// shared.
type LinkState struct {
	Origin    NodeID    `cbor:"1,keyasint"`
	Role      Role      `cbor:"2,keyasint"`
	Site      string    `cbor:"3,keyasint,omitempty"`
	Seq       uint64    `cbor:"4,keyasint"`           // version of the announcement, starting at 1
	Links     []HubLink `cbor:"5,keyasint,omitempty"` // the node's links to other relaying nodes, sorted by ID
	Proof     []byte    `cbor:"6,keyasint,omitempty"` // compact certificate for the fields Origin, Role and Site; not interpreted here
	Signature []byte    `cbor:"7,keyasint,omitempty"` // signature of the [LinkState.AppendSigned] bytes
}

// HubLink is a link as reported by one of its two ends.
type HubLink struct {
	ID  NodeID `cbor:"1,keyasint"`           // the other end
	RTT uint32 `cbor:"2,keyasint,omitempty"` // round-trip time over the link in microseconds; 0 means unknown
}

// Validate reports the first field that is out of its limits. It verifies no
// signature.
func (s *LinkState) Validate() error {
	switch {
	case s.Origin.IsZero():
		return invalidf("link state does not name the node that announced it")
	case s.Role < RolePilot || s.Role > RoleLauncher:
		return invalidf("link state has unknown role %d", s.Role)
	case s.Seq == 0 || s.Seq > maxSeq:
		return invalidf("link state's sequence number %d is out of range", s.Seq)
	case len(s.Proof) > MaxProof:
		return invalidf("link state's proof of %d bytes is too large", len(s.Proof))
	case len(s.Signature) != 0 && len(s.Signature) != SignatureSize:
		return invalidf("link state's signature has the wrong size: %d bytes", len(s.Signature))
	}
	return firstError(checkLinks(s.Origin, s.Links, MaxLinks), checkText("site", s.Site, MaxName))
}

// checkLinks checks a list of at most limit links of the node origin.
func checkLinks(origin NodeID, links []HubLink, limit int) error {
	if len(links) > limit {
		return invalidf("too many links of node %s: %d", origin.Short(), len(links))
	}

	var last NodeID
	for i, l := range links {
		if l.ID == origin || l.ID.Compare(last) <= 0 {
			return invalidf("link %d from %s to %s is a loop or is not sorted", i, origin.Short(), l.ID.Short())
		}
		if l.RTT > MaxRTT*1000 {
			return invalidf("round-trip time of %d microseconds is out of range", l.RTT)
		}
		last = l.ID
	}
	return nil
}

// LinkStates forwards link states. The receiver acknowledges each one in a [LinksHeld].
type LinkStates struct {
	States []*LinkState `cbor:"1,keyasint"`
}

// Kind implements [Message].
func (*LinkStates) Kind() Kind { return KindLinkStates }

// Validate implements [Message].
func (l *LinkStates) Validate() error {
	if len(l.States) == 0 || len(l.States) > MaxStates {
		return invalidf("number of link states is out of range: %d", len(l.States))
	}
	for _, s := range l.States {
		if s == nil {
			return invalidf("link state is empty")
		}
		if err := s.Validate(); err != nil {
			return err
		}
	}
	return nil
}

// Held identifies a [LinkState] that the sender has, by its author and sequence number.
type Held struct {
	Origin NodeID `cbor:"1,keyasint"`
	Seq    uint64 `cbor:"2,keyasint"`
}

// LinksHeld lists the link-state announcements that the sender has, for some or all announcing nodes.
type LinksHeld struct {
	Held []Held `cbor:"1,keyasint,omitempty"`
	// More reports that further parts of the list follow. When two nodes first meet, the part in which
	// More is false completes the list, and the sender lacks every link state that it has not named.
	More bool `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*LinksHeld) Kind() Kind { return KindLinksHeld }

// Validate implements [Message].
func (h *LinksHeld) Validate() error {
	if len(h.Held) > MaxHeld {
		return invalidf("too many sequence numbers listed: %d", len(h.Held))
	}
	for i := range h.Held {
		if h.Held[i].Origin.IsZero() || h.Held[i].Seq == 0 || h.Held[i].Seq > maxSeq {
			return invalidf("invalid sequence number %d or ID of the announcing node %s", h.Held[i].Seq, h.Held[i].Origin.Short())
		}
	}
	return nil
}

// HubHint describes a hub to a pilot that may want a link to it.
type HubHint struct {
	ID   NodeID        `cbor:"1,keyasint"`
	Site string        `cbor:"2,keyasint,omitempty"`
	RTT  time.Duration `cbor:"3,keyasint,omitempty"` // round-trip time from the sender, through hubs
	// Cuts lists the other hubs whose failure would disconnect this hub from most of the overlay.
	Cuts []NodeID `cbor:"4,keyasint,omitempty"`
}

// Advice is sent by a hub to its pilots. It lists the alternatives to use if the hub fails.
type Advice struct {
	Hubs     []HubHint `cbor:"1,keyasint,omitempty"` // other hubs, best first
	Deputies []NodeID  `cbor:"2,keyasint,omitempty"` // pilots of the site that can replace the hub, in order of preference
}

// Kind implements [Message].
func (*Advice) Kind() Kind { return KindAdvice }

// Validate implements [Message].
func (a *Advice) Validate() error {
	if len(a.Hubs) > MaxAdvised || len(a.Deputies) > MaxDeputies {
		return invalidf("hub lists too many alternative hubs (%d) or replacement pilots (%d)", len(a.Hubs), len(a.Deputies))
	}
	for i := range a.Hubs {
		h := &a.Hubs[i]
		if h.ID.IsZero() || len(h.Cuts) > MaxHops {
			return invalidf("alternative hub %s has no ID or depends on too many hubs (%d)", h.ID.Short(), len(h.Cuts))
		}
		if err := firstError(checkText("site", h.Site, MaxName), checkTime("round-trip time", h.RTT)); err != nil {
			return err
		}
	}
	return nil
}

// Serve is exchanged between the pilots of a site that has lost its hub. A pilot without a route out of
// the site asks another pilot to relay for it, and repeats the request for as long as it needs the relay.
// The answer reports whether the other pilot relays.
type Serve struct {
	Hub    NodeID `cbor:"1,keyasint"`           // the lost hub
	Term   uint32 `cbor:"2,keyasint"`           // number of the attempt to find a relay; starts at 1 and increases for each pilot that did not answer or refused
	Answer bool   `cbor:"3,keyasint,omitempty"` // this message answers a request
	Serves bool   `cbor:"4,keyasint,omitempty"` // in an answer: the sender agrees to relay for the requesting pilot
}

// Kind implements [Message].
func (*Serve) Kind() Kind { return KindServe }

// Validate implements [Message].
func (s *Serve) Validate() error {
	servesUnasked := s.Serves && !s.Answer
	if s.Hub.IsZero() || s.Term == 0 || servesUnasked {
		return invalidf("invalid relay request or answer in attempt %d to replace lost hub %s", s.Term, s.Hub.Short())
	}
	return nil
}
