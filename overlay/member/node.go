package member

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits on a node's state, and the intervals of its messages.
const (
	maxKnown  = 64 << 10 // maximum number of peers that a hub or launcher knows
	maxDown   = 64       // maximum number of departed nodes that a hub lists in its first reply (Welcome) to a launcher
	maxRecent = maxKnown // departed nodes that are remembered; all known peers may leave at once

	maxChanges = 4 * wire.MaxPeers // maximum number of arrivals and departures of peers that are reported at once
	fewLinks   = 16                // with more links than this, a map indexes them

	changeDelay     = 50 * time.Millisecond // delay to report several arrivals and departures of peers in one message
	retireInterval  = 2 * time.Second
	refreshInterval = 45 * time.Second // interval at which a hub sends launchers its list of peers again
	helloInterval   = 2 * time.Second  // interval at which an unanswered Hello is repeated
)

// DefaultLease is the default of Config.Lease.
const DefaultLease = 10 * time.Minute

// Config describes a node.
type Config struct {
	ID       wire.NodeID // identifies this process; a restarted node gets a new ID
	Site     string
	Name     string     // host name, for display
	Offer    wire.Offer // resources that the node offers to jobs; a node without slots runs no workers
	Platform string     // such as "linux/amd64"
	Job      string     // the scheduler's job that the node runs in; for the Part and Start fields, see [wire.Peer]
	Part     uint32
	Start    uint32
	Role     wire.Role

	// Timeout is how long other nodes wait for this pilot when it is silent; see [wire.Peer].
	Timeout time.Duration

	// Lease is how long a pilot or hub keeps running without a sign of life from the nodes that it works
	// for. These are a launcher, directly or through hubs, and the primary of any job for which it has workers. 0
	// means [DefaultLease].
	Lease time.Duration
	// Alone is how long a pilot's workers keep running while the pilot has no contact with the session. On
	// a launcher that hears no node beyond its own machine, it is how long the launcher assumes that its
	// own network is down, and so removes no peers; its sleeps do not count. If Alone is 0, a pilot uses the
	// settings of its jobs, and a launcher never assumes that.
	Alone time.Duration
	// Near lists the sites whose pilots run on this launcher's own machine. The launcher supervises those
	// pilots, as a hub supervises its own.
	Near []string
	// PublicHub is set on a launcher that accepts pilots on a TCP port. It supervises those pilots too.
	PublicHub bool

	// Sign signs bytes with the node's key, and Verify checks the signatures of other nodes. Proof is the
	// node's proof of membership in the session; it is sent with the node's signatures, so that others can
	// verify them. Sign and Verify are required.
	Sign   func(signed []byte) []byte
	Verify gossip.Verifier
	Proof  []byte
	// Epoch is the Unix time, by the clock of the session's certificate authority, that corresponds to a
	// now argument of 0 in the node's methods.
	Epoch int64

	// Seed staggers the timers of different nodes, and is the only source of randomness. It may be any
	// number that other nodes do not know.
	Seed uint64
}

// A Send is a message for the transport. If there is no link to the node, the caller opens one, directly
// or through hubs, and reports it to the Node. Until then the caller may drop messages for that node.
type Send struct {
	To  wire.NodeID
	Msg wire.Message // must not be modified, because other Sends may share it
}

// A Node is one process's state as a member of the overlay network. Each of its component fields uses
// those declared before it. Its methods must be called by one goroutine at a time, and their now argument
// must never decrease.
type Node struct {
	linkTable
	routing     router
	cards       cards
	coordinates coordinates
	watch       watch
	notices     notices
	peers       peers
	Heartbeats  Heartbeats
	Orders      Orders
	Board       flood.Board // the adverts of the open jobs

	refreshAt mono.Instant // on a hub: when to send launchers the list of peers again
	helloAt   mono.Instant // when to resend unanswered Hello messages to neighbours; 0 if all were answered
}

