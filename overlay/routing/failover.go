package routing

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Timeouts of the protocol in which pilots agree on one of them to relay when their hub is gone.
const (
	FailoverDelay   = 2 * time.Second        // how long a pilot is without a hub before it asks another pilot to relay for it
	requestInterval = 600 * time.Millisecond // interval at which a pilot repeats its request to another pilot to relay for it
	deputyTimeout   = 3 * time.Second        // timeout for a pilot that is asked to relay to connect and answer, before the next is asked
	roundPause      = 5 * time.Second        // pause after all pilots that could replace the hub have been asked, before asking the first again
	followerTimeout = 10 * time.Second       // time without a request after which this pilot stops relaying for another pilot
)

// Limits of the protocol in which pilots replace their hub.
const (
	maxKnown     = 64  // maximum number of the site's pilots that are remembered as possible replacements for the hub
	maxFollowers = 256 // pilots that one pilot relays for
	standbyLinks = 2   // number of pilots that could replace the hub to which a pilot keeps links while the hub works
)

// Deputies returns up to [wire.MaxDeputies] pilots of a site that can relay in place of its hub if that
// fails, in the order in which they are asked. Pilots with an uplink, that is, their own link to another
// hub or a launcher, come first. Among equals, the previous deputies keep their order, because all pilots of
// the site must connect to a new one. The rest follow in the order of a hash of the site, the hub and the
// pilot, which is the same on all nodes.
func Deputies(site string, hub wire.NodeID, pilots, previous []wire.NodeID, uplink func(wire.NodeID) bool) []wire.NodeID {
	type ranked struct {
		id   wire.NodeID
		out  bool
		rank [sha256.Size]byte
	}

	better := func(a, b *ranked) bool {
		if a.out != b.out {
			return a.out
		}
		return bytes.Compare(a.rank[:], b.rank[:]) < 0
	}

	var list []ranked // the best pilots so far to replace the hub, best first
	for _, id := range pilots {
		b := append([]byte("zorilla substitute 1\x00"), hub[:]...)
		b = append(b, id[:]...)
		r := ranked{id, uplink != nil && uplink(id), sha256.Sum256(append(b, site...))}
		if place := slices.Index(previous, id); place >= 0 {
			r.rank = [sha256.Size]byte{sha256.Size - 1: byte(place)} // lower than any hash
		}
		i := len(list)
		for i > 0 && better(&r, &list[i-1]) {
			i--
		}
		if i < wire.MaxDeputies {
			list = slices.Insert(list[:min(len(list), wire.MaxDeputies-1)], i, r)
		}
	}

	var ids []wire.NodeID
	for _, r := range list {
		ids = append(ids, r.id)
	}
	return ids
}

// FailoverEffects are the messages to send, the links to open and the changes that result when pilots
// choose one of them to relay in place of their hub; see [Failover].
type FailoverEffects struct {
	Sends []Send
	Dials []wire.NodeID      // pilots of the site to which a direct link is wanted; they may be unreachable
	Limit *wire.LimitReached // set if a pilot was refused because too many others follow this one
	// Changed reports that the Hub or Serves field has changed since the last call of [Failover.Ready].
	Changed bool
	Hub     wire.NodeID // the pilot that relays for this one; zero if there is none
	Serves  bool        // this pilot relays for others
}

// A Failover is a pilot's side of the agreement on which pilot relays when the hub is gone. A pilot with
// its own uplink, to a second hub, needs no deputy. Any other pilot asks the deputies that its hub
// named earlier, in order, until one of them relays for it.
//
// A deputy that has an uplink relays for any pilot that asks, whether or not the deputy considers the hub
// dead. This also helps a pilot that has lost only its own link, and a mistake costs only a detour. All
// pilots have the same list and ask in the same order, so they arrive at the same deputy. When that deputy
// stops answering, the term is incremented and all pilots move on to the next. If lists differ, two
// deputies may relay at the same time, which is harmless.
//
// Its methods must be called by one goroutine at a time, with a now that never decreases.
type Failover struct {
	self wire.NodeID
	site string
	fx   FailoverEffects
	next time.Duration

	hub       wire.NodeID // the most recently lost hub
	lostAt    time.Duration
	lost      bool
	hasUplink bool
	term      uint32
	named     []wire.NodeID // the pilots that the hub has named to replace it
	known     []wire.NodeID // pilots of the site that are known from gossip, in case the hub has named no replacement
	deputies  []wire.NodeID // pilots that could replace the hub, in the order in which they are asked, excluding this pilot
	links     []wire.NodeID // pilots with an open link
	since     time.Duration // when this pilot began asking the current pilot to relay in place of the hub, or last got its answer
	requestAt time.Duration
	chosen    wire.NodeID // the pilot that relays for this one; zero until one has agreed
	followers map[wire.NodeID]time.Duration
}

