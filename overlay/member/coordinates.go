package member

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// coordinates maintains this node's network coordinate. Every few seconds it measures the round-trip time
// to another node, over a link or with datagrams through hubs. It measures the route that messages really
// take, even if a shorter but unusable one exists. A hub measures more at first; see [explorer].
type coordinates struct {
	*linkTable
	routing *router
	cards   *cards

	own        *vivaldi.Node // computes this node's network coordinate; nil until the first coordinate is set
	rand       *rand.Rand
	measureAt  mono.Instant
	turns      int           // number of times that measureAt has passed
	pending    []measurement // round-trip measurements that wait for the peer's answer
	probeLimit Bucket

	explorer *explorer // nil except on hubs
}

// A measurement is a round-trip measurement that waits for the peer's answer.
type measurement struct {
	to        wire.NodeID
	seq       uint64
	sent      mono.Instant
	initiated bool // this node sent the probe; if false, it is timing its reply to the peer's probe
}

// Limits of the round-trip measurements from which network coordinates are computed.
const (
	maxMeasurements    = 64
	measurementTimeout = wire.MaxRTT * time.Millisecond
	probeRate          = 32 // incoming probes answered per second
	probeBurst         = 128
	updatesPerProbe    = 2 // number of peers that are sent this node's new network coordinate each time that it sends a probe
)

func (co *coordinates) init(now mono.Instant) {
	co.rand = rand.New(rand.NewPCG(co.Config.Seed, ^binary.BigEndian.Uint64(co.Config.ID[:])))
	co.measureAt = now.Add(vivaldi.DefaultInterval).Add(time.Duration(co.rand.Int64N(int64(vivaldi.DefaultInterval))))
	co.probeLimit = NewBucket(probeBurst, now)
	if co.Config.Role != wire.RolePilot {
		co.start(now, nil) // hubs and launchers start with the zero network coordinate; a pilot waits to copy a neighbour's
	}
	if co.Config.Role == wire.RoleHub {
		co.explorer = newExplorer(now, co)
	}
}

// start sets the node's first network coordinate: a copy of a neighbour's, or the zero position if from is
// nil.
func (co *coordinates) start(_ mono.Instant, from *wire.Coordinate) {
	if co.own != nil {
		return
	}
	o := vivaldi.Options{ID: co.Config.ID, Site: co.Config.Site, Rand: co.rand}
	if from != nil {
		o.Start = *from
	}
	created, err := vivaldi.New(o)
	if err != nil { // the starting coordinate is invalid
		o.Start = wire.Coordinate{}
		created, _ = vivaldi.New(o)
	}
	co.own = created
}

// current returns this node's network coordinate, or nil if it has none yet.
func (co *coordinates) current() *wire.Coordinate {
	if co.own == nil {
		return nil
	}
	c := co.own.Coordinate()
	return &c
}

// place returns this node's network coordinate, or false if it has none yet.
func (co *coordinates) place() (wire.Coordinate, bool) {
	if co.own == nil {
		return wire.Coordinate{}, false
	}
	return co.own.Coordinate(), true
}

// lookup returns the last known network coordinate and site of a node, or false if they are unknown.
func (co *coordinates) lookup(id wire.NodeID) (vivaldi.Peer, bool) {
	if co.own == nil {
		return vivaldi.Peer{}, false
	}
	if id == co.Config.ID {
		return vivaldi.Peer{ID: id, Site: co.Config.Site, Coordinate: co.own.Coordinate(), At: co.routing.locality}, true
	}
	if c := co.cards.sampler.Card(id); c != nil {
		if at, err := wire.ParseCoordinate(c.Coordinate); err == nil {
			return vivaldi.Peer{ID: id, Site: c.Site, Coordinate: at}, true
		}
	}
	return co.own.Find(id)
}

// wallTime converts a time on this node's clock to the time.Time that package vivaldi expects.
func wallTime(now mono.Instant) time.Time { return time.Unix(0, 0).Add(now.Elapsed()) }

// linkUp measures a new direct link to a hub at once, if this node is a hub or a launcher. Jobs are placed
// by these round-trip times.
func (co *coordinates) linkUp(now mono.Instant, l *Link) {
	if co.explorer != nil {
		co.explorer.linkChanged(l.Peer.ID)
	}
	if co.Config.Role != wire.RolePilot && l.isDirectToHub() {
		co.measure(now, l.Peer.ID)
	}
}

