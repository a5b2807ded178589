package ca

import (
	"encoding/json"
	"fmt"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// savedGuests is a [GuestList] with its secrets.
type savedGuests struct {
	Invited []savedInvited
	Guests  []savedGuest
}

type savedInvited struct {
	Invited
	Secret InvitationSecret
}

type savedGuest struct {
	Guest
	Key wire.GuestKey
}

// Save returns the invitations and guests for [GuestList.Restore]. The result is secret.
func (l *GuestList) Save() ([]byte, error) {
	var saved savedGuests
	invited, guests := l.List()
	for _, i := range invited {
		saved.Invited = append(saved.Invited, savedInvited{i, i.secret})
	}
	for _, g := range guests {
		saved.Guests = append(saved.Guests, savedGuest{g, g.key})
	}
	return json.Marshal(saved)
}

// Restore fills an empty list with the invitations and guests of an earlier launcher of the session.
func (l *GuestList) Restore(data []byte) error {
	var saved savedGuests
	if err := json.Unmarshal(data, &saved); err != nil {
		return fmt.Errorf("read the list of guests: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, i := range saved.Invited {
		i.secret = i.Secret
		l.invited = append(l.invited, &i.Invited)
	}
	for _, g := range saved.Guests {
		g.key = g.Key
		l.guests = append(l.guests, &g.Guest)
	}
	return nil
}
