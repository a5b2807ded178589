package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

const (
	publicHubTimeout = 30 * time.Second // how long a new invitation waits for a public hub that is starting
	arrivalTimeout   = 2 * time.Minute  // how long jobs wait for an admitted guest to connect
	farewellTimeout  = 2 * time.Second  // how long a closing session waits for its guests to confirm their departure
	maxGuestName     = 64               // bytes of a guest's name that are shown
)

// Guests manages the machines that join a session by invitation. Each is a site with one pilot, which the
// session neither starts nor cleans up. Its methods are safe for concurrent use.
type Guests struct {
	s    *Session
	pin  ca.Pin
	list ca.GuestList

	mu    sync.Mutex
	sites map[string]*guestSite
}

// A guestSite is the state of one guest.
type guestSite struct {
	status record.SiteChanged
	up     wire.NodeID // the node that status describes; zero unless the guest is up
	due    time.Time   // until when jobs wait for the guest to connect
}

// newGuests makes signer admit the guests of s, including those of a previous launcher.
func newGuests(s *Session, pin ca.Pin, signer *ca.Signer) (*Guests, error) {
	g := &Guests{s: s, pin: pin, sites: make(map[string]*guestSite)}
	machine, _ := os.Hostname()
	g.list.Inviter = record.UserName() + "@" + machine
	g.list.Version = s.cfg.Record.Ledger.Header().Version
	g.list.Admitted = g.admitted
	signer.AdmitGuests(&g.list)
	if s.cfg.Resumed != "" && s.cfg.Keys.Guests != nil {
		return g, g.list.Restore(s.cfg.Keys.Guests)
	}
	return g, nil
}

// resume applies the previous launcher's list of guests to the launcher's node, which has just started.
func (g *Guests) resume() {
	_, guests := g.list.List()
	g.mu.Lock()
	for _, guest := range guests {
		if guest.Revoked {
			g.absent(g.site(guest), record.SiteRevoked, 0)
		} else {
			g.absent(g.site(guest), record.SiteDisconnected, arrivalTimeout)
		}
	}
	g.mu.Unlock()
	_ = g.expel(g.s.life, guests...) // fails only if the session has ended
}

// expel shuts the invalid nodes of guests out of the session.
func (g *Guests) expel(ctx context.Context, guests ...ca.Guest) error {
	var list []wire.Expulsion
	for _, guest := range guests {
		if x, ok := guest.Expulsion(); ok {
			list = append(list, x)
		}
	}
	if len(list) == 0 {
		return nil
	}
	return g.s.Agent.Call(ctx, func(now mono.Instant, n *core.Node) { n.Expel(now, list) })
}

// save stores the list for a launcher that takes the session over.
func (g *Guests) save() error {
	if err := g.s.cfg.Keys.SetGuests(g.list.Save); err != nil {
		return fmt.Errorf("cannot save the list of guests for zorilla attach: %w", err)
	}
	return nil
}

