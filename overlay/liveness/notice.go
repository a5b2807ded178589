package liveness

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of the flooding of notices, in which hubs announce suspected and dead nodes.
const (
	gatherDelay   = 200 * time.Millisecond // delay to announce several suspected nodes in one message, because links to nodes that die together do not close at the same instant
	resendTimeout = time.Second            // timeout after which an unacknowledged announcement of suspected or dead nodes is sent again
	maxResends    = 10
	maxPending    = 256              // maximum number of announcements of suspected or dead nodes that are queued for one neighbour
	maxLogged     = 128              // maximum number of announcements of dead nodes that are stored to send to new neighbours
	logTTL        = 30 * time.Minute // how long an announcement of dead nodes is stored to send to new neighbours
	maxOrigins    = 2048             // maximum number of nodes whose announcements are tracked for duplicate detection
	maxVouches    = 256
	window        = 1024 // number of one node's latest announcements that are tracked for duplicate detection
)

// Signer signs a node's announcements of suspected and dead nodes (notices), and verifies those of other
// nodes.
type Signer interface {
	// Sign fills in the Author field, with the signature, of this node's own announcement of suspected or
	// dead nodes.
	Sign(*wire.Notice)
	// Verify reports whether m, an announcement of suspected or dead nodes that a neighbour has forwarded,
	// was signed by the node in its Origin field.
	Verify(from wire.NodeID, m *wire.Notice) bool
}

// SetSigner sets the Signer that signs and verifies announcements of suspected and dead nodes from now on.
// Without one, all announcements are accepted. SetSigner does nothing on a pilot, which handles none.
func (d *Detector) SetSigner(n Signer) {
	if d.flood != nil {
		d.flood.signer = n
	}
}

// flood is the state for forwarding announcements of suspected and dead nodes (notices) between hubs and
// launchers.
type flood struct {
	signer Signer // signs and verifies announcements of suspected and dead nodes; nil if they are not signed
	seq    uint64
	draft  *wire.Notice  // this node's next announcement, which collects suspected and dead nodes until it is sent
	since  time.Duration // when the first node was added to the unsent announcement in the draft field
	peers  []*floodPeer  // sorted by ID
	seen   map[wire.NodeID]*seen
	log    []logged
	wakeAt time.Duration // when an unacknowledged announcement is next sent again; 0 if there is none
	unsent bool          // an announcement or an acknowledgement is queued and has not been sent yet
	// vouches holds the linked nodes that other nodes suspect of being dead, each with its suspected
	// incarnation number. A node proves that it is alive by answering with a higher number.
	vouches map[wire.NodeID]uint32
}

type floodPeer struct {
	id      wire.NodeID
	pending []pending
	acks    []wire.Held
}

type pending struct {
	n     *wire.Notice
	at    time.Duration // when the announcement is to be sent to the neighbour, or sent again
	tries int
}

type logged struct {
	n  *wire.Notice
	at time.Duration
}

// seen records the sequence numbers of the announcements that have arrived from one node, to detect
// duplicates.
type seen struct {
	top  uint64
	bits [window / 64]uint64
}

// has reports whether seq has been seen. Numbers that are below the window count as seen.
func (s *seen) has(seq uint64) bool {
	return s != nil && seq <= s.top && (s.top-seq >= window || s.bits[seq%window/64]&(1<<(seq%64)) != 0)
}

// mark records a sequence number and reports whether it is new.
func (s *seen) mark(seq uint64) bool {
	if s.has(seq) {
		return false
	}
	if seq > s.top {
		for n := s.top + 1; n <= seq && n <= s.top+window; n++ {
			s.bits[n%window/64] &^= 1 << (n % 64)
		}
		if seq-s.top > window {
			s.bits = [window / 64]uint64{}
		}
		s.top = seq
	}
	s.bits[seq%window/64] |= 1 << (seq % 64)
	return true
}

// announce calls add to modify this node's next announcement of suspected and dead nodes, which goes to
// all hubs and launchers.
func (d *Detector) announce(add func(*wire.Notice)) {
	if d.flood == nil {
		return
	}
	if d.flood.draft == nil {
		d.flood.draft, d.flood.since = &wire.Notice{Origin: d.cfg.ID}, d.time
	}
	add(d.flood.draft)
	n := d.flood.draft
	if max(len(n.Suspects), len(n.Clears), len(n.Accuses), len(n.Recants), len(n.Dead)) >= wire.MaxSubjects/2 {
		d.publish()
	}
}

// publish signs this node's pending announcement of suspected and dead nodes, and queues it for all
// neighbours.
func (d *Detector) publish() {
	if d.flood == nil {
		return
	}
	n := d.flood.draft
	d.flood.draft = nil
	if n == nil {
		return
	}
	d.stats.Notices++
	d.flood.seq++
	n.Seq = d.flood.seq
	if d.flood.signer != nil {
		d.flood.signer.Sign(n)
	}
	d.forward(n, wire.NodeID{})
}

