package swarm

import (
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// uses reports whether a source may be asked at present: the rule of the package.
func (p *Picker) uses(now time.Duration, s *source) bool {
	switch {
	case s.near:
		return true
	case p.hasSenior(now, true):
		return false
	}
	return s != p.origin || p.feeds || !p.hasSenior(now, false)
}

// hasSenior reports whether a senior works, at this site or at another.
func (p *Picker) hasSenior(now time.Duration, near bool) bool {
	return slices.ContainsFunc(p.peers, func(s *source) bool { return s.senior && s.near == near && s.works(now) })
}

// fill asks a source for as many pieces as its window has room for.
func (p *Picker) fill(now time.Duration, s *source) {
	if s.state != open || !p.offers(s) || !p.uses(now, s) {
		return
	}
	window := s.window(now)
	if s == p.origin || p.fewBusy(s) {
		window++
	}
	for len(s.asks) < window {
		piece, ok := p.choose(now, s)
		if !ok {
			return
		}
		if piece != wire.AnyPiece {
			p.wanted.remove(piece)
		}
		if len(s.asks) == 0 {
			s.since = now
		}
		s.asks = append(s.asks, piece)
		p.fx.Asks = append(p.fx.Asks, Ask{s.id, piece})
	}
}

// fewBusy reports whether too few other sources are at work to fill the pause between a source's answer and the
// next question. Between sites that pause is long.
func (p *Picker) fewBusy(s *source) bool {
	busy := 0
	for _, o := range p.peers {
		if o != s && o.near == s.near && len(o.asks) > 0 {
			busy++
		}
	}
	return busy == 0 || !s.near && busy < importerDegree/2
}

// offers reports whether a source has a piece that is wanted.
func (p *Picker) offers(s *source) bool {
	for i, w := range p.wanted {
		if w&s.has[i] != 0 {
			return true
		}
	}
	return false
}

// choose returns the piece to ask a source for next.
func (p *Picker) choose(now time.Duration, s *source) (piece int, ok bool) {
	piece, holders := p.rarest(s)
	switch {
	case piece < 0:
		return 0, false
	case s != p.origin:
		return piece, true
	case p.fresh:
		return wire.AnyPiece, holders == 0 || len(s.asks) == 0
	}
	alone := !slices.ContainsFunc(p.peers, func(o *source) bool { return !o.near && o.state == open })
	return piece, alone || now >= p.repeatAt
}

// maxCompared bounds the pieces among which the rarest is looked for.
const maxCompared = 64

// rarest returns a wanted piece of a source that the fewest neighbours have, and their number; -1 if there is
// none. What a neighbour at this site has is not taken from outside.
func (p *Picker) rarest(s *source) (piece, fewest int) {
	piece, fewest = -1, math.MaxInt
	first, compared, ties := p.rand.IntN(len(p.wanted)), 0, 0
	for n := 0; n < len(p.wanted) && compared < maxCompared; n++ {
		i := (first + n) % len(p.wanted)
		word := p.wanted[i] & s.has[i]
		for _, o := range p.peers {
			if !s.near && o.near && o.state == open {
				word &^= o.has[i]
			}
		}
		for ; word != 0; word &= word - 1 {
			candidate := 64*i + bits.TrailingZeros64(word)
			holders := p.holders(candidate)
			if compared++; holders < fewest {
				fewest, ties = holders, 0
			}
			if holders == fewest {
				if ties++; p.rand.IntN(ties) == 0 {
					piece = candidate
				}
			}
		}
	}
	return piece, fewest
}

// holders returns how many neighbours can be asked for a piece.
func (p *Picker) holders(piece int) (n int) {
	for _, s := range p.peers {
		if s.state == open && s.has.Has(piece) {
			n++
		}
	}
	return n
}
