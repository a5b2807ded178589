package wire

import "math"

// MaxExpulsions limits the entries of one [Expel] message.
const MaxExpulsions = 256

// An Expulsion shuts the earlier nodes of a guest out of the session, although their certificates are still
// valid.
type Expulsion struct {
	Site   string `cbor:"1,keyasint"`
	Except NodeID `cbor:"2,keyasint,omitzero"` // the guest's only valid node; zero if the guest is revoked
	Serial uint32 `cbor:"3,keyasint"`          // of two expulsions for one site, the one with the higher number applies
}

// Revocation returns the final expulsion of a guest.
func Revocation(site string) Expulsion { return Expulsion{Site: site, Serial: math.MaxUint32} }

// Reason returns why the nodes are expelled.
func (e Expulsion) Reason() Reason {
	if e.Except.IsZero() {
		return Reason{Code: ReasonRevoked}
	}
	return Reason{Code: ReasonReplaced}
}

// Expel tells a hub or pilot which nodes of guests it must refuse. A launcher sends it, and hubs forward it
// to their pilots.
type Expel struct {
	List []Expulsion `cbor:"1,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Expel) Kind() Kind { return KindExpel }

// Validate implements [Message].
func (e *Expel) Validate() error {
	if len(e.List) > MaxExpulsions {
		return invalidf("too many expelled guests: %d", len(e.List))
	}
	for _, x := range e.List {
		if len(x.Site) > MaxName || !IsGuest(x.Site) {
			return invalidf("expelled site %.32q is not a guest", x.Site)
		}
	}
	return nil
}
