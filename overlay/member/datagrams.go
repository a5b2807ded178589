package member

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// updateHubs chooses the hubs that relay to this node, after its links have changed, and
// the default route.
func (r *router) updateHubs() {
	var hubs []wire.NodeID
	if r.Config.Role == wire.RolePilot {
		var near []*Link
		for _, l := range r.list {
			if !l.Routed && (l.Peer.Role != wire.RolePilot || l.Peer.ID == r.deputy) {
				near = append(near, l)
			}
		}
		slices.SortStableFunc(near, func(a, b *Link) int { return cmp.Or(r.rank(a)-r.rank(b), cmp.Compare(r.distance(a), r.distance(b))) })
		for _, l := range near[:min(len(near), wire.MaxHubs)] {
			hubs = append(hubs, l.Peer.ID)
		}
	}

	var gateway wire.NodeID
	if len(hubs) > 0 {
		gateway = hubs[0]
	} else if i := slices.IndexFunc(r.list, func(l *Link) bool { return l.Peer.Role == wire.RoleLauncher }); i >= 0 && r.Config.Role == wire.RoleHub {
		gateway = r.list[i].Peer.ID // a hub's default route is the launcher, which knows every node
	}
	if gateway != r.defaultRoute {
		r.defaultRoute = gateway
		r.fx.DefaultRoute = &gateway
	}

	if r.locality == nil || !slices.Equal(hubs, r.locality.Hubs) {
		previous := r.locality
		r.locality = &wire.Locality{Site: r.Config.Site, Hubs: hubs}
		for _, l := range r.list {
			wasHub := previous != nil && slices.Contains(previous.Hubs, l.Peer.ID) // it must stop supervising this pilot
			if l.Peer.Role != wire.RolePilot || l.Peer.ID == r.deputy || wasHub {
				r.Send(l.Peer.ID, r.hello())
			}
		}
	}
}

// rank returns the sort key of a hub that a pilot can use. Lower is better. A pilot that has joined at a
// launcher stays there while the launcher answers, so that it does not depend on another site.
func (r *router) rank(l *Link) int {
	switch {
	case r.suspected[l.Peer.ID]:
		return 5
	case l.Peer.Role == wire.RoleHub && l.Peer.Site == r.Config.Site:
		return 0
	case l.Peer.Role == wire.RoleLauncher && l.Peer.ID == r.defaultRoute:
		return 1
	case l.Peer.Role == wire.RoleHub:
		return 2
	case l.Peer.Role == wire.RoleLauncher:
		return 3
	}
	return 4
}

// distance returns the key by which a pilot sorts hubs of other sites: about the round-trip time over l.
// The hub in use remains first unless another is known to be much nearer, because a second hub is a
// fallback and may be far away.
func (r *router) distance(l *Link) time.Duration {
	switch {
	case l.Peer.Site == r.Config.Site:
		return 0
	case l.Peer.ID == r.defaultRoute:
		return l.rtt() / 2
	}
	return cmp.Or(l.rtt(), time.Hour)
}

// sendDatagram sends a message that may get lost: over a link if there is one, else as a
// datagram through hubs, if [wire.AllowedInDatagram] allows it for the kind of message.
func (r *router) sendDatagram(to wire.Address, m wire.Message) {
	if to.ID == r.Config.ID || r.Link(to.ID) != nil {
		r.Send(to.ID, m)
		return
	}
	r.forward(r.wrap(to, m), r.Config.ID)
}

// wrap puts a message into a datagram that hubs can forward to the given address.
func (r *router) wrap(to wire.Address, m wire.Message) *wire.Datagram {
	return &wire.Datagram{Src: r.Config.ID, SrcHubs: r.locality.Hubs, Dst: to.ID, Hubs: to.Hubs, Hops: wire.MaxHops, Body: wire.BodyOf(m)}
}

// addLocation tells the transport which hubs relay to a node. The transport needs that to open links and
// streams to the node.
func (r *router) addLocation(at wire.Address) {
	if at.ID != r.Config.ID && len(at.Hubs) > 0 {
		r.fx.Locations = append(r.fx.Locations, at)
	}
}

// hasRoute reports whether a datagram to a node would have a next hop.
func (r *router) hasRoute(to wire.Address) bool {
	if to.ID == r.Config.ID {
		return false
	}
	if r.Link(to.ID) != nil {
		return true
	}
	if !r.relaying() {
		return len(r.locality.Hubs) > 0
	}
	_, _, ok := r.nextHop(&wire.Datagram{Dst: to.ID, Hubs: to.Hubs}, r.Config.ID)
	return ok
}

