package member

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Orders holds a launcher's standing orders to sites, and repeats them to the nodes that connect.
type Orders struct {
	*linkTable
	routing *router
	peers   *peers

	bySite   map[string]siteOrders // the key "" stands for all sites, and wire.AllGuests for all guests
	retireAt mono.Instant          // when to repeat the request to leave the session; 0 if no node is being asked to leave
}

// siteOrders holds what a launcher sends to a site's nodes whenever they connect: the tokens with which
// pilots may join, and whether the nodes must leave.
type siteOrders struct {
	tokens   []wire.Token
	admitted bool // the tokens field has been set, possibly to an empty list
	retired  bool
	reason   wire.Reason // why the nodes must leave
}

// update calls change to modify a site's join tokens or its order to leave the session.
func (od *Orders) update(site string, change func(*siteOrders)) {
	if od.bySite == nil {
		od.bySite = make(map[string]siteOrders)
	}
	orders := od.bySite[site]
	change(&orders)
	od.bySite[site] = orders
}

// Admit sets the secret tokens with which pilots of a site may join the session, and sends them to the
// site's hubs.
func (od *Orders) Admit(site string, tokens []wire.Token) {
	od.update(site, func(o *siteOrders) {
		o.tokens = slices.Clone(tokens)
		o.admitted = true
	})
	for _, l := range od.list {
		if l.Peer.Role == wire.RoleHub && l.Peer.Site == site {
			od.sendTokens(l.Peer.ID, site)
		}
	}
}

func (od *Orders) sendTokens(hub wire.NodeID, site string) {
	if orders := od.bySite[site]; orders.admitted && od.Config.Role == wire.RoleLauncher {
		od.Send(hub, &wire.Tokens{Tokens: orders.tokens})
	}
}

// Retire asks all nodes of a site to leave, now and whenever one connects. An empty site means all sites,
// and [wire.AllGuests] means all guests.
// Retire does nothing unless this node is a launcher.
func (od *Orders) Retire(now mono.Instant, site string, reason wire.Reason) {
	if od.Config.Role != wire.RoleLauncher {
		return
	}
	od.update(site, func(o *siteOrders) {
		o.reason = reason.Clip(wire.MaxReason)
		o.retired = true
	})
	od.sendRetire(now)
}

// retirement reports whether the nodes of a site must leave, and why.
func (od *Orders) retirement(site string) (wire.Reason, bool) {
	o := od.bySite[site]
	if !o.retired && wire.IsGuest(site) {
		o = od.bySite[wire.AllGuests]
	}
	if !o.retired {
		o = od.bySite[""]
	}
	return o.reason, o.retired
}

// sendRetire asks the nodes of the sites given to [Orders.Retire] to leave the session. It sends the request
// to their hubs, which forward it, and to the pilots that no hub of their own site serves.
func (od *Orders) sendRetire(now mono.Instant) {
	od.retireAt = 0
	for _, p := range od.peers.peers() {
		reason, retired := od.retirement(p.Site)
		if !retired || p.Role == wire.RoleLauncher {
			continue
		}
		if p.Role == wire.RolePilot && od.servedBySiteHub(p) {
			continue
		}
		if l := od.Link(p.ID); l != nil && l.Routed {
			od.probeRoutedLink(now, l)
		}
		od.Send(p.ID, &wire.Retire{Reason: reason})
		od.retireAt = now.Add(retireInterval)
	}
}

// probeRoutedLink checks that a link through hubs still works, because a hub on the route may fail long
// before the transport notices. If the peer does not answer, the link is dropped, so that a new one uses
// the current route.
func (od *Orders) probeRoutedLink(now mono.Instant, l *Link) {
	switch {
	case now.Sub(l.probedAt) < retireInterval:
		return
	case l.probedAt == 0 || l.lastSeen > l.probedAt:
		od.Send(l.Peer.ID, od.routing.hello())
	default:
		od.fx.Unresponsive = append(od.fx.Unresponsive, l.Peer.ID)
	}
	l.probedAt = now
}

// servedBySiteHub reports whether a pilot is served by a reachable hub of the pilot's own site.
func (od *Orders) servedBySiteHub(p wire.Peer) bool {
	x := od.peers.known[p.ID]
	if x == nil || x.via.IsZero() {
		return false
	}
	via := od.peers.known[x.via]
	return via != nil && via.Role == wire.RoleHub && via.Site == p.Site && via.lostAt == 0
}
