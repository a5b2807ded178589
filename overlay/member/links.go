package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A linkTable holds the open links of a node, and collects the messages and events that the node produces.
// All components of a [Node] share it.
type linkTable struct {
	Config Config // read-only, except for its Proof field
	fx     Effects
	events []Event               // events that Node.Events has not returned yet
	toSelf []wire.Message        // messages that this node has sent to itself; see ToSelf
	list   []*Link               // the open links, sorted by the peer's ID
	index  map[wire.NodeID]*Link // the links by ID; nil when there are few

	expulsions map[string]wire.Expulsion // the newest expulsion of each guest, by site; see [Node.Expel]

	lastContact         mono.Instant // time of the latest sign of life from a launcher or from a primary; see Config.Lease
	lastLauncherContact mono.Instant // time of the latest message from a launcher over a link
	launcherHeard       mono.Instant // the same for any node, as far as this node's relays report it
}

// A Link is an open link to another node. Callers must not modify it.
type Link struct {
	Peer      *wire.Peer    // description of the node at the other end; replaced, never modified
	hubs      []wire.NodeID // hubs that relay to the peer, as the peer reports them
	lastSeen  mono.Instant  // when the latest message came, or the link was opened
	probedAt  mono.Instant  // when probeRoutedLink last checked that this link through hubs still works
	pingedAt  mono.Instant  // when this node last pinged the peer
	pingAt    mono.Instant  // when the next heartbeat to the peer is due
	promised  time.Duration // the period that this node's heartbeats announce; 0 before the first
	period    time.Duration // the period in which the peer is heard; 0 if unknown
	rateLimit Bucket
	rttMicros uint32 // smoothed round-trip time in microseconds; 0 if unknown
	setupRTT  uint32 // round-trip time in microseconds when the connection was made; 0 if unknown; see [Node.Measured]
	forgedAt  uint32 // time of the latest invalid signature on this link, in seconds plus 1; 0 if none; see SignedBy
	Welcomed  bool   // the peer has answered this node's Hello message, the first message on a link
	Routed    bool   // the link goes through hubs
	advised   bool
	replayed  bool   // the logged notices were sent; see [Node.replayNotices]
	dead      bool   // the peer was declared dead
	reported  uint16 // bit set of the kinds of protocol violation that were already reported for this link
}

// rtt returns the smoothed round-trip time of pings; 0 is unknown.
func (l *Link) rtt() time.Duration { return time.Duration(l.rttMicros) * time.Microsecond }

func (l *Link) isDirectToHub() bool { return !l.Routed && l.Peer.Role == wire.RoleHub }

// LastSeen returns when the latest message arrived on the link, or when the link was opened.
func (l *Link) LastSeen() mono.Instant { return l.lastSeen }

// Link returns the link to a node; nil when there is none.
func (ls *linkTable) Link(id wire.NodeID) *Link {
	if ls.index != nil {
		return ls.index[id]
	}
	if i, found := slices.BinarySearchFunc(ls.list, id, byID); found {
		return ls.list[i]
	}
	return nil
}

// indexLink adds a link to the map ls.index. It creates that map once there are more than fewLinks links.
func (ls *linkTable) indexLink(l *Link) {
	switch {
	case ls.index != nil:
		ls.index[l.Peer.ID] = l
	case len(ls.list) > fewLinks:
		ls.index = make(map[wire.NodeID]*Link, len(ls.list))
		for _, x := range ls.list {
			ls.index[x.Peer.ID] = x
		}
	}
}

// Links returns all links, sorted by the peer's ID. The caller must not modify the list.
func (ls *linkTable) Links() []*Link { return ls.list }

// ToSelf removes and returns the next message that this node has sent to itself, or false if there is
// none.
func (ls *linkTable) ToSelf() (wire.Message, bool) {
	if len(ls.toSelf) == 0 {
		return nil, false
	}
	m := ls.toSelf[0]
	ls.toSelf = ls.toSelf[1:]
	return m, true
}

func byID(l *Link, id wire.NodeID) int { return l.Peer.ID.Compare(id) }

