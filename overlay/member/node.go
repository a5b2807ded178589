package member

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of what a node knows, and how often it tells others.
const (
	maxKnown  = 64 << 10 // peers that a hub or launcher knows
	maxDown   = 64       // nodes that are gone, in a Welcome
	maxRecent = maxKnown // nodes that are remembered as gone: all may leave at once

	maxChanges = 4 * wire.MaxPeers // changes told at once
	fewLinks   = 16                // with more there is an index

	changePause = 50 * time.Millisecond // to gather changes into one message
	retireEvery = 2 * time.Second
	refreshEach = 15              // pings
	helloEvery  = 2 * time.Second // until it is answered
	pingEvery   = 3 * time.Second // and more often for a short lease
)

// DefaultLease is the lease of a node whose Config names none.
const DefaultLease = 10 * time.Minute

// Config describes a node.
type Config struct {
	ID       wire.NodeID // of this process: a restarted node has another one
	Site     string
	Name     string     // the host's, for people
	Offer    wire.Offer // without slots no workers
	Platform string     // such as "linux/amd64"
	Job      string     // the scheduler's job that the node runs in; Part and Start as in [wire.Peer]
	Part     uint32
	Start    uint32
	Role     wire.Role

	// Lease is how long a pilot or hub lives without a sign of life from those
	// it works for: a launcher, directly or through hubs, or the primary of a
	// job it has workers of. 0 means [DefaultLease].
	Lease time.Duration
	// Alone is how long workers of a pilot go on, and a launcher that hears nobody beyond its
	// own machine takes itself for the one that is cut off. 0: a pilot goes by its jobs, and a
	// launcher never does.
	Alone time.Duration
	// Near are the sites whose pilots run on this launcher's own machine. It
	// watches them as a hub watches its pilots.
	Near []string

	// Sign signs bytes with the node's key, Verify checks the signatures of
	// others, and Proof goes with the node's own signatures, for their check. A
	// node without Sign takes no part in gossip, has no coordinate and believes
	// what others pass on: that is for tests of single protocols.
	Sign   func(signed []byte) []byte
	Verify gossip.Verifier
	Proof  []byte
	// Epoch is what the clock of the session's CA shows, in seconds since 1970,
	// when the clock of the node's methods shows 0.
	Epoch int64

	// Seed keeps nodes from doing the same things at the same time. It is the
	// only source of randomness: any number that others do not know.
	Seed uint64
}

// Send is a message for the transport. When there is no link to the node, the shell
// opens one, direct or through hubs, and tells the Node of it; until then it may drop
// messages for that node.
type Send struct {
	To  wire.NodeID
	Msg wire.Message // not to be changed: other Sends may share it
}

// Node is one member of the overlay. Each part uses the parts before it. Its methods
// must be called by one goroutine at a time, with a now that never decreases.
type Node struct {
	linkTable
	routing     router
	cards       cards
	coordinates coordinates
	watch       watch
	peers       peers
	Board       flood.Board // the adverts that are open

	pingAt   time.Duration
	helloAt  time.Duration         // 0: every Hello was answered
	retireAt time.Duration         // 0: no node is asked to leave
	orders   map[string]siteOrders // by site; "" is all sites
}

// New returns a node that has just started.
func New(cfg Config, now time.Duration) *Node {
	cfg.Lease = cmp.Or(cfg.Lease, DefaultLease)
	cfg.Name = cfg.Name[:min(len(cfg.Name), wire.MaxName)]
	n := &Node{linkTable: linkTable{Config: cfg, heardFrom: now, heardLauncher: now, abroad: now}}
	links, routing := &n.linkTable, &n.routing
	routing.linkTable = links
	n.cards.linkTable, n.cards.routing = links, routing
	n.coordinates.linkTable, n.coordinates.routing, n.coordinates.cards = links, routing, &n.cards
	n.watch.linkTable, n.watch.routing = links, routing
	n.peers.linkTable, n.peers.routing, n.peers.cards, n.peers.coordinates, n.peers.watch = links, routing, &n.cards, &n.coordinates, &n.watch
	if cfg.Role != wire.RolePilot {
		n.peers.known = make(map[wire.NodeID]*peer)
		n.pingAt = now + time.Duration(cfg.Seed%uint64(cfg.pingEvery()))
	}
	n.watch.init(now)
	n.routing.init(now)
	n.routing.updateHubs()
	n.cards.init(now)
	n.coordinates.init(now)
	return n
}

// Quiet returns for how long nothing was heard of those that this node works for.
func (n *Node) Quiet(now time.Duration) time.Duration {
	if n.Config.Role == wire.RoleLauncher {
		n.heardFrom = now
	}
	return min(now-n.heardFrom, wire.MaxTime)
}

// ExtendLease notes that somebody is alive now whom this node works for.
func (n *Node) ExtendLease(now time.Duration) { n.heardFrom = now }

// LauncherQuiet returns how long ago this node has heard a launcher itself, or
// was started.
func (ls *linkTable) LauncherQuiet(now time.Duration) time.Duration { return now - ls.heardLauncher }

// LeaseEnds returns when the lease is over unless somebody is heard whom this node works
// for.
func (n *Node) LeaseEnds() time.Duration { return n.heardFrom + n.Config.Lease }

