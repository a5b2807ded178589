package routing

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of the exchange of link-state announcements with one neighbour.
const (
	listTimeout  = time.Second            // how long to wait for a new neighbour to list the link-state announcements that it has, before sending it all known ones
	sendPause    = 100 * time.Millisecond // minimum interval between messages to one neighbour, so that link-state announcements are sent in batches
	window       = 4 * wire.MaxStates     // maximum number of link states sent to a neighbour and not yet acknowledged
	maxForgeries = 8                      // number of forged link states after which a neighbour is ignored
	banTime      = 30 * time.Second       // how long a neighbour that has sent too many forged link states is ignored
	maxSeq       = 1 << 61                // limit on the sequence numbers of accepted link-state announcements; the wire format allows higher ones
)

// resendBackoff paces the retransmission of unacknowledged link states.
var resendBackoff = backoff.Policy{First: time.Second, Max: 8 * time.Second}

// A neighbour is a node that this node has an open link to.
type neighbour struct {
	Peer
	relays bool // the neighbour relays for other nodes; a pilot starts to when it announces links

	rtt      uint32 // round-trip time to the neighbour in microseconds; 0 if unknown
	samples  [4]uint32
	declared uint32

	*exchange // state of the link-state exchange; nil for a pilot that has sent no link state
}

// exchange is the state of the exchange of link-state announcements with a neighbour.
type exchange struct {
	listed       bool // the neighbour has listed the link states that it has, or this node has stopped waiting for that list
	listDeadline mono.Instant
	has          map[wire.NodeID]uint64 // for each announcing node, the sequence number of the link-state announcement that the neighbour has; used until the listed field is set
	pending      map[wire.NodeID]sent   // link states that the neighbour may lack, by announcing node
	queue        []wire.NodeID          // keys of the pending map in sending order; may include removed keys
	inFlight     int                    // number of link states sent to the neighbour but not acknowledged
	acks         []wire.Held
	ready        bool         // there may be link states to send to the neighbour
	wakeAt       mono.Instant // when the next message to the neighbour is due; 0 means never
	scheduled    bool         // the neighbour is in Graph.scheduled
	nextSendAt   mono.Instant // earliest time for the next message
	forged       int
	bannedUntil  mono.Instant
}

type sent struct {
	seq   uint64 // sequence number of the link state that was sent; 0 if not sent yet
	at    mono.Instant
	tries int
}

// due returns when an unacknowledged link-state announcement should be sent again.
func (s sent) due() mono.Instant { return s.at.Add(resendBackoff.Delay(s.tries - 1)) }

// sample records a round-trip time in microseconds, and reports whether it has changed enough to announce
// the link again.
func (n *neighbour) sample(rtt uint32) bool {
	copy(n.samples[1:], n.samples[:])
	n.samples[0] = rtt
	low := rtt
	for _, s := range n.samples {
		if s != 0 {
			low = min(low, s)
		}
	}
	n.rtt = low
	d := max(low, n.declared) - min(low, n.declared)
	return n.declared == 0 || (d > 1000 && d > n.declared/maxRTTChange)
}

func (n *neighbour) cost() uint32 {
	if n.rtt == 0 {
		return unknownRTT
	}
	return n.rtt
}

// Receive handles link-state announcements, or acknowledgements of them, from a neighbour. It returns
// false for any other kind of message.
func (g *Graph) Receive(now mono.Instant, from wire.NodeID, m wire.Message) bool {
	n := g.neighbours[from]
	switch m := m.(type) {
	case *wire.LinkStates:
		if n != nil && n.exchange == nil {
			n.exchange = new(exchange)
		}
		if n != nil && now >= n.bannedUntil {
			waiting := n.relays && !n.listed
			for _, s := range m.States {
				g.handleStatement(now, n, s)
			}
			if waiting && !n.listed {
				g.finishListing(n) // the neighbour sent its list of known link states earlier, but that message was lost
			}
		}
	case *wire.LinksHeld:
		if n != nil && n.relays {
			g.handleHeld(n, m)
		}
	default:
		return false
	}

	if n != nil {
		g.settle(now)
	}
	return true
}

