package ca

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// MaxGuests limits the guests that the invitations of one session can admit together.
const MaxGuests = 4096

// A GuestList holds a session's invitations and the guests that they have admitted. [Signer.AdmitGuests]
// puts it to use. Its methods are safe for concurrent use. Its fields must be set before the first use.
type GuestList struct {
	Inviter string // USER@HOST of the launcher, which guests are shown
	Version string // the launcher's version of Zorilla

	// Admitted, if not nil, is called before a guest gets its certificate. If the guest has joined before
	// as another node, replaced is that node. Calls may be concurrent.
	Admitted func(g Guest, replaced wire.NodeID)

	mu      sync.Mutex
	invited []*Invited
	guests  []*Guest
}

// Invited is the state of one invitation.
type Invited struct {
	ID      string
	Count   int // the number of guests that it may admit
	Used    int // the number of guests that it has admitted
	Expires time.Time
	Revoked bool

	secret InvitationSecret
}

// A Guest is a machine that an invitation has admitted.
type Guest struct {
	Site       string      // see [wire.GuestSite]
	Name       string      // USER@HOST, as the guest claims it; not safe to print
	Invitation string      // the ID of its invitation
	Node       wire.NodeID // the guest's newest node
	Returns    uint32      // how often a new node has replaced the previous one
	Revoked    bool

	key wire.GuestKey
}

// Expulsion returns the order that shuts out the guest's invalid nodes. It reports false if there are none.
func (g Guest) Expulsion() (wire.Expulsion, bool) {
	if g.Revoked {
		return wire.Revocation(g.Site), true
	}
	return wire.Expulsion{Site: g.Site, Except: g.Node, Serial: g.Returns}, g.Returns > 0
}

// Invite adds an invitation that admits count guests until it expires, and returns its secret. Guests
// that have joined can stay, and can join again, after that time.
func (l *GuestList) Invite(count int, expires time.Time) (InvitationSecret, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	left := MaxGuests - len(l.guests)
	for _, i := range l.invited {
		if !i.Revoked && time.Now().Before(i.Expires) {
			left -= i.Count - i.Used
		}
	}
	switch {
	case len(l.invited) >= maxTokens:
		return InvitationSecret{}, fmt.Errorf("a session can issue at most %d invitations", maxTokens)
	case count < 1 || count > left:
		return InvitationSecret{}, fmt.Errorf("cannot invite %d guests: the session has room for %d more", count, left)
	}

	// Drop the monotonic reading, which stops while a laptop sleeps.
	i := &Invited{Count: count, Expires: expires.Round(0)}
	rand.Read(i.secret[:])
	i.ID = i.secret.ID()
	l.invited = append(l.invited, i)
	return i.secret, nil
}

// Revoke revokes a guest by its site name, or an invitation and all its guests by the invitation's ID. It
// returns the revoked guests, and reports whether the name is known. The caller must remove their nodes.
func (l *GuestList) Revoke(name string) (revoked []Guest, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.invitation(name); i != nil {
		i.Revoked = true
		known = true
	}
	for _, g := range l.guests {
		if g.Site == name || g.Invitation == name {
			g.Revoked = true
			known = true
			revoked = append(revoked, *g)
		}
	}
	return revoked, known
}

// List returns all invitations and guests, oldest first.
func (l *GuestList) List() (invited []Invited, guests []Guest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, i := range l.invited {
		invited = append(invited, *i)
	}
	for _, g := range l.guests {
		guests = append(guests, *g)
	}
	return invited, guests
}

// Invitations returns all invitations, oldest first.
func (l *GuestList) Invitations() (invited []Invited) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, i := range l.invited {
		invited = append(invited, *i)
	}
	return invited
}

// invitation returns the invitation with the given ID, or nil. The caller holds l.mu.
func (l *GuestList) invitation(id string) *Invited {
	if n := slices.IndexFunc(l.invited, func(i *Invited) bool { return i.ID == id }); n >= 0 {
		return l.invited[n]
	}
	return nil
}

