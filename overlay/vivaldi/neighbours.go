package vivaldi

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Neighbour is a peer to which this node has measured the round-trip time.
type Neighbour struct {
	ID  wire.NodeID
	RTT time.Duration // median of the last three round-trip times measured to the peer
}

// A Hint is the network coordinate of a third node, which one node sends to another so that the recipient
// can find near peers. It contains durations rather than absolute times.
type Hint struct {
	Peer Peer
	Age  time.Duration // time since the peer's network coordinate was known to be current
	RTT  time.Duration // round-trip time from the hint's sender to the peer; 0 if not measured
}

// A candidate is a peer whose network coordinate another node has reported, but to which this node has not
// measured the round-trip time yet.
type candidate struct {
	id      wire.NodeID
	packed  packedCoordinate
	bound   packedRTT // upper bound of the round-trip time to this peer: the time via a third node whose round-trip times to both are known
	at      uint16    // number of the peer's site and hubs in Node.localities
	updated tick      // time at which the peer's coordinate in the packed field was current
}

// Best returns up to limit peers with the lowest measured round-trip times, nearest first. It omits the
// peers of the node's own site, which count as nearer than all others.
func (n *Node) Best(limit int) []Neighbour {
	order := n.nearest()
	best := make([]Neighbour, 0, max(0, min(limit, len(order))))
	for _, i := range order[:cap(best)] {
		s := &n.samples[i]
		best = append(best, Neighbour{s.id, time.Duration(s.rtt() * float64(time.Millisecond))})
	}
	return best
}

// nearest returns the indices of the measured peers in n.samples, nearest first.
func (n *Node) nearest() []int {
	order := make([]int, len(n.samples))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(n.samples[a].median(), n.samples[b].median()) })
	return order
}

// neighbourLimit returns the round-trip time to the farthest of the nearestCount nearest measured peers.
func (n *Node) neighbourLimit() packedRTT {
	var buf [MaxSamples]packedRTT
	all := buf[:0]
	for i := range n.samples {
		all = append(all, n.samples[i].median())
	}
	slices.Sort(all)
	return all[min(nearestCount, len(all))-1]
}

// Next returns the next peer whose round-trip time should be measured with a probe. Occasionally that is a
// near peer whose measurement is old. Otherwise it is either a random peer from view, which keeps this
// node's coordinate accurate, or the unmeasured peer that is estimated to be nearest. The view argument
// lists the peers that the caller knows, for example through gossip, and may be empty. Next returns false
// if the next probe is not due yet or there is no peer to probe.
//
// The caller then calls [Node.Observe], or [Node.Failed] if there is no answer.
func (n *Node) Next(now time.Time, view []wire.NodeID) (wire.NodeID, bool) {
	if n.tick(now) < n.next {
		return wire.NodeID{}, false
	}
	id, ok := n.choose(now, view)
	if ok {
		n.next = n.tick(now.Add(n.interval))
		n.probes++
	}
	return id, ok
}

func (n *Node) choose(now time.Time, view []wire.NodeID) (wire.NodeID, bool) {
	if n.probes%16 == 15 {
		if id, ok := n.oldNeighbour(now); ok {
			return id, true
		}
	}
	if len(n.samples) >= minSamples && n.rand.IntN(randomProbesOutOf) >= randomProbes {
		if id, ok := n.nearestCandidate(); ok {
			return id, true
		}
	}

	for range 8 {
		if len(view) == 0 {
			break
		}
		if id := view[n.rand.IntN(len(view))]; id != n.id {
			return id, true
		}
	}

	if len(n.candidates) > 0 {
		return n.candidates[n.rand.IntN(len(n.candidates))].id, true
	}
	if len(n.samples) > 0 {
		return n.samples[n.rand.IntN(len(n.samples))].id, true
	}
	return wire.NodeID{}, false
}

// Parameters for choosing the peer to probe.
const (
	minSamples        = 6 // number of measured peers needed before peers that only other nodes have reported are probed
	randomProbes      = 4 // probes to random peers, out of every randomProbesOutOf
	randomProbesOutOf = 10
	estimateMargin    = 1.5 // factor by which an unmeasured peer may be nearer than estimated
)