// handleStatement handles a link-state announcement that a neighbour has sent or forwarded.
func (g *Graph) handleStatement(now mono.Instant, n *neighbour, s *wire.LinkState) {
	if s.Origin == g.cfg.ID {
		g.handleOwnStatement(now, n, s)
		return
	}

	v := g.vertices[s.Origin]
	if v != nil && v.state != nil && v.state.Seq >= s.Seq {
		g.stats.Old++
		if v.state.Seq > s.Seq {
			g.offer(n, v) // send the newer link state, because the neighbour's copy is out of date
		} else if g.acknowledged(n, v, s.Seq) {
			return // both nodes sent each other the same link state at the same time, so no acknowledgement is needed
		}
		g.queueAck(n, wire.Held{Origin: s.Origin, Seq: v.state.Seq})
		return
	}

	known := g.neighbours[s.Origin]
	relayedByPilot := n.Role == wire.RolePilot && known != n
	otherIdentity := known != nil && (s.Role != known.Role || s.Site != known.Site)
	tooManyLinks := s.Role == wire.RolePilot && len(s.Links) > pilotLinks
	forged := relayedByPilot || otherIdentity || tooManyLinks
	if forged || s.Seq >= maxSeq {
		g.recordForgery(now, n)
		return
	}

	if !g.mayAccept(now, n, v, s) {
		g.stats.Limited++ // drop the link state without acknowledging it, so that the neighbour resends it
		return
	}
	if !g.cfg.Verify(s) {
		g.recordForgery(now, n)
		return
	}

	g.stats.Accepted++
	v = g.vertex(Peer{s.Origin, s.Role, s.Site}, now)
	v.Role = s.Role
	v.Site = s.Site
	v.state = s
	g.acknowledged(n, v, s.Seq)
	g.queueAck(n, wire.Held{Origin: s.Origin, Seq: s.Seq})
	g.dirty = true

	if s.Origin == n.ID && n.Role == wire.RolePilot && n.relays != (len(s.Links) > 0) {
		n.relays = !n.relays
		if n.relays {
			g.startExchange(now, n)
		} else {
			g.declare(now)
		}
	}
	g.spread(v, n)
}

// mayAccept reports whether a link-state announcement may be accepted: its author is within its rate
// limit, and the graph has room for it.
func (g *Graph) mayAccept(now mono.Instant, n *neighbour, v *vertex, s *wire.LinkState) bool {
	if v != nil {
		ok, _ := v.acceptLimit.take(now, acceptBurst, acceptInterval)
		if !ok {
			return false
		}
	} else if len(g.vertices) >= MaxVertices {
		return false
	}

	startsRelaying := n.Role == wire.RolePilot && !n.relays && len(s.Links) != 0
	if s.Origin != n.ID || !startsRelaying {
		return true
	}

	serving := 0
	for _, o := range g.sortedNeighbours {
		if o.relays && o.Role == wire.RolePilot {
			serving++
		}
	}
	return serving < maxServing
}

func (g *Graph) recordForgery(now mono.Instant, n *neighbour) {
	g.stats.Forged++
	n.forged++
	if n.forged%maxForgeries == 0 {
		n.bannedUntil = now.Add(banTime)
	}
}

// handleOwnStatement handles a received link-state announcement that names this node as its author.
func (g *Graph) handleOwnStatement(now mono.Instant, n *neighbour, s *wire.LinkState) {
	own := g.self.state
	switch {
	case own != nil && s.Seq < own.Seq:
		g.queueAck(n, wire.Held{Origin: own.Origin, Seq: own.Seq})
		g.offer(n, g.self)
	case own != nil && s.Seq == own.Seq && slices.Equal(s.Links, own.Links):
		g.acknowledged(n, g.self, s.Seq)
		g.queueAck(n, wire.Held{Origin: own.Origin, Seq: own.Seq})
	default:
		g.recordForgery(now, n)
	}
}

// spread sends v's newest link-state announcement to every neighbour that relays, except the one it came
// from.
func (g *Graph) spread(v *vertex, from *neighbour) {
	for _, n := range g.sortedNeighbours {
		if n != from && n.relays {
			g.offer(n, v)
		}
	}
}

// offer queues v's newest link-state announcement for a neighbour. It is sent repeatedly until it is
// acknowledged.
func (g *Graph) offer(n *neighbour, v *vertex) {
	if v.state == nil {
		return
	}
	if n.pending == nil {
		n.pending = make(map[wire.NodeID]sent)
	}
	old, found := n.pending[v.ID]
	if found && old.seq != 0 {
		n.inFlight--
	}
	if !found {
		n.queue = append(n.queue, v.ID)
	}
	n.pending[v.ID] = sent{}
	g.markReady(n)
}

// acknowledged records that a neighbour has v's link-state announcement with the number seq, and reports
// whether this node had already sent that announcement to it.
func (g *Graph) acknowledged(n *neighbour, v *vertex, seq uint64) bool {
	if !n.listed && n.has != nil {
		n.has[v.ID] = max(n.has[v.ID], seq)
	}

	p, found := n.pending[v.ID]
	if !found || seq < max(p.seq, v.state.Seq) {
		return false // no link state of v is queued for the neighbour, or the neighbour's copy is older than the queued one
	}

	delete(n.pending, v.ID)
	if len(n.pending) == 0 {
		n.pending = nil
		n.queue = nil
	}
	if p.seq == 0 {
		return false
	}

	if n.inFlight >= window {
		g.markReady(n)
	}
	n.inFlight--
	return true
}

