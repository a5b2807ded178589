package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Intervals and limits for maintaining hubs and links.
const (
	adviceInterval    = 10 * time.Second // minimum interval at which a hub tells its pilots which nodes to use if it fails
	dialInterval      = 30 * time.Second // minimum interval between requests for a direct link to the same node
	linkCheckInterval = 5 * time.Second  // interval at which a node checks whether it should request more direct links to other nodes
	hubLinks          = 4                // direct links to other hubs that a hub wants

	launcherAdviceInterval = time.Second // like adviceInterval; shorter, because the user may close the laptop soon
)

// A router tracks the hubs that relay to this node, and the routes over hubs. A hub or launcher has the
// graph of all hubs. A pilot has a [routing.Failover], with which a site's pilots choose one of them to
// relay when their hub is gone. The chosen pilot also has a graph.
type router struct {
	*linkTable
	graph    *routing.Graph
	failover *routing.Failover

	locality     *wire.Locality // this node's site and hubs; replaced, never modified
	defaultRoute wire.NodeID    // next hop for streams without a known route
	deputy       wire.NodeID    // the pilot that relays for the site while its hub is gone; zero if there is none
	routes       map[wire.NodeID][]wire.NodeID
	suspected    map[wire.NodeID]bool // neighbouring hubs and launchers that have become silent and may be dead
	dropped      uint64               // number of datagrams dropped for lack of a route

	otherHubs   []wire.HubHint // fallback hubs that this pilot's own hub has recommended
	linkCheckAt mono.Instant
	dialled     dialled
	*relayState // state for relaying other nodes' traffic; nil for a pilot that has never relayed
}

// relayState is the additional state of a node that relays for others.
type relayState struct {
	advised  []wire.NodeID // the pilots last named as replacements for this hub if it fails
	advice   *wire.Advice  // the latest message that tells this hub's pilots which nodes to use if it fails
	stale    bool          // the routes between hubs have changed since this hub built its pilots' list of fallback nodes (the advice field)
	adviseAt mono.Instant
	paths    map[[2]wire.NodeID]wire.Path // on a launcher: how each pair of hubs is connected, as reported by the first hub of the pair
	requeued recentSet                    // pilots that were replaced by a new pilot because the scheduler restarted their job
}

func (r *router) init(now mono.Instant) {
	r.linkCheckAt = now.Add(linkCheckInterval).Add(time.Duration(r.Config.Seed % uint64(linkCheckInterval)))
	if r.Config.Role != wire.RolePilot {
		r.relayFrom(now)
		return
	}
	r.failover = routing.NewFailover(r.Config.ID, r.Config.Site)
}

// relayFrom makes this node start relaying traffic for other nodes.
func (r *router) relayFrom(now mono.Instant) {
	r.graph = routing.New(r.graphConfig(), now)
	if r.relayState == nil {
		r.relayState = new(relayState)
	}
}

func (r *router) graphConfig() routing.Config {
	cfg := routing.Config{Peer: routing.Peer{ID: r.Config.ID, Role: r.Config.Role, Site: r.Config.Site}}
	cfg.Sign = func(m *wire.LinkState) {
		m.Proof = r.Config.Proof
		m.Signature = r.Config.Sign(m.AppendSigned(nil))
	}
	cfg.Verify = func(m *wire.LinkState) bool {
		by := &wire.Card{ID: m.Origin, Role: m.Role, Site: m.Site, Proof: m.Proof, Signature: m.Signature}
		return len(m.Signature) > 0 && r.Config.Verify.Verify(by, m.AppendSigned(nil))
	}
	return cfg
}

// relaying reports whether this node relays for others.
func (r *router) relaying() bool { return r.graph != nil }

// isRelay implements [Node.IsRelay].
func (r *router) isRelay(l *Link) bool {
	if l.Peer.Role != wire.RolePilot {
		return true
	}
	if slices.Contains(r.locality.Hubs, l.Peer.ID) {
		return true
	}
	if r.graph == nil {
		return false
	}
	_, declared := r.graph.Links(l.Peer.ID)
	return declared
}

// serves reports whether a link leads directly to a pilot that uses this node as its main hub.
func (r *router) serves(l *Link) bool {
	return l.Peer.Role == wire.RolePilot && !l.Routed && len(l.hubs) > 0 && l.hubs[0] == r.Config.ID
}