// oldNeighbour returns the neighbour with the oldest measurement, if that is older than 32 probe
// intervals.
func (n *Node) oldNeighbour(now time.Time) (id wire.NodeID, ok bool) {
	oldest := 32 * n.interval
	order := n.nearest()
	for _, i := range order[:min(nearestCount, len(order))] {
		if age := n.age(now, n.samples[i].measured); age > oldest {
			id = n.samples[i].id
			ok = true
			oldest = age
		}
	}
	return id, ok
}

// nearestCandidate returns the unmeasured peer with the lowest estimated round-trip time, if it may be
// nearer than one of the nearestCount nearest measured peers. Otherwise it returns false: probing a random
// peer then gives more information about this node's position.
func (n *Node) nearestCandidate() (id wire.NodeID, ok bool) {
	best := math.Inf(1)
	if len(n.samples) >= nearestCount {
		best = estimateMargin * n.neighbourLimit().milliseconds()
	}
	own := n.current()
	for i := range n.candidates {
		c := &n.candidates[i]
		if d := c.distance(&own); d < best && !n.wasTried(c.id) {
			id = c.id
			ok = true
			best = d
		}
	}
	return id, ok
}

// distance returns an optimistic estimate of the round-trip time to the unmeasured peer c, in
// milliseconds. It ignores the Height fields (access latencies) of the coordinates, because they do not
// predict the path between two nodes at one position. An estimate that is too low costs only one probe.
func (c *candidate) distance(own *wire.Coordinate) float64 {
	theirs := c.packed.coordinate()
	flat := distance(own, &theirs) - float64(own.Height) - float64(theirs.Height)
	return math.Min(flat, c.bound.milliseconds())
}

// ReceiveHints stores, in order, the network coordinates that a peer has sent of other nodes or of itself.
// It ignores invalid entries and all but the first [MaxHints].
func (n *Node) ReceiveHints(now time.Time, from wire.NodeID, hints []Hint) {
	n.tick(now)
	via := 0.0 // round-trip time to the sender
	if s := n.sample(from); s != nil {
		via = s.rtt()
	}

	for _, h := range hints[:min(len(hints), MaxHints)] {
		p := &h.Peer
		sameSite := n.site != "" && n.site == p.site()
		negative := h.Age < 0 || h.RTT < 0
		isLocal := p.ID == n.id || sameSite
		if isLocal || negative || p.Coordinate.Validate() != nil {
			continue
		}

		updatedAt := n.tick(now.Add(-h.Age))
		if s := n.sample(p.ID); s != nil {
			if updatedAt > s.updated {
				s.packed = packCoordinate(&p.Coordinate)
				s.updated = updatedAt
				s.at = cmp.Or(n.localityNumber(p.At), s.at)
			}
			continue
		}

		bound := packedRTT(maxPackedRTT)
		if via > 0 && h.RTT > 0 {
			bound = packRTT(via + milliseconds(h.RTT))
		}
		n.consider(candidate{id: p.ID, packed: packCoordinate(&p.Coordinate), bound: bound, updated: updatedAt}, p.At)
	}
}

// consider adds or updates a peer whose round-trip time has not been measured yet. If n.candidates is
// full, c replaces the farthest of three random entries, so near peers tend to remain.
func (n *Node) consider(c candidate, at *wire.Locality) {
	if i := slices.IndexFunc(n.candidates, func(o candidate) bool { return o.id == c.id }); i >= 0 {
		o := &n.candidates[i]
		if c.updated > o.updated {
			o.at = cmp.Or(n.localityNumber(at), o.at)
			o.packed = c.packed
			o.updated = c.updated
		}
		o.bound = min(o.bound, c.bound)
		return
	}

	c.at = n.localityNumber(at)
	if len(n.candidates) < maxCandidates {
		n.candidates = append(growByOne(n.candidates, maxCandidates), c)
		return
	}

	own := n.current()
	victim := 0
	far := -1.0
	for range 3 {
		i := n.rand.IntN(len(n.candidates))
		d := n.candidates[i].distance(&own)
		if n.wasTried(n.candidates[i].id) {
			d += wire.MaxRTT
		}
		if d > far {
			victim = i
			far = d
		}
	}

	n.candidates[victim] = c
}