// Send sends a message to another node, or to this one: see [Node.ToSelf].
func (ls *linkTable) Send(to wire.NodeID, m wire.Message) {
	if to == ls.Config.ID {
		ls.toSelf = append(ls.toSelf, m)
		return
	}
	if l := ls.Link(to); l != nil && l.isGuest() {
		m = forGuest(m)
	}
	if m != nil {
		ls.fx.Sends = append(ls.fx.Sends, Send{To: to, Msg: m})
	}
}

// LinkUp adds a link to a peer, replacing any older link to it. The routed argument means that the link
// goes through hubs. The peer's ID, Role and Site fields must be set and authenticated.
func (n *Node) LinkUp(now mono.Instant, p wire.Peer, routed bool) {
	timeout := n.peers.describe(p.ID).Timeout
	l := &Link{Peer: &p, lastSeen: now, Routed: routed, rateLimit: NewBucket(pilotBurst, now)}
	if i, found := slices.BinarySearchFunc(n.list, p.ID, byID); !found {
		n.list = slices.Insert(n.list, i, l)
		n.indexLink(l)
	} else {
		old := n.list[i]
		n.list[i] = l
		n.indexLink(l)
		if routed {
			n.watch.linkDown(now, old)
			n.routing.linkDown(now, old)
		}
	}

	n.peers.departed.drop(p.ID)
	n.watch.linkUp(now, l, timeout)
	n.routing.updateHubs() // only now is the peer no longer suspected; see TestPilotReturnsToOwnHub
	n.routing.linkUp(now, l)
	if !l.isGuest() {
		n.cards.linkUp(now, p.ID)
	}

	if n.helloAt == 0 {
		n.helloAt = now.Add(helloInterval)
	}
	if p.Role == wire.RoleLauncher {
		n.lastContact = now
		n.lastLauncherContact = now
	}

	n.Send(p.ID, n.routing.hello())
	n.coordinates.linkUp(now, l)
}

// LinkDown removes the link to a node. It does not imply that the node is dead.
func (n *Node) LinkDown(now mono.Instant, id wire.NodeID) {
	l := n.Link(id)
	i, _ := slices.BinarySearchFunc(n.list, id, byID)
	n.list = slices.Delete(n.list, i, i+1)
	delete(n.index, id)
	n.routing.updateHubs()
	n.watch.linkDown(now, l)
	n.routing.linkDown(now, l)
	n.cards.linkDown(id)
	n.coordinates.linkDown(id)
	n.peers.markLost(now, l)
}

// A Bucket is a token bucket that limits the rate of an event.
type Bucket struct {
	tokens float32
	at     mono.Instant
}

// NewBucket returns a bucket with a number of tokens.
func NewBucket(tokens float32, now mono.Instant) Bucket { return Bucket{tokens, now} }

// Tokens returns the number of tokens at time now. The bucket gains rate tokens per second and holds at most
// burst.
func (b *Bucket) Tokens(now mono.Instant, rate, burst float32) float32 {
	return min(burst, b.tokens+rate*float32(now.Sub(b.at).Seconds()))
}

// Take removes a token and reports whether there was one. For rate and burst, see [Bucket.Tokens].
func (b *Bucket) Take(now mono.Instant, rate, burst float32) bool {
	b.tokens = b.Tokens(now, rate, burst)
	b.at = now
	if b.tokens < 1 {
		return false
	}
	b.tokens--
	return true
}

// Rate limit for the datagrams that a hub accepts from a pilot, including gossip and probes that are sent
// to the hub directly. A pilot normally sends a few each second.
const (
	pilotRate  = 40 // datagrams per second
	pilotBurst = 200
)

// The kinds of protocol violation; see [Node.ReportViolation].
const (
	reasonFlood  uint16 = 1 << iota
	ReasonForged        // the peer sent a message in another node's name, or with an invalid signature
	reasonBody
	reasonProbes
	reasonCards
	ReasonClaim
	ReasonMandate
	ReasonTables
	ReasonAdverts // the peer sent too many adverts
)

// ReportViolation emits a [Misbehaved] event for the peer of l, at most once for each link and kind of
// violation.
func (ls *linkTable) ReportViolation(l *Link, violation uint16, reason string) {
	if l.reported&violation == 0 {
		l.reported |= violation
		ls.events = append(ls.events, Misbehaved{*l.Peer, reason})
	}
}