// forward sends a datagram to its next hop.
func (r *router) forward(d *wire.Datagram, from wire.NodeID) {
	next, route, ok := r.nextHop(d, from)
	if !ok || d.Hops == 0 {
		r.dropped++
		return
	}
	forwarded := *d
	forwarded.Hops--
	forwarded.Route = route
	r.Send(next, &forwarded)
}

// nextHop returns the neighbour to which a datagram must be sent next, and the rest of its route. A node
// that relays prefers a link to the destination, then the route stored in the datagram, then its own route
// to one of the destination's hubs. Any other pilot sends the datagram to its hub.
func (r *router) nextHop(d *wire.Datagram, from wire.NodeID) (next wire.NodeID, route []wire.NodeID, ok bool) {
	usable := func(id wire.NodeID) bool { return id != from && r.Link(id) != nil }
	if usable(d.Dst) {
		return d.Dst, nil, true
	}

	if !r.relaying() {
		if len(r.locality.Hubs) == 0 {
			return wire.NodeID{}, nil, false
		}
		return r.locality.Hubs[0], nil, true
	}

	if len(d.Route) > 0 && usable(d.Route[0]) {
		return d.Route[0], d.Route[1:], true
	}
	for i := range len(d.Hubs) + 1 {
		hub := d.Dst // the destination may itself be a hub
		if i < len(d.Hubs) {
			hub = d.Hubs[i]
		}
		if usable(hub) {
			return hub, nil, true
		}
		if hops := r.routes[hub]; len(hops) > 0 && usable(hops[0]) {
			return hops[0], hops[1:], true
		}
	}
	return wire.NodeID{}, nil, false
}

// receiveDatagram handles a datagram, or a directly sent message of a kind that datagrams may carry. It
// returns false for all other messages.
func (n *Node) receiveDatagram(now mono.Instant, l *Link, m wire.Message) bool {
	d, wrapped := m.(*wire.Datagram)
	if !wrapped && !wire.AllowedInDatagram(m.Kind()) {
		return false
	}

	pilot := !n.routing.isRelay(l)
	switch {
	case pilot && !l.rateLimit.Take(now, pilotRate, pilotBurst):
		n.ReportViolation(l, reasonFlood, "the node sends too many unsolicited messages")
	case !wrapped:
		n.deliver(now, l, wire.Address{ID: l.Peer.ID}, m)
	case pilot && d.Src != l.Peer.ID:
		n.ReportViolation(l, ReasonForged, "the node sent a datagram with another node's source address")
	case d.Dst == n.Config.ID:
		body, err := d.Body.Message()
		if err != nil {
			n.ReportViolation(l, reasonBody, "the node forwarded a datagram with an invalid body: "+wire.Clip(err.Error(), wire.MaxReason))
			break
		}
		n.deliver(now, l, wire.Address{ID: d.Src, Hubs: d.SrcHubs}, body)
	case n.routing.relaying():
		n.routing.forward(d, l.Peer.ID)
	default:
		n.routing.dropped++
	}
	return true
}

// deliver handles a gossip or probe message that arrived over l, directly or in a datagram.
// Replies are sent to the address in the from argument.
func (n *Node) deliver(now mono.Instant, l *Link, from wire.Address, m wire.Message) {
	switch m := m.(type) {
	case *wire.Exchange, *wire.ExchangeReply:
		n.cards.receive(now, l, from, m)
	case *wire.Probe:
		n.coordinates.receiveProbe(now, l, from, m)
	case *wire.ProbeReply:
		n.coordinates.receiveReply(now, from, m)
	case *wire.Placed:
		n.coordinates.receivePlaced(now, from, m)
	}
}

func (r *router) hello() *wire.Hello {
	return &wire.Hello{Version: wire.ProtocolVersion, Offer: r.Config.Offer, Platform: r.Config.Platform, Name: r.Config.Name, Hubs: r.locality.Hubs, Job: r.Config.Job, Part: r.Config.Part, Start: r.Config.Start, Timeout: r.Config.Timeout}
}

// NextHop returns the next neighbour on the route to a hub. If there is no route, it returns the hub
// itself and false. The node must be a relay.
func (n *Node) NextHop(hub wire.NodeID) (wire.NodeID, bool) {
	if hops := n.routing.routes[hub]; len(hops) > 0 && n.Link(hops[0]) != nil {
		return hops[0], true
	}
	if p := n.peers.known[hub]; p != nil && n.Link(p.via) != nil {
		return p.via, true
	}
	return hub, false
}
