package routing

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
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
	next mono.Instant

	hub       wire.NodeID // the most recently lost hub
	lostAt    mono.Instant
	lost      bool
	hasUplink bool
	term      uint32
	named     []wire.NodeID // the pilots that the hub has named to replace it
	known     []wire.NodeID // pilots of the site that are known from gossip, in case the hub has named no replacement
	deputies  []wire.NodeID // pilots that could replace the hub, in the order in which they are asked, excluding this pilot
	links     []wire.NodeID // pilots with an open link
	since     mono.Instant  // when this pilot began asking the current pilot to relay in place of the hub, or last got its answer
	requestAt mono.Instant
	chosen    wire.NodeID // the pilot that relays for this one; zero until one has agreed
	followers map[wire.NodeID]mono.Instant
}

// NewFailover returns a pilot's state for choosing another pilot to relay if its hub fails. The hub is
// initially assumed to work.
func NewFailover(self wire.NodeID, site string) *Failover {
	return &Failover{self: self, site: site}
}

// Advised sets the pilots (deputies) that the hub has named to replace it. It retains the slice.
func (f *Failover) Advised(deputies []wire.NodeID) {
	f.named = deputies[:min(len(deputies), wire.MaxDeputies)]
	if f.othersNamed() {
		f.known = nil
	}
}

// othersNamed reports whether the hub has named any pilot other than this one to replace it.
func (f *Failover) othersNamed() bool {
	return slices.ContainsFunc(f.named, func(id wire.NodeID) bool { return id != f.self })
}

// Known adds pilots of the site that are known from sources other than the hub. They are asked to relay if
// the hub has named no replacement. Pilots beyond maxKnown are ignored.
func (f *Failover) Known(pilots ...wire.NodeID) {
	if f.othersNamed() {
		return
	}
	for _, id := range pilots {
		if id != f.self && len(f.known) < maxKnown && !slices.Contains(f.known, id) {
			f.known = append(f.known, id)
		}
	}
}

// Wants returns the pilots that could replace the hub and that this pilot should connect to in advance,
// while the hub can still help to set up the connections.
func (f *Failover) Wants() []wire.NodeID {
	list := slices.DeleteFunc(slices.Clone(f.named), func(id wire.NodeID) bool { return id == f.self })
	return list[:min(len(list), standbyLinks)]
}

// HubDown records that the pilot no longer has a working link to its hub.
func (f *Failover) HubDown(now mono.Instant, hub wire.NodeID) {
	if !f.lost || f.hub != hub {
		f.hub = hub
		f.lost = true
		f.lostAt = now
		f.term = 0
		f.chosen = wire.NodeID{}
	}
	f.settle(now)
}

// HubUp records that the pilot again has a working link to a hub of its site.
func (f *Failover) HubUp(now mono.Instant) {
	f.lost = false
	f.choose(wire.NodeID{})
	f.settle(now)
}

// SetUplink records whether the pilot has a link to any hub or launcher.
func (f *Failover) SetUplink(now mono.Instant, out bool) {
	f.hasUplink = out
	if out {
		f.choose(wire.NodeID{})
	} else {
		f.term = 0
		f.lostAt = now
	}
	f.settle(now)
}

// LinkUp records a new link to another pilot.
func (f *Failover) LinkUp(now mono.Instant, id wire.NodeID) {
	if !f.linked(id) {
		f.links = append(f.links, id)
	}
	if f.currentDeputy() == id {
		f.requestAt = now
	}
	f.settle(now)
}

// LinkDown records that the link to another pilot has closed.
func (f *Failover) LinkDown(now mono.Instant, id wire.NodeID) {
	f.links = slices.DeleteFunc(f.links, func(x wire.NodeID) bool { return x == id })
	if f.followers[id] != 0 {
		f.unfollow(id)
	}
	if f.currentDeputy() == id && f.chosen == id {
		f.nextTerm(now)
	}
	f.settle(now)
}

func (f *Failover) linked(id wire.NodeID) bool { return slices.Contains(f.links, id) }

// currentDeputy returns the pilot that is currently asked to relay in place of the hub, or zero if none
// is.
func (f *Failover) currentDeputy() wire.NodeID {
	if f.term == 0 || len(f.deputies) == 0 {
		return wire.NodeID{}
	}
	return f.deputies[int(f.term-1)%len(f.deputies)]
}

// Receive handles another pilot's request to relay for it, or its answer to such a request. It returns
// false for any other kind of message.
func (f *Failover) Receive(now mono.Instant, from wire.NodeID, m wire.Message) bool {
	x, ok := m.(*wire.Serve)
	if !ok {
		return false
	}
	switch {
	case !x.Answer:
		f.serve(now, from, x)
	case from != f.currentDeputy() || x.Hub != f.hub: // the answer is to an earlier request
	case x.Serves:
		f.since = now
		f.choose(from)
	default:
		f.nextTerm(now)
	}
	f.settle(now)
	return true
}

