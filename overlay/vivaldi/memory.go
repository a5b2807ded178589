package vivaldi

import (
	"math"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The types in this file store peers compactly, because one machine may simulate ten thousand nodes that
// each remember a hundred peers. The rounding does not matter: a node publishes its position only to
// within [settledLimit], and measurements of one path always vary.

// A packedCoordinate is a compact form of a Vivaldi network coordinate. It stores the position in units of
// 1/16 ms, the height (the node's access latency) in units of 1/64 ms, and the relative error in units of
// 1/40000. Unpacking one and packing it again loses no further precision.
type packedCoordinate struct {
	position      [wire.Dimensions]int16
	height, error uint16
}

// Fixed-point scales of a packedCoordinate: units per millisecond, and units per relative error of 1. All valid
// coordinates fit and remain valid after rounding.
const (
	positionParts = 16
	heightParts   = 64
	errorParts    = 40000
)

func packCoordinate(c *wire.Coordinate) (s packedCoordinate) {
	for k, x := range c.Position {
		s.position[k] = int16(math.RoundToEven(float64(x) * positionParts))
	}
	s.height = uint16(math.RoundToEven(float64(c.Height) * heightParts))
	s.error = uint16(math.RoundToEven(float64(c.Error) * errorParts))
	return s
}

// coordinate converts p to a coordinate, which is valid if the original was.
func (p *packedCoordinate) coordinate() (c wire.Coordinate) {
	for k, x := range p.position {
		c.Position[k] = float32(x) / positionParts
	}
	c.Height = float32(p.height) / heightParts
	c.Error = float32(p.error) / errorParts
	return c
}

// packedRTT is a round-trip time, stored as a floating-point number with 11 fraction bits. It is accurate to
// 0.025 % from 15 nanoseconds to a minute. Zero means no measurement. Values can be compared as integers.
type packedRTT uint16

const (
	rttShift     = 23 - 11          // fraction bits of a float32 that a packedRTT drops
	rttBase      = (127 - 16) << 11 // upper bits of the float32 that maps to the packedRTT 0
	maxPackedRTT = math.MaxUint16   // largest packedRTT value; longer than any real round-trip time
)

// packRTT converts a non-negative number of milliseconds to the nearest packedRTT.
func packRTT(ms float64) packedRTT {
	const half = 1 << (rttShift - 1) // round instead of truncating
	bits := int(math.Float32bits(float32(ms))+half) >> rttShift
	return packedRTT(min(max(bits-rttBase, 1), maxPackedRTT))
}

func (r packedRTT) milliseconds() float64 {
	if r == 0 {
		return 0
	}
	return float64(math.Float32frombits((rttBase + uint32(r)) << rttShift))
}

// localities stores each distinct combination of a site and its hubs once, because most peers of a site
// have the same hubs. A peer refers to its [wire.Locality] by index plus one; 0 means unknown.
type localities []*wire.Locality

func (l localities) get(number uint16) *wire.Locality {
	if number == 0 {
		return nil
	}
	return l[number-1]
}

// localityNumber returns the number (index plus one) under which n.localities stores the given site and
// hubs, adding them if necessary. The caller must store the number in a peer's [sample] or [candidate], or
// it may be reused for another site and hubs.
func (n *Node) localityNumber(at *wire.Locality) uint16 {
	if at == nil {
		return 0
	}

	l := n.localities
	i := slices.Index(l, at)
	if i < 0 {
		i = slices.IndexFunc(l, func(x *wire.Locality) bool {
			return x != nil && x.Site == at.Site && slices.Equal(x.Hubs, at.Hubs)
		})
	}

	if i < 0 && len(l) == cap(l) {
		n.prune()
	}
	if i < 0 {
		i = slices.Index(l, nil)
	}
	if i < 0 {
		i = len(l)
		n.localities = append(growByOne(l, math.MaxUint16), nil)
	}

	n.localities[i] = at
	return uint16(i + 1)
}

// prune removes the entries of n.localities that no known peer refers to.
func (n *Node) prune() {
	used := make([]bool, len(n.localities)+1)
	for i := range n.samples {
		used[n.samples[i].at] = true
	}
	for i := range n.candidates {
		used[n.candidates[i].at] = true
	}
	for i := range n.localities {
		if !used[i+1] {
			n.localities[i] = nil
		}
	}
}

// growByOne returns list with capacity for one more element. The capacity grows in small steps and never
// exceeds limit.
func growByOne[T any](list []T, limit int) []T {
	if len(list) < cap(list) {
		return list
	}
	return append(make([]T, 0, min(len(list)+8, limit)), list...)
}