// linkUp handles a new link.
func (r *router) linkUp(now mono.Instant, l *Link) {
	if l.Routed {
		return
	}
	if r.graph != nil {
		r.graph.LinkUp(now, routing.Peer{ID: l.Peer.ID, Role: l.Peer.Role, Site: l.Peer.Site})
	}
	r.hubsChanged(now)
	if r.failover != nil && l.Peer.Role == wire.RolePilot {
		r.failover.LinkUp(now, l.Peer.ID)
	}
}

// linkDown handles the end of a link.
func (r *router) linkDown(now mono.Instant, l *Link) {
	if l.Routed {
		return
	}
	if r.graph != nil {
		r.graph.LinkDown(now, l.Peer.ID)
	}
	r.hubsChanged(now)
	if r.failover == nil {
		return
	}
	if l.Peer.Role == wire.RolePilot {
		r.failover.LinkDown(now, l.Peer.ID)
	} else if l.Peer.Role == wire.RoleHub && l.Peer.Site == r.Config.Site && !r.hasHub() {
		r.failover.HubDown(now, l.Peer.ID)
	}
}

// measured records a round-trip time of the link l, if that is a link of the graph.
func (r *router) measured(now mono.Instant, l *Link, rtt time.Duration) {
	if r.graph != nil && !l.Routed && l.Peer.Role != wire.RolePilot {
		r.graph.Measured(now, l.Peer.ID, rtt)
	}
}

// hasHub reports whether there is a link to a hub of the pilot's own site.
func (r *router) hasHub() bool {
	return slices.ContainsFunc(r.list, func(l *Link) bool {
		return !l.Routed && l.Peer.Role == wire.RoleHub && l.Peer.Site == r.Config.Site
	})
}

// hubsChanged informs a pilot's [routing.Failover], which replaces a failed hub, whether the site has a
// hub, and whether the pilot has a link that leaves the site.
func (r *router) hubsChanged(now mono.Instant) {
	if r.failover == nil {
		return
	}
	if r.hasHub() {
		r.failover.HubUp(now)
	}
	r.failover.SetUplink(now, slices.ContainsFunc(r.list, func(l *Link) bool { return !l.Routed && l.Peer.Role != wire.RolePilot }))
}

// receive handles the messages about links between hubs and about replacing a failed hub. It returns false
// for all other messages.
func (r *router) receive(now mono.Instant, l *Link, m wire.Message) bool {
	switch m := m.(type) {
	case *wire.LinkStates, *wire.LinksHeld:
		if r.graph != nil && !l.Routed {
			r.graph.Receive(now, l.Peer.ID, m)
		}
	case *wire.Serve:
		if r.failover != nil && l.Peer.Role == wire.RolePilot && l.Peer.Site == r.Config.Site {
			r.failover.Receive(now, l.Peer.ID, m)
		}
	case *wire.Advice:
		if r.failover != nil && len(r.locality.Hubs) > 0 && r.locality.Hubs[0] == l.Peer.ID {
			r.failover.Advised(m.Deputies)
			r.otherHubs = m.Hubs
			r.linkCheckAt = min(r.linkCheckAt, now.Add(time.Second))
		}
	default:
		return false
	}
	return true
}

// tick performs the router's periodic work.
func (r *router) tick(now mono.Instant, cards *gossip.Sampler) {
	if r.graph != nil && now >= r.graph.Next() {
		r.graph.Tick(now)
	}
	if r.failover != nil && now >= r.failover.Next() {
		r.failover.Tick(now)
	}
	if now >= r.linkCheckAt {
		r.linkCheckAt = now.Add(linkCheckInterval)
		r.requestLinks(now, cards)
	}
	if r.graph != nil && now >= r.adviseAt {
		r.adviseAt = now.Add(adviceInterval)
		if r.Config.Role == wire.RoleLauncher {
			r.adviseAt = now.Add(launcherAdviceInterval)
		}
		r.advise()
	}
}

func (r *router) next(now mono.Instant) mono.Instant {
	next := r.linkCheckAt
	if r.graph != nil {
		next = min(next, r.graph.Next(), r.adviseAt)
	}
	if r.failover != nil {
		next = min(next, r.failover.Next())
	}
	return next
}

