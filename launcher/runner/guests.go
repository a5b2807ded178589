package runner

import (
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// guestNotices tells the user when a job needs guests, and how to get them.
type guestNotices struct {
	sessionID string
	emit      func(record.EventData)

	waiting bool // the user knows that the job waits for guests
}

// announce tells the user how to get guests for a job that accepts them, unless the session has had an invitation.
func (g *guestNotices) announce(canJoin, invited bool) {
	switch {
	case !canJoin:
		g.emit(record.Warned{Text: noPublicHub()})
	case !invited:
		g.emit(record.Noted{Text: hint.Add("no guest is invited yet", g.inviteHint())})
	}
}

// reportWait emits a warning when the job begins to wait for guests. Why is nil while it does not wait. Calls must not
// overlap.
func (g *guestNotices) reportWait(why error) {
	if why != nil && !g.waiting {
		g.emit(record.Warned{Text: hint.Add("waiting for guests: "+why.Error(), g.inviteHint()), Code: record.WarnAwaitsGuests})
	}
	g.waiting = why != nil
}

func (g *guestNotices) inviteHint() string {
	return "to add a machine, run zorilla invite " + g.sessionID + " in another terminal"
}

// noPublicHub returns the warning for a job with --guests in a session that no guest can join.
func noPublicHub() string {
	return hint.Add("no guest can join, because the session has no public hub",
		"start it with --listen HOST:PORT, or with --set SITE.public=HOST:PORT")
}
