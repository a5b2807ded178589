package picker

import (
	"math/bits"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Seeder chooses the pieces that the origin sends.
type Seeder struct{ unsent Bits }

// NewSeeder returns the seeder of a set of so many pieces.
func NewSeeder(pieces int) *Seeder { return &Seeder{All(pieces)} }

// Answer returns the piece to send to a member that has asked for one of the set, or for [wire.AnyPiece].
// The latter gets one that was not sent yet, or AnyPiece when there is none.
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
