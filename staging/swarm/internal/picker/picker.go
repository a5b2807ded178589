package picker

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TickEvery is the interval at which [Picker.Tick] must be called while events arrive. See also
// [Picker.IdleTime].
const TickEvery = 100 * time.Millisecond

// maxIdleTime limits the result of [Picker.IdleTime].
const maxIdleTime = 2 * time.Second

// Config describes one pilot that downloads a file set from its peers.
type Config struct {
	Site   string
	Origin wire.NodeID
	Pieces int
	Have   Bits // the pieces of the file set that the pilot already has at the start
	Rand   *rand.Rand
}

// Effects are the network actions that a [Picker] asks its caller to perform. They must be carried out in
// the order of the fields.
type Effects struct {
	Closes []wire.NodeID // peers whose streams the caller must close, and whose events it must no longer report to the [Picker]
	Opens  []wire.NodeID // peers to which the caller must open a stream, reporting the result with [Picker.Opened] or [Picker.Failed]
	Asks   []Ask
}

// An Ask is a request to a peer for one piece of a file set. With [wire.AnyPiece], the peer chooses the
// piece.
type Ask struct {
	Source wire.NodeID
	wire.PieceWanted
}

// A Picker decides which pieces of a file set one pilot requests, and from which peer. It requests nothing
// before the first call to [Picker.SetRoster].
type Picker struct {
	site    string
	rand    *rand.Rand
	have    Bits // the pieces of the file set that this pilot has; replaced on change, never modified in place
	wanted  Bits // missing pieces of the file set that have not been requested, or whose request is overdue
	missing int

	peers     []*source
	origin    *source
	bannedIDs []wire.NodeID
	listed    bool // the first list of neighbours has arrived
	feeds     bool
	imports   wire.Quarters

	began     mono.Instant
	fresh     bool         // the node that offers the files may have parts of them that it has not sent to anyone
	repeatAt  mono.Instant // earliest time to ask the node that offers the files for parts that it has already sent to other sites
	near, far pace

	fx Effects
}

// NewPicker returns a Picker for a pilot that begins to download a file set at the time now.
func NewPicker(now mono.Instant, c Config) *Picker {
	p := &Picker{site: c.Site, rand: c.Rand, have: None(c.Pieces), wanted: All(c.Pieces), origin: &source{id: c.Origin}, began: now, fresh: true}
	copy(p.have, c.Have)
	for i, w := range p.have {
		p.wanted[i] &^= w
	}
	p.missing = p.wanted.Len()
	return p
}

// Have returns the pieces of the file set that this pilot has. The returned bitmap is never modified.
func (p *Picker) Have() Bits { return p.have }

// Done reports whether this pilot has the whole file set.
func (p *Picker) Done() bool { return p.missing == 0 }

// Ready returns the streams to close and open, and the requests to send, since the last call. The result
// is valid until the next call of any method.
func (p *Picker) Ready() Effects {
	fx := p.fx
	p.fx = Effects{Asks: fx.Asks[:0]}
	return fx
}

// SetRoster replaces the list of peers that this pilot may download from.
func (p *Picker) SetRoster(now mono.Instant, r *wire.Roster) {
	p.listed = true
	p.feeds = r.Feeds
	p.imports = r.Imports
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
			if slices.Contains(p.bannedIDs, n.ID) {
				s.state = banned
			}
			p.peers = append(p.peers, s)
		}
		s.senior = n.Senior
		s.imports = n.Imports
	}
	p.Tick(now)
}

// Opened records that the stream to a peer is open, with its round-trip time and the pieces of the file
// set that the peer has.
func (p *Picker) Opened(now mono.Instant, id wire.NodeID, rtt time.Duration, has Bits) {
	if s := p.source(id); s != nil && s.state == opening {
		s.state = open
		s.rtt = rtt
		p.Has(now, id, has)
		p.Tick(now)
	}
}

