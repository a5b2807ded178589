package picker

import (
	"math/bits"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Seeder chooses which pieces of a file set the node with the original files sends, so that it sends
// every piece once before any piece twice.
type Seeder struct{ unsent Bits }

// NewSeeder returns a [Seeder] for a file set that is transferred in the given number of pieces, none of
// which has been sent yet.
func NewSeeder(pieces int) *Seeder { return &Seeder{All(pieces)} }

// Answer returns the index of the piece of the file set to send for a pilot's request. A request for a
// specific piece gets that piece. A request for [wire.AnyPiece] gets one that has not been sent yet, from
// the quarters of the file set in m.Among, or AnyPiece if there is none.
func (s *Seeder) Answer(m wire.PieceWanted) int {
	for i := 0; m.Piece == wire.AnyPiece && i < len(s.unsent); i++ {
		if word := s.unsent[i] & maskOf(m.Among); word != 0 {
			m.Piece = 64*i + bits.TrailingZeros64(word)
		}
	}
	if m.Piece != wire.AnyPiece {
		s.unsent.remove(m.Piece)
	}
	return m.Piece
}
