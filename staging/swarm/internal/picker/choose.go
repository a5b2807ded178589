package picker

import (
	"math"
	"math/bits"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// assign decides which quarters of the file set may be requested from each peer, so that the same data
// enters a site only once. The package comment has the rules.
func (p *Picker) assign(now mono.Instant) {
	// Quarters of the file set that responsive neighbours will provide, at this site and at sites that
	// joined earlier.
	var atSite, atSeniorSites wire.Quarters
	for _, s := range p.peers {
		switch {
		case !s.isWorking(now): // an unresponsive peer provides nothing
		case s.near && s.senior:
			atSite = wire.AllQuarters
		case s.near:
			atSite |= s.imports
		case s.senior:
			atSeniorSites |= s.imports
		}
	}

	outside := p.imports | wire.AllQuarters&^atSite
	for _, s := range p.peers {
		s.use = outside
		if s.near {
			s.use = wire.AllQuarters
		}
	}

	p.origin.use = outside
	if !p.feeds {
		p.origin.use &^= atSeniorSites
	}
}

// awaitsSenior reports whether it is too early to begin downloading from another site. That is so while a
// stream is opening to a peer at this site that began its download earlier, and may have all the files.
func (p *Picker) awaitsSenior(now mono.Instant) bool {
	return p.far == 0 && slices.ContainsFunc(p.peers, func(s *source) bool { return s.near && s.senior && s.state == opening && s.isWorking(now) })
}

// opensLater reports whether opening the stream to the peer s can wait until the first data has arrived.
// That is so for a peer at this site that began its download later, and gets its own data from pilots such
// as this one. The streams that bring the first data then open sooner.
func (p *Picker) opensLater(now mono.Instant, s *source) bool {
	isJunior := s.near && !s.senior && s.imports == 0
	unmeasured := p.near == 0 && p.far == 0
	return isJunior && unmeasured && now.Sub(p.began) < minLateTime
}

// fill requests pieces of the file set from the peer s, until its limit of outstanding requests is
// reached.
func (p *Picker) fill(now mono.Instant, s *source) {
	if s.state != open || s.use == 0 {
		return
	}
	if !s.near && p.awaitsSenior(now) {
		return
	}

	for window := s.window(now); len(s.asks) < window; {
		piece, ok := p.choose(now, s)
		if !ok {
			return
		}

		ask := Ask{s.id, wire.PieceWanted{Piece: piece}}
		if piece == wire.AnyPiece {
			ask.Among = s.use
		} else {
			p.wanted.remove(piece)
		}
		if len(s.asks) == 0 {
			s.since = now
		}
		s.asks = append(s.asks, piece)
		p.fx.Asks = append(p.fx.Asks, ask)
	}
}

// choose returns the index of the next piece of the file set to request from the peer s, and whether to
// request one at all.
func (p *Picker) choose(now mono.Instant, s *source) (piece int, ok bool) {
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

// maxCompared limits how many pieces of the file set are compared in the search for the one that the
// fewest peers have.
const maxCompared = 64

// rarest looks among the pieces of the file set that the peer s has and this pilot still needs. It returns
// the index of one that the fewest peers have, or -1, and the number of those peers. A piece that a peer
// at this site has is never taken from another site.
func (p *Picker) rarest(s *source) (piece, fewest int) {
	piece = -1
	fewest = math.MaxInt
	i := p.rand.IntN(len(p.wanted))
	compared := 0
	ties := 0
	mask := maskOf(s.use)
	for n := 0; n < len(p.wanted) && compared < maxCompared; n++ {
		i++
		if i == len(p.wanted) {
			i = 0
		}

		word := p.wanted[i] & s.has[i] & mask
		if word == 0 {
			continue
		}

		var holders counts
		for _, o := range p.peers {
			if o.state != open {
				continue
			}
			holders.add(o.has[i] & word)
			if o.near && !s.near {
				word &^= o.has[i]
			}
		}

		compared += bits.OnesCount64(word)
		word, count := holders.least(word)
		if word == 0 || count > fewest {
			continue
		}

		if count < fewest {
			fewest = count
			ties = 0
		}
		ties += bits.OnesCount64(word)
		if skip := p.rand.IntN(ties); skip < bits.OnesCount64(word) {
			for range skip {
				word &= word - 1
			}
			piece = 64*i + bits.TrailingZeros64(word)
		}
	}
	return piece, fewest
}