// NewFailover returns a pilot's state for choosing another pilot to relay if its hub fails. The hub is
// initially assumed to work.
func NewFailover(self wire.NodeID, site string) *Failover {
	return &Failover{self: self, site: site}
}

// Advised sets the pilots (deputies) that the hub has named to replace it. It retains the slice.
func (s *Failover) Advised(deputies []wire.NodeID) {
	s.named = deputies[:min(len(deputies), wire.MaxDeputies)]
	if s.othersNamed() {
		s.known = nil
	}
}

// othersNamed reports whether the hub has named any pilot other than this one to replace it.
func (s *Failover) othersNamed() bool {
	return slices.ContainsFunc(s.named, func(id wire.NodeID) bool { return id != s.self })
}

// Known adds pilots of the site that are known from sources other than the hub. They are asked to relay if
// the hub has named no replacement. Pilots beyond maxKnown are ignored.
func (s *Failover) Known(pilots ...wire.NodeID) {
	if s.othersNamed() {
		return
	}
	for _, id := range pilots {
		if id != s.self && len(s.known) < maxKnown && !slices.Contains(s.known, id) {
			s.known = append(s.known, id)
		}
	}
}

// Wants returns the pilots that could replace the hub and that this pilot should connect to in advance,
// while the hub can still help to set up the connections.
func (s *Failover) Wants() []wire.NodeID {
	list := slices.DeleteFunc(slices.Clone(s.named), func(id wire.NodeID) bool { return id == s.self })
	return list[:min(len(list), standbyLinks)]
}

// HubDown records that the pilot no longer has a working link to its hub.
func (s *Failover) HubDown(now time.Duration, hub wire.NodeID) {
	if !s.lost || s.hub != hub {
		s.hub, s.lost, s.lostAt = hub, true, now
		s.term, s.chosen = 0, wire.NodeID{}
	}
	s.settle(now)
}

// HubUp records that the pilot again has a working link to a hub of its site.
func (s *Failover) HubUp(now time.Duration) {
	s.lost = false
	s.choose(wire.NodeID{})
	s.settle(now)
}

// SetUplink records whether the pilot has a link to any hub or launcher.
func (s *Failover) SetUplink(now time.Duration, out bool) {
	s.hasUplink = out
	if out {
		s.choose(wire.NodeID{})
	} else {
		s.term, s.lostAt = 0, now
	}
	s.settle(now)
}

// LinkUp records a new link to another pilot.
func (s *Failover) LinkUp(now time.Duration, id wire.NodeID) {
	if !s.linked(id) {
		s.links = append(s.links, id)
	}
	if s.currentDeputy() == id {
		s.requestAt = now
	}
	s.settle(now)
}

// LinkDown records that the link to another pilot has closed.
func (s *Failover) LinkDown(now time.Duration, id wire.NodeID) {
	s.links = slices.DeleteFunc(s.links, func(x wire.NodeID) bool { return x == id })
	if s.followers[id] != 0 {
		s.unfollow(id)
	}
	if s.currentDeputy() == id && s.chosen == id {
		s.nextTerm(now)
	}
	s.settle(now)
}

func (s *Failover) linked(id wire.NodeID) bool { return slices.Contains(s.links, id) }

// currentDeputy returns the pilot that is currently asked to relay in place of the hub, or zero if none
// is.
func (s *Failover) currentDeputy() wire.NodeID {
	if s.term == 0 || len(s.deputies) == 0 {
		return wire.NodeID{}
	}
	return s.deputies[int(s.term-1)%len(s.deputies)]
}

// Receive handles another pilot's request to relay for it, or its answer to such a request. It returns
// false for any other kind of message.
func (s *Failover) Receive(now time.Duration, from wire.NodeID, m wire.Message) bool {
	x, ok := m.(*wire.Serve)
	if !ok {
		return false
	}
	switch {
	case !x.Answer:
		s.serve(now, from, x)
	case from != s.currentDeputy() || x.Hub != s.hub:
	case x.Serves:
		s.since = now
		s.choose(from)
	default:
		s.nextTerm(now)
	}
	s.settle(now)
	return true
}