// serve answers another pilot's request to relay for it.
func (f *Failover) serve(now mono.Instant, from wire.NodeID, x *wire.Serve) {
	_, old := f.followers[from]
	accept := f.hasUplink && (old || len(f.followers) < maxFollowers)
	f.fx.Sends = append(f.fx.Sends, Send{from, &wire.Serve{Hub: x.Hub, Term: x.Term, Answer: true, Serves: accept}})
	if !accept {
		if f.hasUplink {
			f.fx.Limit = &wire.LimitReached{Limit: wire.LimitFollowers, Max: maxFollowers}
		}
		f.unfollow(from)
		return
	}
	if len(f.followers) == 0 {
		f.followers = make(map[wire.NodeID]mono.Instant)
		f.fx.Changed = true
	}
	f.followers[from] = max(now, 1)
}

func (f *Failover) unfollow(id wire.NodeID) {
	if _, found := f.followers[id]; found {
		delete(f.followers, id)
		f.fx.Changed = f.fx.Changed || len(f.followers) == 0
	}
}

func (f *Failover) choose(id wire.NodeID) {
	if f.chosen != id {
		f.chosen = id
		f.fx.Changed = true
	}
}

// nextTerm gives up on the pilot that was asked to relay in place of the hub, and asks the next one. After
// the last pilot, it pauses before starting again.
func (f *Failover) nextTerm(now mono.Instant) {
	f.choose(wire.NodeID{})
	f.beginTerm(now, f.term+1)
	if int(f.term-1)%len(f.deputies) == 0 {
		f.since = now.Add(roundPause)
		f.requestAt = now.Add(roundPause)
	}
}

func (f *Failover) beginTerm(now mono.Instant, term uint32) {
	if term == 1 {
		f.deputies = slices.DeleteFunc(slices.Clone(f.named), func(id wire.NodeID) bool { return id == f.self })
		if len(f.deputies) == 0 {
			f.deputies = Deputies(f.site, f.hub, f.known, nil, nil)
		}
	}
	f.term = term
	f.since = now
	f.requestAt = now
	if id := f.currentDeputy(); !id.IsZero() && !f.linked(id) {
		f.fx.Dials = append(f.fx.Dials, id)
	}
}

// Tick performs the work that is due. Call it at [Failover.Next]. Extra calls are harmless.
func (f *Failover) Tick(now mono.Instant) { f.settle(now) }

// Next returns the time at which Tick should be called.
func (f *Failover) Next() mono.Instant { return f.next }

// Ready returns the messages to send, the links to open and the changes that have accumulated since the
// last call of Ready.
func (f *Failover) Ready() FailoverEffects {
	fx := f.fx
	fx.Hub = f.chosen
	fx.Serves = len(f.followers) > 0
	f.fx = FailoverEffects{}
	return fx
}

func (f *Failover) settle(now mono.Instant) {
	f.next = now.Add(wire.MaxTime)
	if len(f.followers) > 0 {
		var gone []wire.NodeID
		for id, lastRequest := range f.followers {
			if now.Sub(lastRequest) >= followerTimeout {
				gone = append(gone, id)
			} else {
				f.next = min(f.next, lastRequest.Add(followerTimeout))
			}
		}
		for _, id := range gone {
			f.unfollow(id)
		}
	}

	if !f.lost || f.hasUplink {
		f.term = 0
		return
	}

	if f.term == 0 {
		if now < f.lostAt.Add(FailoverDelay) {
			f.next = min(f.next, f.lostAt.Add(FailoverDelay))
			return
		}
		f.beginTerm(now, 1)
	}

	if len(f.deputies) == 0 {
		f.term = 0
		f.lostAt = now // try again later, when some pilots that could replace the hub may be known
		f.next = min(f.next, now.Add(FailoverDelay))
		return
	}

	if now.Sub(f.since) >= deputyTimeout {
		f.nextTerm(now)
	}
	id := f.currentDeputy()
	if f.linked(id) && now >= f.requestAt {
		f.fx.Sends = append(f.fx.Sends, Send{id, &wire.Serve{Hub: f.hub, Term: f.term}})
		f.requestAt = now.Add(requestInterval)
	}

	f.next = min(f.next, f.since.Add(deputyTimeout))
	if f.linked(id) {
		f.next = min(f.next, f.requestAt)
	}
	f.next = max(f.next, now+1)
}
