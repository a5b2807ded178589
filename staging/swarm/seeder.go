package swarm

import "github.com/zorilla-grid/zorilla/overlay/wire"

// A Seeder chooses the pieces that the origin sends.
type Seeder struct {
	pieces int
	sent   Bits
	next   int // all pieces before it were sent
}

// NewSeeder returns the seeder of a set of so many pieces.
func NewSeeder(pieces int) *Seeder { return &Seeder{pieces: pieces, sent: None(pieces)} }

// Answer returns the piece to send to a member that has asked for one of the set, or for [wire.AnyPiece].
// The latter gets one that was not sent yet, or AnyPiece when there is none.
func (s *Seeder) Answer(piece int) int {
	if piece == wire.AnyPiece {
		for s.sent.Has(s.next) {
			s.next++
		}
		if s.next == s.pieces {
			return wire.AnyPiece
		}
		piece = s.next
	}
	s.sent.Add(piece)
	return piece
}