// forward queues an announcement of suspected or dead nodes for all neighbours except its author and the
// node given as exclude.
func (d *Detector) forward(n *wire.Notice, exclude wire.NodeID) {
	if len(n.Dead) > 0 {
		d.flood.log = slices.DeleteFunc(d.flood.log, func(l logged) bool { return d.time-l.at > logTTL })
		if len(d.flood.log) >= maxLogged {
			d.flood.log = slices.Delete(d.flood.log, 0, 1)
		}
		d.flood.log = append(d.flood.log, logged{n, d.time})
	}
	d.flood.unsent = true
	for _, p := range d.flood.peers {
		if p.id != exclude && p.id != n.Origin {
			p.add(n, d.time)
		}
	}
}

// add queues an announcement of suspected or dead nodes for a neighbour. If the queue is full, it drops
// the oldest announcement, preferring one that lists no dead nodes.
func (p *floodPeer) add(n *wire.Notice, now time.Duration) {
	if len(p.pending) >= maxPending {
		i := max(slices.IndexFunc(p.pending, func(x pending) bool { return len(x.n.Dead) == 0 }), 0)
		p.pending = slices.Delete(p.pending, i, i+1)
	}
	p.pending = append(p.pending, pending{n, now, 0})
}

// dropPending removes the announcement n from a neighbour's queue, because the neighbour already has it.
// It reports whether n had been sent already. In that case both nodes sent it to each other at the same
// time, and no acknowledgement is needed.
func (p *floodPeer) dropPending(n *wire.Notice) bool {
	i := slices.IndexFunc(p.pending, func(x pending) bool { return x.n.Origin == n.Origin && x.n.Seq == n.Seq })
	if i < 0 {
		return false
	}
	sent := p.pending[i].tries > 0
	p.pending = slices.Delete(p.pending, i, i+1)
	return sent
}

// addFloodPeer starts forwarding announcements of suspected and dead nodes to a neighbour. It first queues
// the stored announcements of dead nodes, which the neighbour may have missed.
func (d *Detector) addFloodPeer(id wire.NodeID) {
	d.removeFloodPeer(id)
	p := &floodPeer{id: id}
	for _, l := range d.flood.log {
		p.add(l.n, d.time)
	}
	i, _ := slices.BinarySearchFunc(d.flood.peers, id, func(p *floodPeer, id wire.NodeID) int { return p.id.Compare(id) })
	d.flood.peers = slices.Insert(d.flood.peers, i, p)
	d.flood.unsent = true
}

// removeFloodPeer stops forwarding announcements of suspected and dead nodes to a neighbour.
func (d *Detector) removeFloodPeer(id wire.NodeID) {
	if d.flood == nil {
		return
	}
	d.flood.peers = slices.DeleteFunc(d.flood.peers, func(p *floodPeer) bool { return p.id == id })
}

// flush sends the announcements of suspected and dead nodes, and the acknowledgements of received ones,
// that are due.
func (d *Detector) flush() {
	if d.flood == nil {
		return
	}
	if n := d.flood.draft; n != nil && (d.time >= d.flood.since+gatherDelay || len(n.Clears)+len(n.Accuses)+len(n.Recants)+len(n.Dead) > 0) {
		d.publish()
	}
	if !d.flood.unsent && (d.flood.wakeAt == 0 || d.time < d.flood.wakeAt) {
		return
	}
	d.flood.unsent, d.flood.wakeAt = false, 0
	for _, p := range d.flood.peers {
		if len(p.pending) == 0 && len(p.acks) == 0 {
			continue
		}
		m := new(wire.Notices)
		subjects := 0
		send := func() {
			if len(m.List)+len(m.Held) > 0 {
				d.send(p.id, m)
			}
			m = new(wire.Notices)
			subjects = 0
		}
		m.Held, p.acks = p.acks, nil
		p.pending = slices.DeleteFunc(p.pending, func(x pending) bool { return x.tries > maxResends })
		for i := range p.pending {
			x := &p.pending[i]
			if d.time >= x.at {
				size := len(x.n.Suspects) + len(x.n.Clears) + len(x.n.Accuses) + len(x.n.Recants) + len(x.n.Dead) + len(x.n.By)
				if len(m.List) == wire.MaxNotices || subjects+size > 2*wire.MaxSubjects {
					send()
				}
				m.List = append(m.List, x.n)
				subjects += size
				x.tries++
				x.at = d.time + resendTimeout
			}
			if d.flood.wakeAt == 0 || x.at < d.flood.wakeAt {
				d.flood.wakeAt = x.at
			}
		}
		send()
	}
}

