package member

import "github.com/zorilla-grid/zorilla/overlay/wire"

// Event is something that has happened among the nodes of the session: [PeerUp],
// [PeersDown], [Remains] or [Misbehaved].
type Event any

// PeerUp tells of a node that became part of the session.
type PeerUp struct{ Peer wire.Peer }

// PeersDown tells of nodes that are no longer part of it. Those that died
// together are one event.
type PeersDown struct {
	IDs    []wire.NodeID
	Peers  []wire.Peer // those that were known
	Reason wire.Reason
}

// Remains tells of what a node that leaves could not remove from its host: it is in
// the directory Dir there.
type Remains struct {
	Peer      wire.Peer
	Dir, What string
}

// Misbehaved tells, once for each link and reason, of a peer that breaks the rules
// and is bounded.
type Misbehaved struct {
	Peer   wire.Peer
	Reason string
}

// Events returns what has happened since the last call of Events.
func (n *Node) Events() []Event {
	list := n.events
	n.events = nil
	return list
}
