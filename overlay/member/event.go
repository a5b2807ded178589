package member

import "github.com/zorilla-grid/zorilla/overlay/wire"

// An Event is a change among the nodes of the session: [PeerUp], [PeersDown], [Remains] or [Misbehaved].
type Event any

// PeerUp reports that a node has joined the session.
type PeerUp struct{ Peer wire.Peer }

// PeersDown reports that nodes have left the session. Nodes that died together are reported in one event.
type PeersDown struct {
	IDs    []wire.NodeID
	Peers  []wire.Peer // descriptions of those nodes that were known
	Reason wire.Reason
}

// Remains reports files that a departing node could not remove from the directory Dir on its host.
type Remains struct {
	Peer      wire.Peer
	Dir, What string
}

// Misbehaved reports a peer that has violated the protocol and is being limited. It occurs once for each
// link and reason.
type Misbehaved struct {
	Peer   wire.Peer
	Reason string
}

// Events returns the events since the last call of Events.
func (n *Node) Events() []Event {
	list := n.events
	n.events = nil
	return list
}
