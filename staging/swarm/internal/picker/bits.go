package picker

import (
	"math/bits"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Bits is a bitmap of piece numbers. A piece is the unit in which pilots transfer a file set to each
// other.
type Bits []uint64

// None returns a bitmap for n pieces of a file set, with no bit set.
func None(n int) Bits { return make(Bits, (n+63)/64) }

// All returns a bitmap for n pieces of a file set, with all n bits set.
func All(n int) Bits {
	b := None(n)
	for i := range b {
		b[i] = ^uint64(0) >> max(0, 64*(i+1)-n)
	}
	return b
}

// Has reports whether the bit with the given index is set. It returns false for an index out of range.
func (b Bits) Has(piece int) bool {
	return piece >= 0 && piece/64 < len(b) && b[piece/64]>>(piece%64)&1 != 0
}

// Add sets the bit with the given index.
func (b Bits) Add(piece int) { b[piece/64] |= 1 << (piece % 64) }

// with returns a copy of the bitmap in which the bit with the given index is also set.
func (b Bits) with(piece int) Bits {
	b = slices.Clone(b)
	b.Add(piece)
	return b
}

func (b Bits) remove(piece int) { b[piece/64] &^= 1 << (piece % 64) }

// Len returns the number of bits that are set.
func (b Bits) Len() (n int) {
	for _, w := range b {
		n += bits.OnesCount64(w)
	}
	return n
}

// quarters is the number of shares into which a file set is divided, so that several pilots of a site can
// each download one from outside. Each has a bit in [wire.Quarters].
const quarters = 4

// maskOf returns the mask that selects, in any 64-bit word of a [Bits], the pieces that belong to the
// quarters q of the file set. Piece number n is in quarter n%4.
func maskOf(q wire.Quarters) uint64 { return uint64(q&wire.AllQuarters) * 0x1111111111111111 }

// counts holds 64 small counters, one for each bit of a bitmap word. Element n holds bit n of all 64
// counters.
type counts [7]uint64

// add increments each of the 64 counters whose bit is set in the bitmap word. It may be called up to
// [wire.MaxNeighbours] times.
func (c *counts) add(word uint64) {
	for n := 0; word != 0; n++ {
		carry := c[n] & word
		c[n] ^= word
		word = carry
	}
}

// least examines the counters whose bits are set in the bitmap word. It returns a bitmap of those with the
// lowest value, and that value.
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
