package picker

import (
	"math/bits"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Seeder chooses the pieces that the original source of a file set sends, so that it sends every piece
// once before any piece twice.
type Seeder struct{ unsent Bits }

// NewSeeder returns a seeder for a set with the given number of pieces.
func NewSeeder(pieces int) *Seeder { return &Seeder{All(pieces)} }

// Answer returns the piece to send for a member's request. A request for a specific piece gets that piece.
// A request for [wire.AnyPiece] gets a piece in the requested quarters that has not been sent yet, or
// AnyPiece if there is none.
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
