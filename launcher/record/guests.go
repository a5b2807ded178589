package record

import "time"

// Guests lists the invitations of a session and the guests that they have admitted, oldest first.
type Guests struct {
	Invitations []Invitation `json:"invitations"`
	Guests      []Guest      `json:"guests"`
}

// An Invitation describes a token of "zorilla invite", without its secret.
type Invitation struct {
	ID      string          `json:"id"`
	State   InvitationState `json:"state"`
	Count   int             `json:"count"` // number of guests that the token may admit
	Used    int             `json:"used"`  // number of guests that it has admitted
	Expires time.Time       `json:"expires"`
}

// InvitationState is the state of an [Invitation].
type InvitationState string

// The states of an invitation. Only an open invitation admits new guests.
const (
	InvitationOpen    InvitationState = "open"
	InvitationUsed    InvitationState = "used"
	InvitationExpired InvitationState = "expired"
	InvitationRevoked InvitationState = "revoked"
)

// A Token is a new invitation with its secret text. It must not be written to a log or a record.
type Token struct {
	Invitation
	Text string   `json:"token"`
	Hubs []string `json:"hubs"` // the addresses in the text, as HOST:PORT
}

// A Guest is a machine whose owner has joined the session by invitation.
type Guest struct {
	Site       string    `json:"site"`
	Name       string    `json:"name"`       // USER@HOST, as the guest claims it
	Invitation string    `json:"invitation"` // the ID of its invitation
	State      SiteState `json:"state"`
	Slots      int       `json:"slots"`
	Platform   string    `json:"platform,omitempty"`
}