// Has records which pieces of the file set a peer has now. The Picker retains the bitmap, but does not
// modify it.
func (p *Picker) Has(now mono.Instant, id wire.NodeID, has Bits) {
	switch s := p.source(id); {
	case s == nil || (s.state != open && s.state != late): // the peer is not a source now
	case len(has) != len(p.have):
		p.Ban(now, id)
	default:
		s.has = has
		p.fill(now, s)
	}
}

// Got records that a peer has sent a piece of the file set, which the caller has verified and stored. The
// value [wire.AnyPiece] means that the peer had no new piece to send.
func (p *Picker) Got(now mono.Instant, id wire.NodeID, piece int) {
	s := p.source(id)
	if s == nil {
		return
	}
	if len(s.asks) == 0 || (s.asks[0] != piece && s.asks[0] != wire.AnyPiece) {
		p.Ban(now, id)
		return
	}

	isNew := piece != wire.AnyPiece && !p.have.Has(piece)
	if !isNew && s.asks[0] == wire.AnyPiece && p.fresh {
		// The node that offers the files has sent every part of them once. Delay asking it for repeats,
		// because the last parts are still spreading between the sites.
		p.fresh = false
		p.repeatAt = now.Add(now.Sub(p.began) / 8)
	}
	if piece != wire.AnyPiece {
		p.paceOf(s).add(now.Sub(s.since))
		s.recent = append(s.recent, now)
	}

	s.asks = slices.Delete(s.asks, 0, 1)
	s.since = now
	s.failures = 0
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

// Failed records that the stream to a peer has ended or could not be opened. The Picker asks to reopen it
// later.
func (p *Picker) Failed(now mono.Instant, id wire.NodeID) {
	if s := p.source(id); s != nil && s.state != banned {
		p.close(s)
		s.retry = now.Add(sourceBackoff.Delay(s.failures))
		s.failures++
		p.Tick(now)
	}
}

// Ban records that a peer has sent corrupt data, or lacks data that it claimed to have. The peer is never
// used again.
func (p *Picker) Ban(now mono.Instant, id wire.NodeID) {
	if s := p.source(id); s != nil && s.state != banned {
		p.close(s)
		s.state = banned
		p.bannedIDs = append(p.bannedIDs, id)
		p.Tick(now)
	}
}

// Tick asks for the streams that should now be opened, and repeats overdue requests to other peers.
func (p *Picker) Tick(now mono.Instant) {
	if p.Done() || !p.listed {
		return
	}

	for s := range p.sources {
		if s.state == open && len(s.asks) > 0 && now.Sub(s.since) > p.paceOf(s).limit() {
			s.state = late
			p.release(s)
		}
	}

	p.assign(now)
	for s := range p.sources {
		mayOpen := s.state == closed && now >= s.retry && s.use != 0
		if mayOpen && !p.opensLater(now, s) {
			s.state = opening
			s.since = now
			p.fx.Opens = append(p.fx.Opens, s.id)
		}
		p.fill(now, s)
	}
}

// IdleTime returns how long the caller may wait after a Tick until the next one, provided that it reports no
// event in between. The result is at least [TickEvery].
func (p *Picker) IdleTime(now mono.Instant) time.Duration {
	idle := maxIdleTime
	for s := range p.sources {
		for _, deadline := range [...]mono.Instant{s.since.Add(p.paceOf(s).limit()), s.since.Add(stallTime), s.retry, p.began.Add(minLateTime), p.repeatAt} {
			if deadline >= now {
				idle = min(idle, deadline.Sub(now))
			}
		}
	}
	return max(idle, TickEvery)
}

// sources yields the neighbours, and then the node that offers the file set.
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
	s.asks = nil
	s.has = nil
}

// release allows the pieces of the file set that were requested from the peer s to be requested from other
// peers. The state of s must no longer be open.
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

// expect marks the pieces of the file set that were requested from the peer s as no longer wanted, so that
// no other peer is asked for them.
func (p *Picker) expect(s *source) {
	for _, piece := range s.asks {
		if piece != wire.AnyPiece {
			p.wanted.remove(piece)
		}
	}
}
