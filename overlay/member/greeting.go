package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// receiveGreeting handles the messages in which neighbours describe themselves and other nodes. It returns
// false for all other messages.
func (n *Node) receiveGreeting(now mono.Instant, l *Link, m wire.Message) bool {
	id := l.Peer.ID
	fromRelay := l.Peer.Role != wire.RolePilot
	switch m := m.(type) {
	case *wire.Hello:
		if m.Version != wire.ProtocolVersion {
			return true
		}

		p := *l.Peer
		p.Offer = m.Offer
		p.Platform = m.Platform
		p.Name = m.Name
		p.Job = m.Job
		p.Part = m.Part
		p.Start = m.Start
		if !l.isGuest() {
			p.Timeout = m.Timeout
		} else {
			p = plainGuest(p)
		}
		if p != *l.Peer {
			l.Peer = &p
		}

		if n.peers.refuse(l) {
			return true
		}
		wasServed := n.routing.serves(l)
		if !slices.Equal(l.hubs, m.Hubs) {
			l.hubs = m.Hubs
			n.routing.addLocation(wire.Address{ID: id, Hubs: m.Hubs})
		}

		n.watch.update(now, l)
		n.peers.linked(now, l)
		if n.routing.serves(l) && !wasServed {
			n.peers.queueChange(change{kind: changeUp, peer: *l.Peer, from: id})
		}
		n.replayNotices(now, l)
		n.welcome(now, l)
	case *wire.Welcome:
		l.Welcomed = true
		if !l.isGuest() {
			n.coordinates.start(now, m.Coordinate)
		}
		n.Heartbeats.hubAlive(now, l, m.Quiet)
		if fromRelay {
			n.peers.receive(now, id, m.Peers, m.Down, m.Why)
		}
		// If the sender is a guest or a pilot that was replaced, report the message as fully handled, so that the caller
		// ignores the adverts in it.
		return l.isGuest() || n.peers.wasRequeued(id)
	case *wire.PeersChanged:
		if fromRelay {
			n.peers.receive(now, id, n.peers.arrivals(m), m.Down, m.Why)
			n.receiveSilences(now, l, m)
		}
	case *wire.Ping:
		n.Heartbeats.receivePing(now, l, m)
		n.cards.pinged(now, id)
	case *wire.Pong:
		n.Heartbeats.receivePong(now, l, m)
	case *wire.Notice:
		n.receiveNotice(now, l, m)
	case *wire.Leave:
		n.peers.down(now, []wire.NodeID{id}, id, m.Reason, true)
	case *wire.Remains:
		n.peers.handleRemains(l, m)
	case *wire.Expel:
		n.receiveExpel(now, l, m)
	case *wire.Tokens:
		if l.Peer.Role == wire.RoleLauncher && n.Config.Role == wire.RoleHub {
			n.fx.Tokens = append(n.fx.Tokens, m.Tokens)
		}
	default:
		return false
	}

	return true
}

// welcome answers a neighbour's Hello message with this node's network coordinate and the jobs' adverts. A hub
// also sends a launcher the peers that it serves.
func (n *Node) welcome(now mono.Instant, l *Link) {
	m := &wire.Welcome{Adverts: n.Board.Open(wire.MaxAdverts), Quiet: n.Quiet(now), Coordinate: n.coordinates.current()}
	list := n.peers.reachableFor(l)
	if list != nil {
		m.Down = n.peers.departed.latest(maxDown)
		m.Why = n.peers.goodbyes.reasonsOf(m.Down)
	}

	k := min(len(list), wire.MaxPeers)
	m.Peers = list[:k:k]
	n.Send(l.Peer.ID, m)
	n.peers.sendPeers(l, list[k:])
	n.peers.sendSilent(l)
	if l.Peer.Role == wire.RoleHub {
		n.Orders.sendTokens(l.Peer.ID, l.Peer.Site)
	}

	n.sendAllExpulsions(l)
	if _, retired := n.Orders.retirement(l.Peer.Site); retired {
		n.Orders.sendRetire(now)
	}
}

// tickGreetings does the periodic membership work that is due: it reports peers that joined or left,
// repeats unanswered Hello messages and requests to leave, and removes peers that did not reconnect.
func (n *Node) tickGreetings(now mono.Instant) {
	if n.peers.changesAt != 0 && now >= n.peers.changesAt {
		n.sendChanges()
	}

	if n.helloAt != 0 && now >= n.helloAt {
		n.helloAt = 0
		for _, l := range n.list {
			if !l.Welcomed {
				n.Send(l.Peer.ID, n.routing.hello())
				n.helloAt = now.Add(helloInterval)
			}
		}
	}

	if n.refreshAt != 0 && now >= n.refreshAt { // messages may have been lost
		n.refreshAt = now.Add(refreshInterval)
		for _, l := range n.list {
			n.peers.sendPeers(l, n.peers.reachableFor(l))
		}
	}

	if n.peers.lostAt != 0 && now >= n.peers.lostAt {
		n.peers.expireLost(now)
	}

	n.peers.tickRequeued(now)
	if n.Orders.retireAt != 0 && now >= n.Orders.retireAt {
		n.Orders.sendRetire(now)
	}
	n.Quiet(now)
}

// nextGreeting returns when tickGreetings should be called.
func (n *Node) nextGreeting(now mono.Instant) mono.Instant {
	if len(n.peers.changes) > 0 && n.peers.changesAt == 0 {
		n.peers.changesAt = now.Add(changeDelay)
	}
	next := now.Add(time.Hour)
	for _, t := range []mono.Instant{n.peers.changesAt, n.refreshAt, n.notices.repeatAt, n.helloAt, n.peers.lostAt, n.peers.leaveAt, n.Orders.retireAt} {
		if t != 0 {
			next = min(next, t)
		}
	}
	return next
}
