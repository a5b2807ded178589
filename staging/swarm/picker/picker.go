package picker

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TickEvery is how often [Picker.Tick] is to be called.
const TickEvery = 100 * time.Millisecond

// Config describes a member of a swarm.
type Config struct {
	Site   string
	Origin wire.NodeID
	Pieces int
	Have   Bits // at the start
	Rand   *rand.Rand
}

// Effects are what a picker wants done, in this order.
type Effects struct {
	Closes []wire.NodeID // streams to end; the picker wants to hear no more of them
	Opens  []wire.NodeID // streams to open; answered by Opened or Failed
	Asks   []Ask
}

// An Ask is a request for a piece, or for [wire.AnyPiece].
type Ask struct {
	Source wire.NodeID
	wire.PieceWanted
}

// A Picker decides which pieces one member asks for, and whom. It asks nobody before its first roster.
type Picker struct {
	site    string
	rand    *rand.Rand
	have    Bits // replaced, never changed
	wanted  Bits // missing, and not expected of any source that is in time
	missing int

	peers   []*source
	origin  *source
	liars   []wire.NodeID
	listed  bool // a roster has come
	feeds   bool
	imports wire.Quarters

	began     time.Duration
	fresh     bool          // the origin may have pieces that nobody else has
	repeatAt  time.Duration // from then on the origin is asked for pieces that other sites have
	near, far pace

	fx Effects
}

// NewPicker returns the picker of a member that joins now.
func NewPicker(now time.Duration, c Config) *Picker {
	p := &Picker{site: c.Site, rand: c.Rand, have: None(c.Pieces), wanted: All(c.Pieces), origin: &source{id: c.Origin}, began: now, fresh: true}
	copy(p.have, c.Have)
	for i, w := range p.have {
		p.wanted[i] &^= w
	}
	p.missing = p.wanted.Len()
	return p
}

// Have returns the pieces that the member has. The result never changes.
func (p *Picker) Have() Bits { return p.have }

// Done reports whether the member has all pieces.
func (p *Picker) Done() bool { return p.missing == 0 }

// Ready returns what is to be done. The result is valid until the next call of any method.
func (p *Picker) Ready() Effects {
	fx := p.fx
	p.fx = Effects{Asks: fx.Asks[:0]}
	return fx
}

// SetRoster replaces the member's neighbours.
func (p *Picker) SetRoster(now time.Duration, r *wire.Roster) {
	p.listed, p.feeds, p.imports = true, r.Feeds, r.Imports
	for _, s := range slices.Clone(p.peers) {
		if !slices.ContainsFunc(r.Neighbours, func(n wire.Neighbour) bool { return n.ID == s.id }) {
			p.close(s)
			p.peers = slices.DeleteFunc(p.peers, func(x *source) bool { return x == s })
		}
	}
	for _, n := range r.Neighbours {
		s := p.source(n.ID)
		if s == nil {
			s = &source{id: n.ID, near: n.Site == p.site}
			if slices.Contains(p.liars, n.ID) {
				s.state = banned
			}
			p.peers = append(p.peers, s)
		}
		s.senior, s.imports = n.Senior, n.Imports
	}
	p.Tick(now)
}

// Opened tells that a stream is open, its round-trip time, and what the source has.
func (p *Picker) Opened(now time.Duration, id wire.NodeID, rtt time.Duration, has Bits) {
	if s := p.source(id); s != nil && s.state == opening {
		s.state, s.rtt = open, rtt
		p.Has(now, id, has)
		p.Tick(now)
	}
}

// Has tells what a source has now. The picker keeps the set, and does not change it.
func (p *Picker) Has(now time.Duration, id wire.NodeID, has Bits) {
	switch s := p.source(id); {
	case s == nil || s.state != open && s.state != late:
	case len(has) != len(p.have):
		p.Lied(now, id)
	default:
		s.has = has
		p.fill(now, s)
	}
}

// Got tells that a source has sent a piece, which is verified and stored, or has answered [wire.AnyPiece].
func (p *Picker) Got(now time.Duration, id wire.NodeID, piece int) {
	s := p.source(id)
	if s == nil {
		return
	}
	if len(s.asks) == 0 || s.asks[0] != piece && s.asks[0] != wire.AnyPiece {
		p.Lied(now, id)
		return
	}
	isNew := piece != wire.AnyPiece && !p.have.Has(piece)
	if !isNew && s.asks[0] == wire.AnyPiece && p.fresh {
		// What the origin has sent last is still on its way between the sites.
		p.fresh, p.repeatAt = false, now+(now-p.began)/8
	}
	if piece != wire.AnyPiece {
		p.paceOf(s).add(now - s.since)
		s.recent = append(s.recent, now)
	}
	s.asks, s.since, s.fails = slices.Delete(s.asks, 0, 1), now, 0
	if s.state == late {
		s.state = open
		p.expect(s)
	}
	if isNew {
		p.have = p.have.with(piece)
		p.wanted.remove(piece)
		p.missing--
	}
	p.fill(now, s)
}

// Failed tells that a stream has ended, or could not be opened. It is opened again later.
func (p *Picker) Failed(now time.Duration, id wire.NodeID) {
	if s := p.source(id); s != nil && s.state != banned {
		p.close(s)
		s.retry = now + sourceBackoff.Delay(s.fails)
		s.fails++
		p.Tick(now)
	}
}

// Lied tells that a source has sent wrong bytes, or lacks a piece that it had claimed. It is never asked again.
func (p *Picker) Lied(now time.Duration, id wire.NodeID) {
	if s := p.source(id); s != nil && s.state != banned {
		p.close(s)
		s.state, p.liars = banned, append(p.liars, id)
		p.Tick(now)
	}
}

// Tick opens streams, and asks others for the pieces that are late.
func (p *Picker) Tick(now time.Duration) {
	if p.Done() || !p.listed {
		return
	}
	for s := range p.sources {
		if s.state == open && len(s.asks) > 0 && now-s.since > p.paceOf(s).limit() {
			s.state = late
			p.release(s)
		}
	}
	p.assign(now)
	for s := range p.sources {
		if s.state == closed && now >= s.retry && s.use != 0 && !p.opensLater(now, s) {
			s.state, s.since = opening, now
			p.fx.Opens = append(p.fx.Opens, s.id)
		}
		p.fill(now, s)
	}
}

// sources yields the neighbours, and then the origin.
func (p *Picker) sources(yield func(*source) bool) {
	for _, s := range p.peers {
		if !yield(s) {
			return
		}
	}
	yield(p.origin)
}

func (p *Picker) source(id wire.NodeID) *source {
	for s := range p.sources {
		if s.id == id {
			return s
		}
	}
	return nil
}

func (p *Picker) paceOf(s *source) *pace {
	if s.near {
		return &p.near
	}
	return &p.far
}

func (p *Picker) close(s *source) {
	p.fx.Closes = append(p.fx.Closes, s.id)
	s.state = closed
	p.release(s)
	s.asks, s.has = nil, nil
}

// release lets others be asked for the pieces that a source, which is not open any more, was asked for.
func (p *Picker) release(s *source) {
	for _, piece := range s.asks {
		if piece != wire.AnyPiece && !p.have.Has(piece) {
			p.wanted.Add(piece)
		}
	}
	for other := range p.sources {
		if other.state == open {
			p.expect(other)
		}
	}
}

// expect is the inverse of release.
func (p *Picker) expect(s *source) {
	for _, piece := range s.asks {
		if piece != wire.AnyPiece {
			p.wanted.remove(piece)
		}
	}
}
