package member

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A guest only works for jobs. It takes no part in gossip, routing, the tables of free slots or the detection
// of other nodes' failures. It therefore learns nothing about other sites from them, and no other node
// depends on it.

// isGuest reports whether the peer is a guest.
func (l *Link) isGuest() bool { return wire.IsGuest(l.Peer.Site) }

// acceptsFromGuest reports whether a node handles the message m if it comes from a guest. A new kind of
// message is ignored until it is listed here.
func acceptsFromGuest(m wire.Message) bool {
	switch m.(type) {
	case *wire.Hello, *wire.Welcome, *wire.Ping, *wire.Pong, *wire.Leave:
		return true
	case *wire.Claim, *wire.Release, *wire.Report, *wire.TaskReport, *wire.Ack, *wire.Rejoin, *wire.MembershipRequests:
		return true
	}
	return false
}

// forGuest returns the part of the message m that a guest may see, or nil.
func forGuest(m wire.Message) wire.Message {
	switch m := m.(type) {
	case *wire.Advert:
		if closedToGuests(m) {
			return nil
		}
	case *wire.Welcome:
		return &wire.Welcome{Adverts: slices.DeleteFunc(slices.Clone(m.Adverts), closedToGuests), Quiet: m.Quiet}
	case *wire.Advice, *wire.Datagram, *wire.Exchange, *wire.Probe, *wire.Placed, *wire.Notice:
		return nil
	}
	return m
}

func closedToGuests(ad *wire.Advert) bool { return !ad.Needs.Guests }

// maxGuestText limits the bytes in the host name and platform of a guest.
const maxGuestText = 64

// plainGuest returns the description of a guest with texts that are safe in terminals, tables and lists of
// hosts, and without the fields that describe the pilots of the user's own sites.
func plainGuest(p wire.Peer) wire.Peer {
	p.Name = plainText(p.Name, "._")
	p.Platform = plainText(p.Platform, "/")
	p.Job = ""
	p.Part = 0
	p.Start = 0
	return p
}

// plainText replaces all characters except ASCII letters, digits and those in also by hyphens.
func plainText(s, also string) string {
	plain := strings.Map(func(r rune) rune {
		letter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		digit := '0' <= r && r <= '9'
		if letter || digit || strings.ContainsRune(also, r) {
			return r
		}
		return '-'
	}, s)
	return wire.Clip(strings.TrimLeft(plain, "-"), maxGuestText)
}
