package swarm

import (
	"math/bits"
	"slices"
)

// Bits is a set of pieces.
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

// With returns a copy of the set that has one more piece.
func (b Bits) With(piece int) Bits {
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
