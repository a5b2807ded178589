package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// siteOrders holds what a launcher sends to a site's nodes whenever they connect: the tokens with which
// pilots may join, and whether the nodes must leave.
type siteOrders struct {
	tokens   []wire.Token
	admitted bool // the tokens field has been set, possibly to an empty list
	retired  bool
	reason   wire.Reason // why the nodes must leave
}

// updateOrders calls change to modify a site's join tokens or its order to leave the session.
func (n *Node) updateOrders(site string, change func(*siteOrders)) {
	if n.orders == nil {
		n.orders = make(map[string]siteOrders)
	}
	o := n.orders[site]
	change(&o)
	n.orders[site] = o
}

// Admit sets the secret tokens with which pilots of a site may join the session, and sends them to the
// site's hubs.
func (n *Node) Admit(site string, tokens []wire.Token) {
	n.updateOrders(site, func(o *siteOrders) { o.tokens, o.admitted = slices.Clone(tokens), true })
	for _, l := range n.list {
		if l.Peer.Role == wire.RoleHub && l.Peer.Site == site {
			n.sendTokens(l.Peer.ID, site)
		}
	}
}

func (n *Node) sendTokens(hub wire.NodeID, site string) {
	if o := n.orders[site]; o.admitted && n.Config.Role == wire.RoleLauncher {
		n.Send(hub, &wire.Tokens{Tokens: o.tokens})
	}
}

// Retire asks all nodes of a site to leave, now and whenever one connects. An empty site means all sites,
// and [wire.AllGuests] means all guests.
// Retire does nothing unless this node is a launcher.
func (n *Node) Retire(now time.Duration, site string, reason wire.Reason) {
	if n.Config.Role != wire.RoleLauncher {
		return
	}
	n.updateOrders(site, func(o *siteOrders) { o.retired, o.reason = true, reason.Clip(wire.MaxReason) })
	n.sendRetire(now)
}

// retirement reports whether the nodes of a site must leave, and why.
func (n *Node) retirement(site string) (wire.Reason, bool) {
	o := n.orders[site]
	if !o.retired && wire.IsGuest(site) {
		o = n.orders[wire.AllGuests]
	}
	if !o.retired {
		o = n.orders[""]
	}
	return o.reason, o.retired
}

// sendRetire asks the nodes of the sites given to [Node.Retire] to leave the session. It sends the request
// to their hubs, which forward it, and to the pilots that no hub of their own site serves.
func (n *Node) sendRetire(now time.Duration) {
	n.retireAt = 0
	for _, p := range n.peers.peers() {
		reason, retired := n.retirement(p.Site)
		if !retired || p.Role == wire.RoleLauncher || p.Role == wire.RolePilot && n.servedBySiteHub(p) {
			continue
		}
		if l := n.Link(p.ID); l != nil && l.Routed {
			n.probeRoutedLink(now, l)
		}
		n.Send(p.ID, &wire.Retire{Reason: reason})
		n.retireAt = now + retireInterval
	}
}

// probeRoutedLink checks that a link through hubs still works, because a hub on the route may fail long
// before the transport notices. If the peer does not answer, the link is dropped, so that a new one uses
// the current route.
func (n *Node) probeRoutedLink(now time.Duration, l *Link) {
	switch {
	case now-l.probedAt < retireInterval:
		return
	case l.probedAt == 0 || l.lastSeen > l.probedAt:
		n.Send(l.Peer.ID, n.routing.hello())
	default:
		n.fx.Unresponsive = append(n.fx.Unresponsive, l.Peer.ID)
	}
	l.probedAt = now
}

// servedBySiteHub reports whether a pilot is served by a reachable hub of the pilot's own site.
func (n *Node) servedBySiteHub(p wire.Peer) bool {
	x := n.peers.known[p.ID]
	if x == nil || x.via.IsZero() {
		return false
	}
	via := n.peers.known[x.via]
	return via != nil && via.Role == wire.RoleHub && via.Site == p.Site && via.lostAt == 0
}