func (co *coordinates) linkDown(id wire.NodeID) {
	if co.explorer != nil {
		co.explorer.linkChanged(id)
	}
}

func (co *coordinates) tick(now mono.Instant) {
	if co.explorer != nil {
		co.explorer.tick(now)
	}
	if now < co.measureAt {
		return
	}

	co.start(now, nil)
	co.measureAt = now.Add(vivaldi.DefaultInterval)
	if co.cards.sampler.IsLazy() {
		// Hubs relay these probes too, and jobs are placed by the coordinates of hubs, not of pilots.
		co.measureAt = now.Add(co.cards.sampler.LazyPeriod())
	}

	co.pending = slices.DeleteFunc(co.pending, func(p measurement) bool {
		if now.Sub(p.sent) < measurementTimeout {
			return false
		}
		if p.initiated {
			co.own.Failed(p.to)
		}
		return true
	})

	co.turns++
	if co.probesRarely() && co.turns%turnsPerRareProbe != 0 {
		return
	}
	if id, ok := co.nextTarget(now); ok {
		co.measure(now, id)
	}
	co.sendCoordinate(updatesPerProbe)
}

// turnsPerRareProbe is the factor by which probes are rarer while probesRarely is true.
const turnsPerRareProbe = 4

// probesRarely reports whether this node is a lazy pilot whose coordinate does not affect the placement of
// jobs. Each of its probes wakes its hub. Unlike gossip, probes cannot be sent during a round of heartbeats,
// because that would add to their round-trip times.
func (co *coordinates) probesRarely() bool {
	return co.cards.sampler.IsLazy() && !co.routing.relaying() && len(co.routing.locality.Hubs) > 0
}

// nextTarget returns the node to probe next, or false if there is none.
func (co *coordinates) nextTarget(now mono.Instant) (wire.NodeID, bool) {
	if co.explorer != nil && co.explorer.hasEnoughLinks() {
		return co.explorer.nextNeighbour(), true
	}

	var view []wire.NodeID
	for _, e := range co.cards.sampler.Peers(now) {
		if e.Card.Site != co.Config.Site {
			view = append(view, e.Card.ID)
		}
	}
	return co.own.Next(wallTime(now), view)
}

// sendCoordinate sends this node's coordinate to at most limit of the peers that have an outdated copy.
func (co *coordinates) sendCoordinate(limit int) {
	for _, id := range co.own.TakeOutdated(limit) {
		if to, ok := co.address(id); ok {
			co.routing.sendDatagram(to, &wire.Placed{At: co.routing.locality, Coordinate: co.own.Coordinate()})
		}
	}
}

func (co *coordinates) next(now mono.Instant) mono.Instant {
	if co.explorer != nil && co.explorer.roundAt != 0 {
		return min(co.measureAt, co.explorer.roundAt)
	}
	return co.measureAt
}

// address returns the address of a node, and whether there is a route to it.
func (co *coordinates) address(id wire.NodeID) (wire.Address, bool) {
	to := wire.Address{ID: id}
	if c := co.cards.sampler.Card(id); c != nil {
		to.Hubs = c.Hubs
	} else if p, ok := co.own.Find(id); ok && p.At != nil {
		to.Hubs = p.At.Hubs
	}
	return to, co.routing.hasRoute(to)
}

// measure sends a probe to a node, to measure the round-trip time to it.
func (co *coordinates) measure(now mono.Instant, id wire.NodeID) {
	to, ok := co.address(id)
	if !ok {
		co.own.Failed(id)
		return
	}
	target, _ := co.lookup(id)
	target.ID = id
	co.routing.sendDatagram(to, &wire.Probe{Seq: co.expect(now, id, true), At: co.routing.locality, Coordinate: co.own.Coordinate(), Hints: co.hints(now, target)})
}

// expect starts timing a round trip to a node, and returns the sequence number that the node's answer must
// carry.
func (co *coordinates) expect(now mono.Instant, id wire.NodeID, initiated bool) uint64 {
	if len(co.pending) >= maxMeasurements {
		co.pending = slices.Delete(co.pending, 0, 1)
	}
	p := measurement{to: id, seq: co.rand.Uint64() | 1, sent: now, initiated: initiated}
	co.pending = append(co.pending, p)
	return p.seq
}

