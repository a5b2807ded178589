package member

import "github.com/zorilla-grid/zorilla/overlay/wire"

// An Event is a change among the nodes of the session: [PeerUp], [PeersDown], [PeersExcused], [Remains] or [Misbehaved].
// It may also be a [wire.LimitReached] of this node.
type Event any

// PeerUp reports that a node has joined the session.
type PeerUp struct{ Peer wire.Peer }

// PeersDown reports that nodes have left the session. Nodes that died together are often
// reported in one event. Only a launcher reports a node for mere silence that it does not serve itself; see
// package liveness.
type PeersDown struct {
	IDs    []wire.NodeID
	Peers  []wire.Peer // descriptions of the departed nodes, omitting those that this node did not know
	Reason wire.Reason

	// DecidingSite is the site of the hub or pilot whose failure detector has declared the nodes dead. It is empty if
	// that was a launcher's, or if the event does not come from a failure detector or its notice.
	DecidingSite string
}

// PeersExcused reports that the timeouts of silent pilots start again.
type PeersExcused struct{ IDs []wire.NodeID }

// Remains is the event that a departing node could not remove some files from its host. The Dir field is
// their directory.
type Remains struct {
	Peer      wire.Peer
	Dir, What string
}

// Misbehaved is the event that a peer has violated the protocol, so that some of its messages are dropped.
// It occurs once for each link and kind of violation.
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