// queueAck queues an acknowledgement for a neighbour.
func (g *Graph) queueAck(n *neighbour, h wire.Held) {
	n.acks = append(n.acks, h)
	g.scheduleFlush(n)
}

// markReady records that there may be something to send to a neighbour.
func (g *Graph) markReady(n *neighbour) {
	n.ready = true
	g.scheduleFlush(n)
}

// scheduleFlush arranges that the queued messages for a neighbour are sent at the end of the current call
// to the Graph.
func (g *Graph) scheduleFlush(n *neighbour) {
	if !n.scheduled {
		n.scheduled = true
		g.scheduled = append(g.scheduled, n)
	}
}

// sendHeld sends a new neighbour the authors and sequence numbers of the link-state announcements that
// this node has.
func (g *Graph) sendHeld(n *neighbour) {
	m := new(wire.LinksHeld)
	for _, v := range g.order {
		if v.state == nil {
			continue
		}
		if len(m.Held) == wire.MaxHeld {
			m.More = true
			g.send(n, m)
			m = new(wire.LinksHeld)
		}
		m.Held = append(m.Held, wire.Held{Origin: v.ID, Seq: v.state.Seq})
	}
	g.send(n, m)
	n.listed = false
	g.markReady(n)
	n.has = make(map[wire.NodeID]uint64)
}

// handleHeld handles a neighbour's list of the link-state announcements that it has.
func (g *Graph) handleHeld(n *neighbour, m *wire.LinksHeld) {
	for _, h := range m.Held {
		if v := g.vertices[h.Origin]; v != nil && v.state != nil {
			g.acknowledged(n, v, h.Seq)
		}
	}
	if !n.listed && !m.More {
		g.finishListing(n)
	}
}

// finishListing ends the initial exchange with a neighbour, and queues the link-state announcements that
// the neighbour has not listed as known.
func (g *Graph) finishListing(n *neighbour) {
	n.listed = true
	g.markReady(n)
	for _, v := range g.order {
		if v.state != nil && v.ID != n.ID && n.has[v.ID] < v.state.Seq {
			g.offer(n, v)
		}
	}
	n.has = nil
}

// flush sends a neighbour the messages that are due, and records when more will be. The first message goes
// out at once, and later ones are batched.
func (g *Graph) flush(now mono.Instant, n *neighbour) {
	timerDue := n.wakeAt != 0 && now >= n.wakeAt
	if due := n.ready || len(n.acks) > 0 || timerDue; !due {
		return
	}
	if now < n.nextSendAt {
		n.wakeAt = n.nextSendAt
		return
	}
	before := len(g.fx.Sends)
	g.sendDue(now, n)
	if len(g.fx.Sends) > before {
		n.nextSendAt = now.Add(sendPause)
	}
}

func (g *Graph) sendDue(now mono.Instant, n *neighbour) {
	for part := range slices.Chunk(n.acks, wire.MaxHeld) {
		g.send(n, &wire.LinksHeld{Held: part, More: true})
	}
	n.acks = nil

	n.ready = false
	n.wakeAt = 0
	if n.relays && !n.listed {
		if now < n.listDeadline {
			n.wakeAt = n.listDeadline
			return
		}
		g.finishListing(n)
	}

	if len(n.pending) == 0 {
		n.queue = nil
		return
	}

	var m *wire.LinkStates
	n.queue = slices.DeleteFunc(n.queue, func(id wire.NodeID) bool {
		p, found := n.pending[id]
		if !found {
			return true
		}
		v := g.vertices[id]
		if v == nil || v.state == nil {
			if p.seq != 0 {
				n.inFlight--
			}
			delete(n.pending, id)
			return true
		}

		switch {
		case p.seq == 0 && n.inFlight >= window:
			return false // keep the announcement queued: too many are unacknowledged, so wait for an acknowledgement
		case p.seq != 0 && now < p.due():
			n.wake(p.due())
			return false
		case p.seq == 0:
			n.inFlight++
		}

		p = sent{v.state.Seq, now, p.tries + 1}
		n.pending[id] = p
		n.wake(p.due())
		if m == nil {
			m = new(wire.LinkStates)
		}
		m.States = append(m.States, v.state)
		if len(m.States) == wire.MaxStates {
			g.send(n, m)
			m = nil
		}
		return false
	})

	if m != nil {
		g.send(n, m)
	}
}

func (n *neighbour) wake(at mono.Instant) {
	if n.wakeAt == 0 || at < n.wakeAt {
		n.wakeAt = at
	}
}

func (g *Graph) send(n *neighbour, m wire.Message) {
	g.fx.Sends = append(g.fx.Sends, Send{n.ID, m})
}