// redeem admits node as a guest, if the function matches accepts the secret of the request's invitation.
// It also returns the guest's previous node, if that is a different one.
func (l *GuestList) redeem(req *wire.Join, node wire.NodeID, matches func(secret []byte) bool) (_ Guest, replaced wire.NodeID, _ wire.Refusal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.invitation(req.Token)
	if i == nil || !matches(i.secret[:]) {
		return Guest{}, replaced, wire.RefusedUnknown
	}

	n := slices.IndexFunc(l.guests, func(g *Guest) bool {
		return g.Invitation == i.ID && subtle.ConstantTimeCompare(g.key[:], req.Guest.Key[:]) == 1
	})
	switch {
	case i.Revoked || (n >= 0 && l.guests[n].Revoked):
		return Guest{}, replaced, wire.RefusedRevoked
	case req.Guest.Protocol != wire.Protocol:
		return Guest{}, replaced, wire.RefusedProtocol
	case n >= 0:
		g := l.guests[n]
		if g.Node != node {
			replaced = g.Node
			g.Node = node
			g.Returns++
		}
		return *g, replaced, 0
	case i.Used >= i.Count:
		return Guest{}, replaced, wire.RefusedUsed
	case time.Now().After(i.Expires):
		return Guest{}, replaced, wire.RefusedExpired
	}

	i.Used++
	g := &Guest{Site: wire.GuestSite(len(l.guests) + 1), Name: req.Guest.Name, Invitation: i.ID, Node: node, key: req.Guest.Key}
	l.guests = append(l.guests, g)
	return *g, replaced, 0
}

// AdmitGuests makes s admit the guests of a list. Only a launcher's signer may be given one.
func (s *Signer) AdmitGuests(list *GuestList) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.guests = list
}

// redeemInvitation is [Signer.redeem] for a guest. It also returns the guest's part of the answer.
func (s *Signer) redeemInvitation(req *wire.Join, node wire.NodeID, matches func(secret []byte) bool) (Token, *wire.GuestAnswer, error) {
	s.mu.Lock()
	list := s.guests
	s.mu.Unlock()
	if list == nil {
		list = new(GuestList)
	}
	g, replaced, refusal := list.redeem(req, node, matches)
	answer := &wire.GuestAnswer{Protocol: wire.Protocol, Refusal: refusal}
	if refusal != wire.RefusedUnknown { // a stranger learns nothing about the launcher
		answer.Version = list.Version
		answer.Inviter = list.Inviter
	}
	if refusal != 0 {
		return Token{}, nil, &GuestError{*answer}
	}
	if list.Admitted != nil {
		list.Admitted(g, replaced)
	}
	return Token{Role: wire.RolePilot, Site: g.Site}, answer, nil
}

// A GuestError reports that a launcher has refused a guest. It matches [ErrRefused].
type GuestError struct{ wire.GuestAnswer }

func (e *GuestError) Error() string {
	switch e.Refusal {
	case wire.RefusedUnknown:
		return "the session does not know this token"
	case wire.RefusedExpired:
		return "the token has expired"
	case wire.RefusedUsed:
		return "the token has already been used"
	case wire.RefusedRevoked:
		return "the invitation was revoked"
	case wire.RefusedProtocol:
		return fmt.Sprintf("the session runs zorilla %.64q with protocol version %d, but this zorilla has version %d", e.Version, e.Protocol, wire.Protocol)
	}
	return "the session has refused this machine"
}

// Is reports whether target is [ErrRefused].
func (e *GuestError) Is(target error) bool { return target == ErrRefused }

// checkGuest returns an error unless a launcher has admitted this node as a guest. A hostile launcher
// could otherwise give a guest the role of a hub, or a site name that exempts it from the rules for guests.
func checkGuest(id *Identity, answer *wire.GuestAnswer) error {
	switch {
	case answer == nil || id.Role != wire.RolePilot || !wire.IsGuest(id.Site):
		return fmt.Errorf("%w: the launcher did not admit this machine as a guest", ErrUntrusted)
	case answer.Protocol != wire.Protocol:
		return &GuestError{wire.GuestAnswer{Protocol: answer.Protocol, Version: answer.Version, Refusal: wire.RefusedProtocol}}
	}
	return nil
}