// New returns a node that has just started.
func New(cfg Config, now mono.Instant) *Node {
	cfg.Lease = cmp.Or(cfg.Lease, DefaultLease)
	cfg.Name = cfg.Name[:min(len(cfg.Name), wire.MaxName)]

	n := &Node{linkTable: linkTable{Config: cfg, lastContact: now, lastLauncherContact: now}}
	links := &n.linkTable
	routing := &n.routing
	routing.linkTable = links
	n.cards.linkTable = links
	n.cards.routing = routing
	n.coordinates.linkTable = links
	n.coordinates.routing = routing
	n.coordinates.cards = &n.cards
	n.watch.linkTable = links
	n.watch.routing = routing
	n.notices.linkTable = links
	n.peers.linkTable = links
	n.peers.routing = routing
	n.peers.cards = &n.cards
	n.peers.coordinates = &n.coordinates
	n.peers.watch = &n.watch
	n.Heartbeats = Heartbeats{linkTable: links, routing: routing, watch: &n.watch, peers: &n.peers}
	n.Orders = Orders{linkTable: links, routing: routing, peers: &n.peers}

	if cfg.Role != wire.RolePilot {
		n.peers.known = make(map[wire.NodeID]*peer)
	}
	if cfg.Role == wire.RoleHub {
		n.refreshAt = now.Add(refreshInterval)
	}

	n.watch.init(now)
	n.peers.remote = remoteContact{at: now, awake: n.watch.detector.Awake(now)}
	n.Heartbeats.init(now)
	n.routing.init(now)
	n.routing.updateHubs()
	n.cards.init(now)
	n.coordinates.init(now)
	return n
}

// Quiet returns the time since the last sign of life from a launcher or from a primary (see Config.Lease).
func (ls *linkTable) Quiet(now mono.Instant) time.Duration {
	if ls.Config.Role == wire.RoleLauncher {
		ls.lastContact = now
	}
	return min(now.Sub(ls.lastContact), wire.MaxTime)
}

// ExtendLease records a sign of life from a launcher or from a primary, so that this node keeps running.
func (ls *linkTable) ExtendLease(now mono.Instant) { ls.lastContact = now }

// LauncherQuiet returns the time since this node last heard directly from a launcher, or since it started.
func (ls *linkTable) LauncherQuiet(now mono.Instant) time.Duration {
	return now.Sub(ls.lastLauncherContact)
}

// LeaseEnds returns when this node must exit if there is no further sign of life from a launcher or from a
// primary.
func (ls *linkTable) LeaseEnds() mono.Instant { return ls.lastContact.Add(ls.Config.Lease) }

// Hubs returns the hubs that relay to this node, the best one first.
func (n *Node) Hubs() []wire.NodeID { return n.routing.locality.Hubs }

// Relaying reports whether this node relays for others.
func (n *Node) Relaying() bool { return n.routing.relaying() }

// IsRelay reports whether the peer of a link is a relay, and may therefore forward the messages of other
// nodes.
func (n *Node) IsRelay(l *Link) bool { return n.routing.isRelay(l) }

// Serves reports whether a link leads directly to a pilot that uses this node as its main hub.
func (n *Node) Serves(l *Link) bool { return n.routing.serves(l) }

// Answers reports whether this node has a link to a hub or launcher, and does not suspect it of being dead.
func (n *Node) Answers(id wire.NodeID) bool { return n.Link(id) != nil && !n.routing.suspected[id] }

// HubLinks returns the links that a hub has to other hubs, with the round-trip times
// that it has measured.
func (n *Node) HubLinks(hub wire.NodeID) []wire.HubLink { return n.routing.hubLinks(hub) }

// AddLocation tells the transport which hubs relay to a node, so that it can open links and streams to
// that node.
func (n *Node) AddLocation(at wire.Address) { n.routing.addLocation(at) }

// Flood sends a message to all neighbours except the one it came from and those that get it from another
// hub. A pilot that does not relay sends only its own messages.
func (n *Node) Flood(from wire.NodeID, m wire.Message) { n.peers.flood(from, m) }

// Describe returns the description of a node. For an unknown node, only the ID is set.
func (n *Node) Describe(id wire.NodeID) wire.Peer { return n.peers.describe(id) }

// WasRequeued reports whether a pilot has been replaced, because its scheduler restarted its job
// elsewhere.
func (n *Node) WasRequeued(id wire.NodeID) bool { return n.peers.wasRequeued(id) }

// Explore requests direct links to some of the hubs in known, to measure the round-trip times to them. Call
// it when known has changed, and every few seconds. It does nothing unless this node is a hub.
func (n *Node) Explore(now mono.Instant, known *flood.Tables) {
	if x := n.coordinates.explorer; x != nil {
		x.requestLinks(now, known)
	}
}

