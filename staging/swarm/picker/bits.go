package picker

import (
	"math/bits"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Bits is a bit set of piece numbers. A piece is the unit in which a swarm transfers a file set.
type Bits []uint64

// None returns an empty set with room for n pieces.
func None(n int) Bits { return make(Bits, (n+63)/64) }

// All returns the set of n pieces.
func All(n int) Bits {
	b := None(n)
	for i := range b {
		b[i] = ^uint64(0) >> max(0, 64*(i+1)-n)
	}
	return b
}

// Has reports whether a piece is in the set.
func (b Bits) Has(piece int) bool {
	return piece >= 0 && piece/64 < len(b) && b[piece/64]>>(piece%64)&1 != 0
}

// Add puts a piece into the set.
func (b Bits) Add(piece int) { b[piece/64] |= 1 << (piece % 64) }

// with returns a copy of the set that has one more piece.
func (b Bits) with(piece int) Bits {
	b = slices.Clone(b)
	b.Add(piece)
	return b
}

func (b Bits) remove(piece int) { b[piece/64] &^= 1 << (piece % 64) }

// Len returns the number of pieces in the set.
func (b Bits) Len() (n int) {
	for _, w := range b {
		n += bits.OnesCount64(w)
	}
	return n
}

// quarters is the number of bits in [wire.Quarters].
const quarters = 4

// maskOf returns the mask that selects, in any word of a [Bits], the pieces in the quarters q. Piece n is
// in quarter n%4.
func maskOf(q wire.Quarters) uint64 { return uint64(q&wire.AllQuarters) * 0x1111111111111111 }

// counts holds a counter for each of the 64 pieces in one word of a [Bits]. Element n holds bit n of all
// 64 counters.
type counts [7]uint64

// add increments the counter of each piece in word. It may be called up to [wire.MaxNeighbours] times.
func (c *counts) add(word uint64) {
	for n := 0; word != 0; n++ {
		c[n], word = c[n]^word, c[n]&word
	}
}

// least returns those pieces of a word that have the lowest count, and that count.
func (c *counts) least(word uint64) (pieces uint64, count int) {
	for n := len(c) - 1; n >= 0; n-- {
		if lower := word &^ c[n]; lower != 0 {
			word = lower
		} else {
			count |= 1 << n
		}
	}
	return word, count
}
