package vivaldi

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits on the state of a node, which takes about 6 KiB when all are reached.
const (
	MaxSamples    = 72  // maximum number of peers whose measured round-trip time is stored
	maxCandidates = 32  // maximum number of stored peers that other nodes have reported but whose round-trip time is not measured yet
	nearestCount  = 8   // the measurements of this many nearest peers are not evicted
	MaxHints      = 16  // maximum number of other nodes' network coordinates in one message
	maxTried      = 256 // number of recently probed peers that are remembered, so that they are not chosen again as possibly near peers
)

// DefaultInterval is the default of Options.Interval.
const DefaultInterval = 5 * time.Second

// ErrRefused matches the errors that [Node.Observe] returns for an invalid round-trip time, peer or
// coordinate.
var ErrRefused = errors.New("measurement rejected")

// Options holds the identity and initial position of a node.
type Options struct {
	ID   wire.NodeID
	Site string // empty if the node has no site
	// Start is the node's initial network coordinate, usually that of a nearby node such as its hub. The
	// zero value means the origin. In both cases the coordinate's error estimate starts at its maximum.
	Start wire.Coordinate
	// Interval is the minimum interval between the probes that Next proposes. 0 means [DefaultInterval].
	Interval time.Duration
	// Rand is the source of randomness. It is required.
	Rand *rand.Rand
}

// Node maintains the coordinate of one node and its measurements of its neighbours.
type Node struct {
	id       wire.NodeID
	site     string
	interval time.Duration
	rand     *rand.Rand
	began    time.Time // the time from which values of type tick are counted

	salt       uint64 // salt for the hashes of peer IDs in the tried field
	self       position
	published  wire.Coordinate // the coordinate that this node reports to others; updated when the self field has changed enough
	samples    []sample
	candidates []candidate
	localities
	tried   []uint16 // ring buffer of hashes of the IDs of recently probed peers
	turn    uint8    // next index to overwrite in the tried field, a ring buffer
	probes  uint8    // number of peers that Next has returned for probing, modulo 256
	version uint16   // incremented when the published coordinate changes
	coarse  bool     // see [Node.SetCoarse]
	next    tick     // earliest time of the next probe
}

// position is the node's own coordinate at full precision.
type position struct {
	x             [wire.Dimensions]float64 // milliseconds
	height, error float64
}

// A sample holds the round-trip times measured to one peer, and that peer's network coordinate.
type sample struct {
	id          wire.NodeID
	packed      packedCoordinate
	window      [3]packedRTT // last round-trip times measured to the peer, newest first
	sentVersion uint16       // version of our coordinate last sent to the peer
	at          uint16       // number of the peer's site and hubs in Node.localities
	updated     tick         // time at which the peer's coordinate in the packed field was current
	measured    tick         // when the node last measured the peer
}

// tick is the time since the node's first observation, in hundredths of a second. It is half the size of a
// [time.Duration] and covers 497 days.
type tick uint32

const tickLength = 10 * time.Millisecond

// tick converts t to hundredths of a second since n.began. Earlier times map to 0.
func (n *Node) tick(t time.Time) tick {
	if n.began.IsZero() {
		n.began = t
	}
	return tick(min(max(0, t.Sub(n.began)/tickLength), math.MaxUint32))
}

// age returns how long ago a tick was.
func (n *Node) age(now time.Time, t tick) time.Duration {
	return max(0, now.Sub(n.began)-time.Duration(t)*tickLength)
}

// New returns a node without peers. It returns an error if o.Rand is nil or o.Start is invalid.
func New(o Options) (*Node, error) {
	if o.Rand == nil {
		return nil, errors.New("vivaldi: Options.Rand is nil")
	}

	n := &Node{id: o.ID, site: o.Site, interval: o.Interval, rand: o.Rand, salt: o.Rand.Uint64()}
	if n.interval <= 0 {
		n.interval = DefaultInterval
	}

	n.self = position{height: 1, error: wire.MaxError}
	if o.Start != (wire.Coordinate{}) {
		if err := o.Start.Validate(); err != nil {
			return nil, fmt.Errorf("invalid start coordinate: %w", err)
		}
		for k, x := range o.Start.Position {
			n.self.x[k] = float64(x)
		}
		n.self.height = float64(o.Start.Height)
	}

	n.published = n.current()
	return n, nil
}

// Coordinate returns the node's published coordinate, which is always valid. It changes only when the node
// has moved by more than [settledLimit] or its error estimate has changed substantially.
func (n *Node) Coordinate() wire.Coordinate { return n.published }

// settledLimit is how far a node may move without publishing a new coordinate, in milliseconds.
const settledLimit = 2.0

// publish publishes the node's coordinate if the position or error has changed enough.
func (n *Node) publish() {
	c := n.current()
	sum := 0.0
	for k := range c.Position {
		d := float64(c.Position[k] - n.published.Position[k])
		sum += d * d
	}
	moved := math.Sqrt(sum) + math.Abs(float64(c.Height-n.published.Height))
	if r := c.Error / n.published.Error; moved > settledLimit || r < 0.75 || r > 1.5 {
		n.published = c
		n.version++
	}
}

// current returns the node's current position as a coordinate.
func (n *Node) current() wire.Coordinate {
	c := wire.Coordinate{Height: float32(n.self.height), Error: float32(n.self.error)}
	for k, x := range n.self.x {
		c.Position[k] = float32(x)
	}
	return c
}