// applyRoutingEffects sends the messages, requests the connections and stores the routes that the
// [routing.Graph] and the [routing.Failover] have produced since the last call.
func (n *Node) applyRoutingEffects(now mono.Instant) {
	if n.routing.failover != nil {
		fx := n.routing.failover.Ready()
		for _, s := range fx.Sends {
			if n.Link(s.To) != nil {
				n.Send(s.To, s.Msg)
			}
		}
		for _, id := range fx.Dials {
			n.routing.dial(now, wire.Address{ID: id, Hubs: n.routing.locality.Hubs})
		}
		if fx.Limit != nil {
			n.events = append(n.events, *fx.Limit)
		}
		if fx.Changed {
			n.routing.deputy = fx.Hub
			n.routing.setServing(now, fx.Serves)
			n.routing.updateHubs()
		}
	}

	if n.routing.graph == nil {
		return
	}
	fx := n.routing.graph.Ready()
	for _, s := range fx.Sends {
		n.Send(s.To, s.Msg)
	}
	if fx.Routes != nil {
		n.routing.routes = fx.Routes
		n.fx.Routes = fx.Routes
		n.routing.stale = true
	}
	for _, p := range fx.Up {
		n.routing.greet(p.ID, p.Role)
	}
}

// greet makes this hub send a Hello message to a launcher that it has no link to, which opens a link. The
// link is needed because launchers must learn of all peers.
func (r *router) greet(id wire.NodeID, role wire.Role) {
	if r.Config.Role == wire.RoleHub && role == wire.RoleLauncher && r.Link(id) == nil {
		r.Send(id, r.hello())
	}
}

// setServing makes this pilot start or stop relaying for other pilots in place of the site's failed hub.
func (r *router) setServing(now mono.Instant, serves bool) {
	switch {
	case serves && r.graph == nil:
		r.relayFrom(now)
		for _, l := range r.list {
			if !l.Routed {
				r.graph.LinkUp(now, routing.Peer{ID: l.Peer.ID, Role: l.Peer.Role, Site: l.Peer.Site})
			}
		}
	case !serves && r.graph != nil:
		r.graph.Close(now)
		for _, s := range r.graph.Ready().Sends {
			r.Send(s.To, s.Msg)
		}
		r.graph = nil
		r.routes = nil
		r.fx.Routes = map[wire.NodeID][]wire.NodeID{}
	}
}

// dialled lists the nodes to which a direct link was requested recently.
type dialled []dial

// A dial records when a direct link to a node was requested.
type dial struct {
	id wire.NodeID
	at mono.Instant
}

// forget removes the nodes that were dialled at least dialInterval ago, so that they may be dialled again.
func (d *dialled) forget(now mono.Instant) {
	*d = slices.DeleteFunc(*d, func(x dial) bool { return now.Sub(x.at) >= dialInterval })
	if len(*d) == 0 {
		*d = nil
	}
}

// has reports whether a node was dialled less than dialInterval ago.
func (d *dialled) has(now mono.Instant, id wire.NodeID) bool {
	d.forget(now)
	return slices.ContainsFunc(*d, func(x dial) bool { return x.id == id })
}

// mayDial reports whether a direct link to a node neither exists nor was requested within dialInterval.
func (r *router) mayDial(now mono.Instant, id wire.NodeID) bool {
	return id != r.Config.ID && !r.hasDirectLink(id) && !r.dialled.has(now, id)
}

func (r *router) hasDirectLink(id wire.NodeID) bool {
	l := r.Link(id)
	return l != nil && !l.Routed
}

// pendingDials returns the number of requested links that the transport may still be trying to open.
func (r *router) pendingDials(now mono.Instant) int {
	n := 0
	for _, d := range r.dialled {
		if now.Sub(d.at) < dialTimeout && !r.hasDirectLink(d.id) {
			n++
		}
	}
	return n
}

// dial requests a direct link to a node, if mayDial allows it.
func (r *router) dial(now mono.Instant, to wire.Address) {
	if !r.mayDial(now, to.ID) {
		return
	}
	r.dialled = append(r.dialled, dial{to.ID, now})
	r.fx.Dials = append(r.fx.Dials, to)
}

