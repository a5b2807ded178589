package vivaldi

import (
	"math"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The types in this file store peers compactly, because one machine may simulate ten thousand nodes that
// each remember a hundred peers. The rounding does not matter: a node publishes its position only to
// within [settledLimit], and measurements of one path always vary.

// spot is a compact coordinate. It stores the position in units of 1/16 ms, the height in units of 1/64
// ms, and the error in units of 1/40000. Forwarding a spot and storing it again loses no further
// precision.
type spot struct {
	position      [wire.Dimensions]int16
	height, error uint16
}

// Fixed-point scales of a spot: units per millisecond, and units per relative error of 1. All valid
// coordinates fit and remain valid after rounding.
const (
	positionParts = 16
	heightParts   = 64
	errorParts    = 40000
)

func spotOf(c *wire.Coordinate) (s spot) {
	for k, x := range c.Position {
		s.position[k] = int16(math.RoundToEven(float64(x) * positionParts))
	}
	s.height = uint16(math.RoundToEven(float64(c.Height) * heightParts))
	s.error = uint16(math.RoundToEven(float64(c.Error) * errorParts))
	return s
}

// coordinate converts s to a coordinate, which is valid if the original was.
func (s *spot) coordinate() (c wire.Coordinate) {
	for k, x := range s.position {
		c.Position[k] = float32(x) / positionParts
	}
	c.Height = float32(s.height) / heightParts
	c.Error = float32(s.error) / errorParts
	return c
}

// span is a round-trip time, stored as a floating-point number with 11 fraction bits. It is accurate to
// 0.025 % from 15 nanoseconds to a minute. Zero means no measurement. Spans can be compared as integers.
type span uint16

const (
	spanShift = 23 - 11          // fraction bits of a float32 that a span drops
	spanFirst = (127 - 16) << 11 // upper bits of the float32 that maps to span 0
	never     = math.MaxUint16   // a span longer than any round trip
)

// spanOf converts a non-negative number of milliseconds to the nearest span.
func spanOf(ms float64) span {
	const half = 1 << (spanShift - 1) // round instead of truncating
	bits := int(math.Float32bits(float32(ms))+half) >> spanShift
	return span(min(max(bits-spanFirst, 1), never))
}

func (s span) milliseconds() float64 {
	if s == 0 {
		return 0
	}
	return float64(math.Float32frombits((spanFirst + uint32(s)) << spanShift))
}

// localities stores each distinct locality once, because most peers of a site have the same hubs. A peer
// refers to its locality by index plus one; 0 means unknown.
type localities []*wire.Locality

func (l localities) get(number uint16) *wire.Locality {
	if number == 0 {
		return nil
	}
	return l[number-1]
}

// number returns the number of locality at, adding it if necessary. The caller must store the number in a
// sample or candidate, or it may be reused for another locality.
func (n *Node) number(at *wire.Locality) uint16 {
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
		n.localities = append(room(l, math.MaxUint16), nil)
	}
	n.localities[i] = at
	return uint16(i + 1)
}

// prune removes the localities that no sample or candidate refers to.
func (n *Node) prune() {
	used := make([]bool, len(n.localities)+1)
	for i := range n.samples {
		used[n.samples[i].at] = true
	}
	for i := range n.others {
		used[n.others[i].at] = true
	}
	for i := range n.localities {
		if !used[i+1] {
			n.localities[i] = nil
		}
	}
}

// room returns list with capacity for one more element. The capacity grows in small steps and never
// exceeds limit.
func room[T any](list []T, limit int) []T {
	if len(list) < cap(list) {
		return list
	}
	return append(make([]T, 0, min(len(list)+8, limit)), list...)
}