// Place returns the node's network coordinate, or false if it has none yet.
func (n *Node) Place() (wire.Coordinate, bool) { return n.coordinates.place() }

// Peers returns the other known members of the session, sorted by ID. A pilot knows only the nodes that it
// has links to.
func (n *Node) Peers() []wire.Peer { return n.peers.peers() }

// Effects is the I/O that a Node asks its caller to perform. The caller handles the fields in the order of
// their declaration. For the lines that list roles, see the Effects type of package pilot/core.
type Effects struct {
	// Routes replaces the routing table, unless it is nil. It maps each hub to the hubs that
	// must be crossed to reach it, ending with that hub.
	// Roles: all.
	Routes map[wire.NodeID][]wire.NodeID

	// DefaultRoute, if not nil, is the node that relays for this one from now on. The zero ID means none.
	// Roles: all.
	DefaultRoute *wire.NodeID

	// Period, if not 0, is the interval of heartbeats between hubs and pilots from now on. The caller adapts
	// the timeouts of connections to it.
	// Roles: all.
	Period time.Duration

	// Dials are the nodes to which the caller should try to open a direct link.
	// Roles: all.
	Dials []wire.Address

	// Locations lists nodes with the hubs that relay to them.
	// Roles: all.
	Locations []wire.Address

	// Unresponsive are the nodes that have stopped answering. The caller closes relayed links to them. A
	// pilot also connects to its hub again.
	// Roles: all, pilot.
	Unresponsive []wire.NodeID

	// Sends are the messages to pass to the transport.
	// Roles: all.
	Sends []Send

	// Expulsions name the nodes of guests whose connections and streams the caller must refuse from now on.
	// Roles: all.
	Expulsions []wire.Expulsion

	// Tokens are lists of join tokens. Each list replaces the tokens with which a hub admits pilots.
	// Roles: hub.
	Tokens [][]wire.Token
}

// Ready returns the messages to send and the other I/O requests that have accumulated since the last call
// of Ready.
func (n *Node) Ready() Effects {
	fx := n.fx
	n.fx = Effects{}
	return fx
}

// Tick performs the work that is due. Call it at the time that [Node.Next] returns. The free argument is
// the number of free slots, which the node publishes by gossip.
func (n *Node) Tick(now mono.Instant, free int) {
	n.tickGreetings(now)
	n.Heartbeats.tick(now)
	n.notices.tick(now)
	n.routing.tick(now, n.cards.sampler)
	n.cards.setPeriod(n.watch.period)
	n.cards.tick(now, free, n.coordinates.own)
	n.coordinates.tick(now)
}

// Settle collects the messages, routes and events that the node's components have produced, so that
// [Node.Ready] and [Node.Events] return them. Call it after each input.
func (n *Node) Settle(now mono.Instant) {
	n.applyRoutingEffects(now)
	n.applyDetectorEffects(now)
	n.applyRoutingEffects(now) // again, because applyDetectorEffects may have changed the graph of links between hubs
}

// Next returns when Tick should be called.
func (n *Node) Next(now mono.Instant) mono.Instant {
	return min(n.nextGreeting(now), n.routing.next(now), n.Heartbeats.next(), n.cards.next(now), n.coordinates.next(now))
}

// Receive handles a message that arrived over a link. It returns false if the caller must process the
// message further: for messages about jobs, and for a Welcome message, which carries adverts.
func (n *Node) Receive(now mono.Instant, l *Link, m wire.Message) bool {
	l.lastSeen = now
	if n.Config.Role == wire.RoleLauncher && !slices.Contains(n.Config.Near, l.Peer.Site) {
		n.peers.recordRemoteContact(now)
	}
	if l.dead {
		n.revive(now, l)
	}
	n.watch.detector.Heard(now, l.Peer.ID)
	if l.Peer.Role == wire.RoleLauncher {
		n.lastContact = now
		n.lastLauncherContact = now
	}
	if l.isGuest() && !acceptsFromGuest(m) {
		return true
	}
	return n.receiveGreeting(now, l, m) || n.routing.receive(now, l, m) || n.receiveDatagram(now, l, m)
}