// serve answers another pilot's request to relay for it.
func (s *Failover) serve(now time.Duration, from wire.NodeID, x *wire.Serve) {
	_, old := s.followers[from]
	accept := s.hasUplink && (old || len(s.followers) < maxFollowers)
	s.fx.Sends = append(s.fx.Sends, Send{from, &wire.Serve{Hub: x.Hub, Term: x.Term, Answer: true, Serves: accept}})
	if !accept {
		if s.hasUplink {
			s.fx.Limit = &wire.LimitReached{Limit: wire.LimitFollowers, Max: maxFollowers}
		}
		s.unfollow(from)
		return
	}
	if len(s.followers) == 0 {
		s.followers = make(map[wire.NodeID]time.Duration)
		s.fx.Changed = true
	}
	s.followers[from] = max(now, 1)
}

func (s *Failover) unfollow(id wire.NodeID) {
	if _, found := s.followers[id]; found {
		delete(s.followers, id)
		s.fx.Changed = s.fx.Changed || len(s.followers) == 0
	}
}

func (s *Failover) choose(id wire.NodeID) {
	if s.chosen != id {
		s.chosen = id
		s.fx.Changed = true
	}
}

// nextTerm gives up on the pilot that was asked to relay in place of the hub, and asks the next one. After
// the last pilot, it pauses before starting again.
func (s *Failover) nextTerm(now time.Duration) {
	s.choose(wire.NodeID{})
	s.beginTerm(now, s.term+1)
	if int(s.term-1)%len(s.deputies) == 0 {
		s.since, s.requestAt = now+roundPause, now+roundPause
	}
}

func (s *Failover) beginTerm(now time.Duration, term uint32) {
	if term == 1 {
		s.deputies = slices.DeleteFunc(slices.Clone(s.named), func(id wire.NodeID) bool { return id == s.self })
		if len(s.deputies) == 0 {
			s.deputies = Deputies(s.site, s.hub, s.known, nil, nil)
		}
	}
	s.term, s.since, s.requestAt = term, now, now
	if id := s.currentDeputy(); !id.IsZero() && !s.linked(id) {
		s.fx.Dials = append(s.fx.Dials, id)
	}
}

// Tick performs the work that is due. Call it at [Failover.Next]. Extra calls are harmless.
func (s *Failover) Tick(now time.Duration) { s.settle(now) }

// Next returns the time at which Tick should be called.
func (s *Failover) Next() time.Duration { return s.next }

// Ready returns the messages to send, the links to open and the changes that have accumulated since the
// last call of Ready.
func (s *Failover) Ready() FailoverEffects {
	fx := s.fx
	fx.Hub, fx.Serves = s.chosen, len(s.followers) > 0
	s.fx = FailoverEffects{}
	return fx
}

func (s *Failover) settle(now time.Duration) {
	s.next = now + wire.MaxTime
	if len(s.followers) > 0 {
		var gone []wire.NodeID
		for id, lastRequest := range s.followers {
			if now-lastRequest >= followerTimeout {
				gone = append(gone, id)
			} else {
				s.next = min(s.next, lastRequest+followerTimeout)
			}
		}
		for _, id := range gone {
			s.unfollow(id)
		}
	}

	if !s.lost || s.hasUplink {
		s.term = 0
		return
	}

	if s.term == 0 {
		if now < s.lostAt+FailoverDelay {
			s.next = min(s.next, s.lostAt+FailoverDelay)
			return
		}
		s.beginTerm(now, 1)
	}

	if len(s.deputies) == 0 {
		s.term = 0
		s.lostAt = now // try again later, when some pilots that could replace the hub may be known
		s.next = min(s.next, now+FailoverDelay)
		return
	}

	if now-s.since >= deputyTimeout {
		s.nextTerm(now)
	}
	id := s.currentDeputy()
	if s.linked(id) && now >= s.requestAt {
		s.fx.Sends = append(s.fx.Sends, Send{id, &wire.Serve{Hub: s.hub, Term: s.term}})
		s.requestAt = now + requestInterval
	}

	s.next = min(s.next, s.since+deputyTimeout)
	if s.linked(id) {
		s.next = min(s.next, s.requestAt)
	}
	s.next = max(s.next, now+1)
}