// Hubs returns the hubs that relay to this node, the best one first.
func (n *Node) Hubs() []wire.NodeID { return n.routing.locality.Hubs }

// Relaying reports whether this node relays for others.
func (n *Node) Relaying() bool { return n.routing.relaying() }

// IsRelay reports whether the node at the other end of a link relays for others, so that
// it may pass on what others have written.
func (n *Node) IsRelay(l *Link) bool { return n.routing.isRelay(l) }

// Serves reports whether a link leads to a pilot whose first hub is this node.
func (n *Node) Serves(l *Link) bool { return n.routing.serves(l) }

// HubLinks returns the links that a hub has to other hubs, with the round-trip times
// that it has measured.
func (n *Node) HubLinks(hub wire.NodeID) []wire.HubLink { return n.routing.hubLinks(hub) }

// AddLocation tells the transport which hubs relay to a node.
func (n *Node) AddLocation(at wire.Address) { n.routing.addLocation(at) }

// HasOwnHub reports whether the node at the other end of a link gets flooded messages
// from another hub.
func (n *Node) HasOwnHub(l *Link) bool { return n.peers.hasOwnHub(l) }

// Flood sends a message to all neighbours but the one that it came from. A pilot floods
// only messages of its own.
func (n *Node) Flood(from wire.NodeID, m wire.Message) { n.peers.flood(from, m) }

// Describe returns what is known of a node.
func (n *Node) Describe(id wire.NodeID) wire.Peer { return n.peers.describe(id) }

// WasRequeued reports whether a pilot has lost its place: its scheduler has started its
// job again, elsewhere.
func (n *Node) WasRequeued(id wire.NodeID) bool { return n.peers.wasRequeued(id) }

// Explore lets a hub measure how near other hubs are. Known has the hubs with their
// coordinates.
func (n *Node) Explore(now time.Duration, known *flood.Tables) { n.coordinates.explore(now, known) }

// Place returns where the node is in the network; false when it does not know.
func (n *Node) Place() (wire.Coordinate, bool) { return n.coordinates.place() }

// Peers returns the nodes known to be part of the session, other than this
// one, by identity. A pilot knows those it has links to.
func (n *Node) Peers() []wire.Peer { return n.peers.peers() }

// Effects is the work that a node asks of its shell. The shell handles the fields in the order of
// their declaration. For the lines that list roles, see the Effects type of package pilot/core.
type Effects struct {
	// Routes replaces the routing table, unless it is nil. It maps each hub to the hubs that
	// must be crossed to reach it, ending with that hub.
	// Roles: all.
	Routes map[wire.NodeID][]wire.NodeID

	// DefaultRoute, if not nil, is the node that relays for this one from now on. The zero ID means none.
	// Roles: all.
	DefaultRoute *wire.NodeID

	// Dials are the nodes to which the shell should try to open a direct link.
	// Roles: all.
	Dials []wire.Address

	// Locations tell which hubs relay to which nodes.
	// Roles: all.
	Locations []wire.Address

	// Unresponsive are the nodes that have stopped answering. The shell closes relayed links
	// to them. A pilot also connects to its hub again.
	// Roles: all, pilot.
	Unresponsive []wire.NodeID

	// Sends are the messages to pass to the transport.
	// Roles: all.
	Sends []Send

	// Tokens are lists of join tokens. Each list replaces the tokens with which a hub admits pilots.
	// Roles: hub.
	Tokens [][]wire.Token
}

// Ready returns what is to be done since the last call of Ready.
func (n *Node) Ready() Effects {
	fx := n.fx
	n.fx = Effects{}
	return fx
}

// Tick lets time pass. It is wanted at [Node.Next]. Free is the number of free slots,
// which the node tells others.
func (n *Node) Tick(now time.Duration, free int) {
	n.tickGreetings(now)
	n.watch.tick(now)
	n.routing.tick(now, n.cards.sampler)
	n.cards.tick(now, free, n.coordinates.own)
	n.coordinates.tick(now)
}

// Settle takes what the parts of the node want done after an input. It is to be called
// after each one.
func (n *Node) Settle(now time.Duration) {
	n.absorbHubs(now)
	n.absorbWatch(now)
	n.absorbHubs(now) // what it has done to the graph
}

// Next returns when Tick is wanted.
func (n *Node) Next(now time.Duration) time.Duration {
	return min(n.nextGreeting(now), n.routing.next(now), n.watch.detector.Next(), n.cards.next(now), n.coordinates.next(now))
}

// Receive handles a message that came over a link. It returns false for what is left to
// others: messages about jobs, and the adverts of a Welcome.
func (n *Node) Receive(now time.Duration, l *Link, m wire.Message) bool {
	l.heard = now
	if n.Config.Role == wire.RoleLauncher && !slices.Contains(n.Config.Near, l.Peer.Site) {
		n.peers.back(now)
	}
	if l.dead {
		n.revive(now, l)
	}
	if !l.Routed {
		n.watch.detector.Heard(now, l.Peer.ID)
	}
	if l.Peer.Role == wire.RoleLauncher {
		n.heardFrom, n.heardLauncher = now, now
	}
	return n.receiveGreeting(now, l, m) || n.routing.receive(now, l, m) || n.watch.receive(now, l, m) || n.receiveDatagram(now, l, m)
}