// handleNotices handles a neighbour's message with announcements of suspected and dead nodes, and with
// acknowledgements of those that this node sent.
func (d *Detector) handleNotices(from wire.NodeID, m *wire.Notices) {
	if d.flood == nil {
		return
	}
	i, found := slices.BinarySearchFunc(d.flood.peers, from, func(p *floodPeer, id wire.NodeID) int { return p.id.Compare(id) })
	if !found {
		return
	}
	p := d.flood.peers[i]
	if len(m.Held) > 0 {
		p.pending = slices.DeleteFunc(p.pending, func(x pending) bool {
			return slices.Contains(m.Held, wire.Held{Origin: x.n.Origin, Seq: x.n.Seq})
		})
	}
	for _, n := range m.List {
		if n.Origin != d.cfg.ID && !d.knowsOrigin(n.Origin) {
			continue // do not acknowledge the announcement, so that it is resent and accepted once its author is known
		}
		if !p.dropPending(n) {
			d.flood.unsent = true
			p.acks = append(p.acks, wire.Held{Origin: n.Origin, Seq: n.Seq})
		}
		if n.Origin == d.cfg.ID {
			continue
		}
		s := d.flood.seen[n.Origin]
		if s.has(n.Seq) || d.flood.signer != nil && !d.flood.signer.Verify(from, n) {
			// Skip a duplicate or forged announcement; a forged one is not marked as seen, so the
			// authentic one can still arrive.
			continue
		}
		if s == nil {
			if d.flood.seen == nil {
				d.flood.seen = make(map[wire.NodeID]*seen)
			}
			if len(d.flood.seen) >= maxOrigins {
				clear(d.flood.seen) // duplicates of earlier announcements are then processed again
			}
			s = new(seen)
			d.flood.seen[n.Origin] = s
		}
		if s.mark(n.Seq) {
			d.forward(n, from)
			d.applyNotice(n)
		}
	}
}

// knowsOrigin reports whether a node is, or was, a hub or launcher.
func (d *Detector) knowsOrigin(id wire.NodeID) bool {
	m := d.member(id)
	return m != nil && m.Role != wire.RolePilot || d.flood.seen[id] != nil
}

func (d *Detector) knowsHub(id wire.NodeID) bool {
	m := d.member(id)
	return m != nil && m.Role == wire.RoleHub
}

// adoptSuspicion records that the hub given as origin suspects the hub m of being dead. If two hubs do,
// this node acts as if its own link to m had closed. A monitoring hub without a link to m then probes it
// at once, and waits no longer than the hubs that had a link.
func (d *Detector) adoptSuspicion(m *member, origin wire.NodeID) {
	if d.hubs.addSuspicion(origin, m.ID) >= 2 && !m.linked && m.downAt == 0 && d.watches(m) {
		m.downAt = d.time
		d.scanAt = d.time
	}
}

// applyNotice applies another hub's or launcher's announcement of which nodes it suspects, has heard
// again, or considers dead.
func (d *Detector) applyNotice(n *wire.Notice) {
	for _, s := range n.Suspects {
		d.batch.addUndecided(s.ID, d.time)
		if m := d.member(s.ID); m != nil && m.Role == wire.RoleHub && s.Incarnation >= m.inc && d.knowsHub(n.Origin) {
			d.adoptSuspicion(m, n.Origin)
		}
		switch {
		case s.ID == d.cfg.ID:
			if s.Incarnation >= d.inc {
				d.inc = min(s.Incarnation, d.inc+1000) + 1
				d.worsenHealth(1)
			}
			d.announce(func(n *wire.Notice) { n.Clears = append(n.Clears, wire.Subject{ID: d.cfg.ID, Incarnation: d.inc}) })
		case d.links.role(s.ID) != 0:
			if d.flood.vouches == nil || len(d.flood.vouches) >= maxVouches {
				d.flood.vouches = make(map[wire.NodeID]uint32)
			}
			d.flood.vouches[s.ID] = s.Incarnation
			d.send(s.ID, &wire.Beat{Incarnation: d.inc, Health: uint8(d.health), Ask: d.nextProbeSeq(), Suspected: s.Incarnation + 1})
		}
	}
	for _, s := range n.Clears {
		d.batch.removeUndecided(s.ID)
		delete(d.hubs.suspecters, s.ID)
		if m := d.member(s.ID); m != nil && m.suspect != nil && s.Incarnation > m.inc {
			d.markSeenIndirectly(m, s.Incarnation)
		}
	}
	for _, id := range n.Recants {
		d.hubs.removeAccusation(n.Origin, id)
	}
	if len(n.Accuses) > 0 && d.knowsHub(n.Origin) {
		for _, id := range n.Accuses {
			if d.knowsHub(id) {
				d.hubs.addAccusation(n.Origin, id)
			}
		}
		d.countAccusations(n.Accuses)
	}
	d.applyDeaths(n)
}

// vouch announces that a linked node, which other nodes suspect of being dead, is alive. It does so only
// if inc, the incarnation number in the node's heartbeat, is higher than the suspected one; a node raises
// that number to refute a suspicion.
func (d *Detector) vouch(id wire.NodeID, inc uint32) {
	if d.flood == nil {
		return
	}
	if suspected, found := d.flood.vouches[id]; found && inc > suspected {
		delete(d.flood.vouches, id)
		d.announce(func(n *wire.Notice) { n.Clears = append(n.Clears, wire.Subject{ID: id, Incarnation: inc}) })
	}
}