// Observe records a measured round-trip time to peer p, together with p's coordinate, and recomputes the
// node's position. rtt is the time over the path that messages really take, which may include hubs. Peers
// of the node's own site are ignored. An error matches [ErrRefused] and leaves the node unchanged.
func (n *Node) Observe(now time.Time, p Peer, rtt time.Duration) error {
	if p.ID == n.id {
		return fmt.Errorf("%w: node %s measured itself", ErrRefused, p.ID.Short())
	}
	if rtt <= 0 || rtt > wire.MaxRTT*time.Millisecond {
		return fmt.Errorf("%w: round-trip time %v to node %s is out of range", ErrRefused, rtt, p.ID.Short())
	}
	if err := p.Coordinate.Validate(); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrRefused, p.ID.Short(), err)
	}

	if n.site != "" && n.site == p.site() {
		n.Failed(p.ID) // remove the peer from those waiting for a probe: the round-trip time within a site need not be measured
		return nil
	}

	s := n.sampleFor(p.ID)
	s.packed = packCoordinate(&p.Coordinate)
	s.updated = n.tick(now)
	s.measured = n.tick(now)
	s.at = cmp.Or(n.localityNumber(p.At), s.at)
	s.sentVersion = n.version // mark the peer as up to date, because the probe carried this node's coordinate
	s.add(packRTT(milliseconds(rtt)))
	n.Refit(now)
	return nil
}

// SetCoarse selects a coarse fit, in which all measurements have the same weight and none is an outlier.
//
// Nodes that all start at the origin need that for their first fits. The normal fit favours near peers and
// discounts outliers, so it can leave two distant regions folded onto each other.
func (n *Node) SetCoarse(coarse bool) { n.coarse = coarse }

// Refit recomputes the node's position from the stored measurements, after its peers' coordinates have
// changed.
func (n *Node) Refit(now time.Time) {
	if len(n.samples) > 0 {
		n.fit(now)
		n.publish()
	}
}

// sampleFor returns the measurement record of a peer, creating it if necessary. If n.samples is full, the
// new record replaces an existing one.
func (n *Node) sampleFor(id wire.NodeID) *sample {
	n.dropCandidate(id)
	if s := n.sample(id); s != nil {
		return s
	}

	n.markTried(id)
	fresh := sample{id: id}
	if len(n.samples) < MaxSamples {
		n.samples = append(growByOne(n.samples, MaxSamples), fresh)
		return &n.samples[len(n.samples)-1]
	}

	// Of two random peers, evict the one that was measured longer ago, but not one of the nearest peers.
	limit := n.neighbourLimit()
	victim := -1
	for range 16 {
		i := n.rand.IntN(len(n.samples))
		if n.samples[i].median() <= limit {
			continue
		}
		if victim >= 0 {
			if n.samples[i].measured < n.samples[victim].measured {
				victim = i
			}
			break
		}
		victim = i
	}

	if victim < 0 { // every peer drawn was among the nearest, so evict a random one
		victim = n.rand.IntN(len(n.samples))
	}
	n.samples[victim] = fresh
	return &n.samples[victim]
}

func (n *Node) sample(id wire.NodeID) *sample {
	if i := slices.IndexFunc(n.samples, func(s sample) bool { return s.id == id }); i >= 0 {
		return &n.samples[i]
	}
	return nil
}

// Find returns the last known coordinate, site and hubs of a peer that this node has measured or heard of.
func (n *Node) Find(id wire.NodeID) (Peer, bool) {
	if s := n.sample(id); s != nil {
		return peerAt(id, n.localities.get(s.at), s.packed.coordinate()), true
	}
	if i := slices.IndexFunc(n.candidates, func(c candidate) bool { return c.id == id }); i >= 0 {
		c := &n.candidates[i]
		return peerAt(id, n.localities.get(c.at), c.packed.coordinate()), true
	}
	return Peer{}, false
}

// Forget removes the measurements and coordinate of a peer, for example a dead one.
func (n *Node) Forget(id wire.NodeID) {
	n.samples = slices.DeleteFunc(n.samples, func(s sample) bool { return s.id == id })
	n.dropCandidate(id)
}

// TakeOutdated returns up to limit peers that have an outdated copy of this node's network coordinate,
// most outdated first, and marks them as up to date. The caller must send them the coordinate. Once the
// position is stable, TakeOutdated returns few peers.
func (n *Node) TakeOutdated(limit int) []wire.NodeID {
	var behind []int
	for i := range n.samples {
		if n.samples[i].sentVersion != n.version {
			behind = append(behind, i)
		}
	}
	slices.SortStableFunc(behind, func(a, b int) int {
		return cmp.Compare(n.version-n.samples[b].sentVersion, n.version-n.samples[a].sentVersion)
	})
	behind = behind[:min(len(behind), max(limit, 0))]
	ids := make([]wire.NodeID, len(behind))
	for k, i := range behind {
		n.samples[i].sentVersion = n.version
		ids[k] = n.samples[i].id
	}
	return ids
}

// add records a round-trip time measured to the peer. The last three are kept.
func (s *sample) add(rtt packedRTT) {
	copy(s.window[1:], s.window[:2])
	s.window[0] = rtt
}

// median returns the lower median of the last three measurements. One delayed answer has no effect, and a
// changed path takes effect at the second measurement.
func (s *sample) median() packedRTT {
	a := s.window[0]
	b := s.window[1]
	c := s.window[2]
	switch {
	case b == 0:
		return a
	case c == 0:
		return min(a, b)
	}
	return max(min(a, b), min(max(a, b), c))
}

// rtt returns the median of the last round-trip times to the peer, in milliseconds.
func (s *sample) rtt() float64 { return s.median().milliseconds() }

func clamp(x, low, high float64) float64 { return math.Max(low, math.Min(high, x)) }
