package wire

import (
	"strconv"
	"strings"
)

// Protocol is the version of the messages in this package. The launcher starts other pilots from its own
// build, but a guest runs its owner's. A guest is therefore admitted only if both have the same version.
//
// [Join] and [Admitted] carry the version, so their encoding must never change.
const Protocol = 16

const guestPrefix = "guest-"

// AllGuests stands for the sites of all guests together. No site has this name.
const AllGuests = guestPrefix + "*"

// GuestSite returns the site name of a session's n-th guest. A guest is a machine whose owner has joined
// the session by invitation. Each guest is a site of its own.
func GuestSite(n int) string { return guestPrefix + strconv.Itoa(n) }

// IsGuest reports whether site is a name of the form that [GuestSite] returns.
func IsGuest(site string) bool {
	number, ok := strings.CutPrefix(site, guestPrefix)
	return ok && number != "" && strings.Trim(number, "0123456789") == ""
}

// A GuestKey is a secret that a guest chooses at random. It identifies the guest when it joins again as
// a new node.
type GuestKey [16]byte

// GuestJoin is the part of a [Join] that only guests send.
type GuestJoin struct {
	Protocol uint32   `cbor:"1,keyasint"`
	Version  string   `cbor:"2,keyasint,omitempty"` // the guest's version of Zorilla, for messages
	Key      GuestKey `cbor:"3,keyasint"`
	Name     string   `cbor:"4,keyasint,omitempty"` // USER@HOST, as the guest claims it
}

func (g *GuestJoin) validate() error {
	if g == nil {
		return nil
	}
	return firstError(checkText("version", g.Version, MaxName), checkText("guest's name", g.Name, MaxName))
}

// GuestAnswer is the part of an [Admitted] that only guests receive.
type GuestAnswer struct {
	Protocol uint32  `cbor:"1,keyasint"`
	Version  string  `cbor:"2,keyasint,omitempty"` // the launcher's version of Zorilla, for messages
	Inviter  string  `cbor:"3,keyasint,omitempty"` // USER@HOST, as the launcher claims it
	Refusal  Refusal `cbor:"4,keyasint,omitempty"` // zero if the guest is admitted
}

func (g *GuestAnswer) validate() error {
	if g == nil {
		return nil
	}
	return firstError(checkText("version", g.Version, MaxName), checkText("inviter's name", g.Inviter, MaxName))
}

// A Refusal is the reason why a launcher does not admit a guest.
type Refusal uint8

// The refusals. Their numbers never change.
const (
	RefusedUnknown  Refusal = iota + 1 // the launcher has issued no such invitation
	RefusedExpired                     // the invitation has expired
	RefusedUsed                        // the invitation has admitted all its guests
	RefusedRevoked                     // the invitation or the guest was revoked
	RefusedProtocol                    // launcher and guest have different values of [Protocol]
)