// rtt ends the measurement that an answer belongs to, and returns its round-trip time.
func (co *coordinates) rtt(now mono.Instant, from wire.NodeID, seq uint64) (rtt time.Duration, ok bool) {
	i := slices.IndexFunc(co.pending, func(p measurement) bool { return p.to == from && p.seq == seq })
	if i < 0 {
		return 0, false
	}
	rtt = now.Sub(co.pending[i].sent)
	co.pending = slices.Delete(co.pending, i, i+1)
	return rtt, true
}

// hints returns network coordinates of other nodes, to send to the given peer so that it can find near
// nodes.
func (co *coordinates) hints(now mono.Instant, to vivaldi.Peer) []wire.Hint {
	list := co.own.Hints(wallTime(now), to)
	hints := make([]wire.Hint, 0, len(list))
	for _, h := range list {
		hints = append(hints, wire.Hint{ID: h.Peer.ID, At: h.Peer.At, Coordinate: h.Peer.Coordinate,
			Age: min(h.Age, wire.MaxTime), RTT: h.RTT})
	}
	return hints
}

// learn stores the coordinates that a node has sent: its own and those of other nodes.
func (co *coordinates) learn(now mono.Instant, p vivaldi.Peer, hints []wire.Hint) {
	list := make([]vivaldi.Hint, 1, 1+len(hints))
	list[0].Peer = p
	for _, h := range hints[:min(len(hints), vivaldi.MaxHints-1)] {
		list = append(list, vivaldi.Hint{Peer: vivaldi.Peer{ID: h.ID, Coordinate: h.Coordinate, At: h.At}, Age: h.Age, RTT: h.RTT})
	}
	co.own.ReceiveHints(wallTime(now), p.ID, list)
	if co.explorer != nil {
		co.explorer.heard(now, p.ID)
	}
}

// observe updates this node's coordinate with the round-trip time to p. If that was measured on a link
// between relays, the link state announces it.
func (co *coordinates) observe(now mono.Instant, p vivaldi.Peer, rtt time.Duration) {
	if l := co.Link(p.ID); l != nil {
		co.routing.measured(now, l, rtt)
	}
	if co.explorer == nil || !co.explorer.ignores(p.ID) {
		_ = co.own.Observe(wallTime(now), p, rtt) // a round-trip time that is out of range is ignored
	}
}

// receiveProbe answers another node's probe for measuring the round-trip time, and stores the network
// coordinates in it.
func (co *coordinates) receiveProbe(now mono.Instant, l *Link, from wire.Address, m *wire.Probe) {
	if !co.probeLimit.Take(now, probeRate, probeBurst) {
		co.ReportViolation(l, reasonProbes, "the node sends or forwards too many probes")
		return
	}
	co.start(now, nil)
	p := vivaldi.Peer{ID: from.ID, Coordinate: m.Coordinate, At: m.At}
	co.routing.sendDatagram(from, &wire.ProbeReply{Seq: m.Seq, PlacedSeq: co.expect(now, from.ID, false), At: co.routing.locality,
		Coordinate: co.own.Coordinate(), Hints: co.hints(now, p)})
	co.learn(now, p, m.Hints)
}

// receiveReply handles the answer to this node's probe, and updates this node's network coordinate with
// the measured round-trip time.
func (co *coordinates) receiveReply(now mono.Instant, from wire.Address, m *wire.ProbeReply) {
	rtt, ok := co.rtt(now, from.ID, m.Seq)
	if !ok || co.own == nil {
		return // unsolicited reply
	}
	p := vivaldi.Peer{ID: from.ID, Coordinate: m.Coordinate, At: m.At}
	co.observe(now, p, rtt)
	co.learn(now, p, m.Hints)
	if m.PlacedSeq != 0 {
		co.routing.sendDatagram(from, &wire.Placed{Seq: m.PlacedSeq, At: co.routing.locality, Coordinate: co.own.Coordinate()})
	}
}

// receivePlaced handles a message with another node's network coordinate. If the message acknowledges this
// node's reply to a probe, it also completes a round-trip measurement.
func (co *coordinates) receivePlaced(now mono.Instant, from wire.Address, m *wire.Placed) {
	if co.own == nil {
		return
	}
	p := vivaldi.Peer{ID: from.ID, Coordinate: m.Coordinate, At: m.At}
	if rtt, ok := co.rtt(now, from.ID, m.Seq); ok {
		co.observe(now, p, rtt)
	}
	co.learn(now, p, nil)
}