// requestLinks requests direct links that keep the session connected if a node fails. A hub requests links
// to some other hubs. A pilot requests a link to a second hub, and to the pilots that could replace its
// hub.
func (r *router) requestLinks(now mono.Instant, cards *gossip.Sampler) {
	r.dialled.forget(now)
	switch r.Config.Role {
	case wire.RoleHub:
		var list []routing.Candidate
		for _, p := range r.graph.Hubs() {
			if p.Role == wire.RoleHub {
				rtt, _ := r.graph.RTT(p.ID)
				list = append(list, routing.Candidate{ID: p.ID, Site: p.Site, RTT: rtt})
			}
			r.greet(p.ID, p.Role)
		}
		for _, id := range routing.Choose(r.Config.Site, list, hubLinks) {
			r.dial(now, wire.Address{ID: id})
		}
	case wire.RolePilot:
		if len(r.locality.Hubs) == 0 {
			return
		}

		var list []routing.Candidate
		for _, h := range r.otherHubs {
			list = append(list, routing.Candidate{ID: h.ID, Site: h.Site, RTT: h.RTT, Cuts: h.Cuts})
		}
		if i := slices.IndexFunc(list, func(c routing.Candidate) bool { return c.ID == r.locality.Hubs[0] }); i < 0 {
			if l := r.Link(r.locality.Hubs[0]); l.Peer.Role == wire.RoleHub {
				list = append(list, routing.Candidate{ID: l.Peer.ID, Site: l.Peer.Site, RTT: 1})
			}
		}
		for _, id := range routing.Choose(r.Config.Site, list, wire.MaxHubs) {
			if len(r.locality.Hubs) < wire.MaxHubs {
				r.dial(now, wire.Address{ID: id})
			}
		}

		if cards != nil {
			for _, e := range cards.Peers(now) {
				if e.Card.Site == r.Config.Site && e.Card.Role == wire.RolePilot {
					r.failover.Known(e.Card.ID)
				}
			}
		}
		if len(r.locality.Hubs) < wire.MaxHubs { // a pilot with two hubs needs no links to pilots that could replace its hub
			for _, id := range r.failover.Wants() {
				r.dial(now, wire.Address{ID: id, Hubs: r.locality.Hubs})
			}
		}
	}
}

// advise sends this hub's pilots the list of nodes to use if the hub fails, unless they already have the
// current list. A launcher does the same for the pilots of other machines that have no hub.
func (r *router) advise() {
	isHub := r.Config.Role == wire.RoleHub
	if r.Config.Role == wire.RolePilot || (!isHub && len(r.routes) == 0) {
		return
	}

	var pilots []wire.NodeID
	hasUplink := make(map[wire.NodeID]bool)
	for _, l := range r.list {
		if isHub && r.serves(l) && l.Peer.Site == r.Config.Site {
			pilots = append(pilots, l.Peer.ID)
			hasUplink[l.Peer.ID] = len(l.hubs) > 1
		}
	}

	deputies := routing.Deputies(r.Config.Site, r.Config.ID, pilots, r.advised, func(id wire.NodeID) bool { return hasUplink[id] })
	deputies = deputies[:min(len(deputies), wire.MaxDeputies)]
	if r.advice == nil || r.stale || !slices.Equal(deputies, r.advised) {
		m := r.graph.Advice(deputies)
		r.stale = false
		r.advised = deputies
		if r.advice == nil || !sameAdvice(m, r.advice) {
			r.advice = m
			for _, l := range r.list {
				l.advised = false
			}
		}
	}

	for _, l := range r.list {
		isLocal := l.Peer.Site == r.Config.Site || slices.Contains(r.Config.Near, l.Peer.Site)
		needsAdvice := isHub || !isLocal
		if r.serves(l) && !l.advised && needsAdvice {
			l.advised = true
			r.Send(l.Peer.ID, r.advice)
		}
	}
}

// sameAdvice reports whether two messages name the same fallback pilots and hubs for the failure of a hub.
// It ignores the order of the hubs, which changes with every round-trip measurement.
func sameAdvice(a, b *wire.Advice) bool {
	return slices.Equal(a.Deputies, b.Deputies) && len(a.Hubs) == len(b.Hubs) && !slices.ContainsFunc(a.Hubs, func(x wire.HubHint) bool {
		return !slices.ContainsFunc(b.Hubs, func(y wire.HubHint) bool { return x.ID == y.ID && slices.Equal(x.Cuts, y.Cuts) })
	})
}

// hubLinks implements [Node.HubLinks].
func (r *router) hubLinks(hub wire.NodeID) []wire.HubLink {
	if r.graph == nil {
		return nil
	}
	list, _ := r.graph.Links(hub)
	return list
}