// Hints returns the network coordinates of up to [MaxHints] other nodes, to send to the given peer. A
// quarter are the nodes nearest to that peer's coordinate, a quarter are this node's nearest neighbours,
// and the rest are random.
func (n *Node) Hints(now time.Time, to Peer) []Hint {
	all := make([]Hint, 0, len(n.samples)+len(n.candidates))
	for i := range n.samples {
		s := &n.samples[i]
		if s.id != to.ID {
			all = append(all, Hint{peerAt(s.id, n.localities.get(s.at), s.packed.coordinate()), n.age(now, s.updated), time.Duration(s.rtt() * float64(time.Millisecond))})
		}
	}
	for i := range n.candidates {
		if c := &n.candidates[i]; c.id != to.ID {
			all = append(all, Hint{peerAt(c.id, n.localities.get(c.at), c.packed.coordinate()), n.age(now, c.updated), 0})
		}
	}

	n.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	if len(all) <= MaxHints {
		return all
	}
	// Move the peers whose coordinates will be sent to the front of the list: first those nearest to the
	// recipient, then those nearest to this node.
	moveToFront(all, MaxHints/4, func(h *Hint) float64 { return distance(&to.Coordinate, &h.Peer.Coordinate) })
	moveToFront(all[MaxHints/4:], MaxHints/4, func(h *Hint) float64 {
		if h.RTT == 0 {
			return math.Inf(1)
		}
		return float64(h.RTT)
	})
	return slices.Clip(all[:MaxHints])
}

// moveToFront moves the k hints with the smallest keys to the front.
func moveToFront(all []Hint, k int, key func(*Hint) float64) {
	keys := make([]float64, len(all))
	for i := range all {
		keys[i] = key(&all[i])
	}
	for i := range min(k, len(all)) {
		least := i
		for j := i + 1; j < len(all); j++ {
			if keys[j] < keys[least] {
				least = j
			}
		}
		all[i], all[least] = all[least], all[i]
		keys[i], keys[least] = keys[least], keys[i]
	}
}

// Failed records that a peer did not answer a probe, and removes it from the peers that wait for a first
// measurement. If its round-trip time was measured earlier, that measurement is kept until [Node.Forget]
// is called or another peer's replaces it.
func (n *Node) Failed(id wire.NodeID) {
	n.dropCandidate(id)
	n.markTried(id)
}

func (n *Node) dropCandidate(id wire.NodeID) {
	if i := slices.IndexFunc(n.candidates, func(c candidate) bool { return c.id == id }); i >= 0 {
		last := len(n.candidates) - 1
		n.candidates[i] = n.candidates[last]
		n.candidates = n.candidates[:last]
	}
}

// mark returns the 16-bit hash of id that is stored in n.tried, the ring buffer of recently probed peers.
// The hash is salted, so that a peer cannot choose an ID that collides with another. About one unprobed
// peer in 200 is mistaken for a probed one, until the buffer has wrapped around once.
func (n *Node) mark(id wire.NodeID) uint16 {
	x := n.salt ^ binary.BigEndian.Uint64(id[:]) ^ binary.BigEndian.Uint64(id[8:])
	return uint16(x * 0x9e3779b97f4a7c15 >> 48)
}

func (n *Node) wasTried(id wire.NodeID) bool { return slices.Contains(n.tried, n.mark(id)) }

func (n *Node) markTried(id wire.NodeID) {
	if n.wasTried(id) {
		return
	}
	if len(n.tried) < maxTried {
		n.tried = append(growByOne(n.tried, maxTried), n.mark(id))
		return
	}
	n.tried[n.turn] = n.mark(id)
	n.turn = uint8((int(n.turn) + 1) % maxTried)
}