// dismiss tells all guests that the session has ended. It waits briefly for them to leave, because the message
// may have to pass through a hub that is about to stop.
func (g *Guests) dismiss(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(ctx, farewellTimeout)
	defer cancel()
	g.s.Agent.Do(func(now mono.Instant, n *core.Node) {
		n.Retire(now, wire.AllGuests, wire.Reason{Code: wire.ReasonRunOver})
	})

	for ctx.Err() == nil {
		changed := g.s.Supply.NextChange()
		if !slices.ContainsFunc(g.s.Supply.Pilots(), func(p wire.Peer) bool { return wire.IsGuest(p.Site) }) {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	for _, site := range g.sites {
		if site.status.State == record.SiteUp {
			g.absent(site, record.SiteLeft, 0)
		}
	}
}

// Invite returns a token that admits count guests within the given time.
func (g *Guests) Invite(ctx context.Context, count int, valid time.Duration) (record.Token, error) {
	hubs, err := g.hubs(ctx)
	if err != nil {
		return record.Token{}, err
	}

	expires := time.Now().Add(valid)
	secret, err := g.list.Invite(count, expires)
	if err == nil {
		err = g.save()
	}
	if err != nil {
		return record.Token{}, err
	}

	return record.Token{
		Invitation: record.Invitation{ID: secret.ID(), State: record.InvitationOpen, Count: count, Expires: expires.UTC()},
		Text:       ca.Invitation{Session: g.s.ID(), Pin: g.pin, Secret: secret, Hubs: hubs}.Encode(),
		Hubs:       hubs,
	}, nil
}

// hubs returns the addresses for a new token.
func (g *Guests) hubs(ctx context.Context) ([]string, error) {
	ctx, cancel := timing.WithTimeout(ctx, publicHubTimeout)
	defer cancel()
	hubs, err := g.s.provisioner.AwaitPublicHubs(ctx)
	if g.s.Closing() {
		return nil, errors.New("the session is ending")
	}
	return hubs[:min(len(hubs), ca.MaxInvitationHubs)], err
}

// List returns all invitations and guests.
func (g *Guests) List() record.Guests {
	invited, guests := g.list.List()
	list := record.Guests{Invitations: []record.Invitation{}, Guests: []record.Guest{}}
	for _, i := range invited {
		list.Invitations = append(list.Invitations, record.Invitation{
			ID:      i.ID,
			State:   stateOf(i, time.Now()),
			Count:   i.Count,
			Used:    i.Used,
			Expires: i.Expires.UTC(),
		})
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	for _, guest := range guests {
		status := g.site(guest).status
		list.Guests = append(list.Guests, record.Guest{
			Site:       guest.Site,
			Name:       status.Guest,
			Invitation: guest.Invitation,
			State:      status.State,
			Slots:      status.Slots,
			Platform:   status.Platform,
		})
	}
	return list
}

func stateOf(i ca.Invited, now time.Time) record.InvitationState {
	switch {
	case i.Revoked:
		return record.InvitationRevoked
	case i.Used >= i.Count:
		return record.InvitationUsed
	case now.After(i.Expires):
		return record.InvitationExpired
	}
	return record.InvitationOpen
}

// Revoke revokes a guest, or an invitation and its guests, and removes them from the session. It returns
// the site names of those guests.
func (g *Guests) Revoke(ctx context.Context, name string) ([]string, error) {
	revoked, known := g.list.Revoke(name)
	if !known {
		return nil, hint.Errorf(fmt.Errorf("the session has no invitation or guest %.64q", name), "list them with zorilla invite --list")
	}

	var names []string
	g.mu.Lock()
	for _, guest := range revoked {
		names = append(names, guest.Site)
		g.absent(g.site(guest), record.SiteRevoked, 0)
	}
	g.mu.Unlock()

	err := errors.Join(g.save(), g.expel(ctx, revoked...))
	g.s.Supply.Changed()
	return names, err
}

// site returns the state of a guest, and creates it if necessary. The caller holds g.mu.
func (g *Guests) site(guest ca.Guest) *guestSite {
	if g.sites[guest.Site] == nil {
		status := record.SiteChanged{Site: guest.Site, State: record.SiteConnecting, Guest: printableName(guest.Name)}
		g.sites[guest.Site] = &guestSite{status: status}
	}
	return g.sites[guest.Site]
}

// printableName returns the name that a guest claims as short ASCII text.
func printableName(name string) string {
	quoted := strconv.QuoteToASCII(cmp.Or(name, "unnamed"))
	return format.Shortened(strings.Trim(quoted, `"`), maxGuestName)
}

// admitted implements [ca.GuestList.Admitted].
func (g *Guests) admitted(guest ca.Guest, _ wire.NodeID) {
	g.mu.Lock()
	if site := g.site(guest); site.status.State != record.SiteRevoked {
		site.due = time.Now().Add(arrivalTimeout)
	}
	g.mu.Unlock()
	if err := g.save(); err != nil {
		g.s.cfg.Events.Emit(record.ErrorWarning(guest.Site, err))
	}
	_ = g.expel(g.s.life, guest) // fails only if the session has ended
}

// peerUp records a node that has joined. It ignores nodes that are not guests.
func (g *Guests) peerUp(p wire.Peer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	site := g.sites[p.Site]
	if site == nil || site.status.State == record.SiteRevoked {
		return
	}
	site.up = p.ID
	site.due = time.Time{}
	site.status.State = record.SiteUp
	site.status.Wanted = 1
	site.status.Submitted = 1
	site.status.Up = 1
	site.status.Slots = int(p.Offer.Slots)
	site.status.Busy = int(p.Offer.Busy)
	site.status.Platform = p.Platform
	g.s.cfg.Events.Emit(site.status)
}

// peerDown records that a node is gone. It ignores nodes that are not guests.
func (g *Guests) peerDown(p wire.Peer, reason wire.Reason) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch site := g.sites[p.Site]; {
	case site == nil || site.up != p.ID: // the node is not the current pilot of a guest
	case reason.Code == wire.ReasonReplaced:
		g.absent(site, record.SiteDisconnected, arrivalTimeout)
	case mayReturn(reason.Code):
		g.absent(site, record.SiteDisconnected, g.s.cfg.Leases.Worker)
	default:
		g.absent(site, record.SiteLeft, 0)
	}
}

// mayReturn reports whether a guest that is gone for the given reason has only lost its connection.
func mayReturn(code wire.ReasonCode) bool {
	switch code {
	case wire.ReasonDisconnected, wire.ReasonSilent, wire.ReasonOrphaned, wire.ReasonUnreachable, wire.ReasonReportedGone, wire.ReasonLeaseOver:
		return true
	}
	return false
}

// absent reports that a guest is no longer up. Jobs wait for its return for the given time. The caller
// holds g.mu.
func (g *Guests) absent(site *guestSite, state record.SiteState, wait time.Duration) {
	site.due = time.Now().Add(wait)
	site.up = wire.NodeID{}
	site.status.State = state
	site.status.Wanted = 0
	site.status.Up = 0
	site.status.Slots = 0
	site.status.Busy = 0
	g.s.cfg.Events.Emit(site.status)
}

// firstInvitationTimeout is how long a job waits for the user to make the session's first invitation.
const firstInvitationTimeout = 10 * time.Minute

// expected reports whether a job that has had no room since the given time should wait for guests.
func (g *Guests) expected(now, since time.Time) bool {
	invited := g.list.Invitations()
	if len(invited) == 0 {
		return now.Sub(since) < firstInvitationTimeout && provision.HasPublicHub(g.s.cfg.Listen, g.s.Requests())
	}
	if slices.ContainsFunc(invited, func(i ca.Invited) bool { return stateOf(i, now) == record.InvitationOpen }) {
		return true
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	for _, site := range g.sites {
		if now.Before(site.due) {
			return true
		}
	}
	return false
}
