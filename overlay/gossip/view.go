package gossip

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A viewEntry is a peer that this node knows through gossip.
type viewEntry struct {
	card   *wire.Card
	issued moment // estimated time at which the peer signed its description (card)
	tried  moment // when this node last started an exchange with the peer; initially issued
}

// A view is the set of peers that a node knows through gossip. It has two halves. The steady half has the
// peers with the lowest [view.rank] among all that were received. The moving half has the most recently
// received ones.
type view struct {
	salt   [2]uint64
	half   int // capacity of each half
	steady []viewEntry
	moving []viewEntry
}

func (v *view) len() int { return len(v.steady) + len(v.moving) }

// at returns an entry by its number, the steady half first.
func (v *view) at(i int) *viewEntry {
	if i < len(v.steady) {
		return &v.steady[i]
	}
	return &v.moving[i-len(v.steady)]
}

func (v *view) find(id wire.NodeID) *viewEntry {
	for i := range v.len() {
		if h := v.at(i); h.card.ID == id {
			return h
		}
	}
	return nil
}

func (v *view) remove(id wire.NodeID) {
	is := func(h viewEntry) bool { return h.card.ID == id }
	v.steady = slices.DeleteFunc(v.steady, is)
	v.moving = slices.DeleteFunc(v.moving, is)
	v.promote()
}

// expire removes the entries that have reached the age [Expire].
func (v *view) expire(now time.Duration) {
	old := func(h viewEntry) bool { return h.issued.age(now) >= Expire }
	v.steady = slices.DeleteFunc(v.steady, old)
	v.moving = slices.DeleteFunc(v.moving, old)
	v.promote()
}

// promote fills vacancies in v.steady with the lowest-ranked entries of v.moving.
func (v *view) promote() {
	for len(v.steady) < v.half && len(v.moving) > 0 {
		best := 0
		for i := range v.moving {
			if v.rank(v.moving[i].card.ID) < v.rank(v.moving[best].card.ID) {
				best = i
			}
		}
		v.steady = append(v.steady, v.moving[best])
		v.moving = swapDelete(v.moving, best)
	}
}

// rank orders peers pseudo-randomly, in an order that no other node knows. A cryptographic hash is not
// needed: an ID is the digest of a key that was admitted to the session, so an attacker has few IDs to
// choose from.
func (v *view) rank(id wire.NodeID) uint64 {
	h := mix(v.salt[0] ^ binary.BigEndian.Uint64(id[:]))
	return mix(h + v.salt[1] ^ binary.BigEndian.Uint64(id[8:]))
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// worst returns the index and rank of the highest-ranked entry in the steady half. If that half is not
// full, it returns -1 and the maximum rank.
func (v *view) worst() (worst int, rank uint64) {
	if len(v.steady) < v.half {
		return -1, math.MaxUint64
	}
	for i := range v.steady {
		if r := v.rank(v.steady[i].card.ID); r >= rank {
			worst, rank = i, r
		}
	}
	return worst, rank
}

func swapDelete(list []viewEntry, i int) []viewEntry {
	last := len(list) - 1
	list[i] = list[last]
	list[last] = viewEntry{}
	return list[:last]
}

// merge adds the node descriptions that a peer sent to the gossip view. Quota is the number of entries
// that may still enter the view's moving half, and budget the number of signatures that may still be
// verified. Given lists the nodes whose descriptions were sent to the peer, which are evicted first.
func (s *Sampler) merge(now time.Duration, from wire.NodeID, entries []wire.Entry, given []wire.NodeID, quota, budget *int) {
	v := &s.view
	for _, e := range entries {
		c := e.Card
		if c.ID == s.self || e.Age >= Expire || s.limits.hasTombstone(now, c.ID) {
			continue
		}
		h := v.find(c.ID)
		if h != nil && h.card.Seq >= c.Seq {
			continue // keep the age that was first received for this card
		}
		worst, rank := v.worst()
		steady := h == nil && v.rank(c.ID) < rank
		if h == nil && !steady && (*quota <= 0 || slices.Contains(s.links, c.ID)) {
			continue // a linked peer is already known through its link
		}
		issued, ok := s.verify(now, from, e, budget)
		if s.limits.isBanned(now, from) {
			return
		}
		if !ok || issued.age(now) >= Expire {
			continue
		}
		fresh := viewEntry{card: c, issued: issued, tried: issued}
		switch {
		case h != nil:
			h.card, h.issued = c, issued
		case !steady:
			*quota--
			s.addMoving(fresh, given)
		case worst < 0:
			v.steady = append(v.steady, fresh)
		default:
			out := v.steady[worst]
			v.steady[worst] = fresh
			if len(v.moving) < v.half {
				v.moving = append(v.moving, out)
			}
		}
	}
}

// addMoving puts an entry into the moving half of the [view]. If that half is full, the entry replaces one
// of the nodes in given, or else a random one.
func (s *Sampler) addMoving(h viewEntry, given []wire.NodeID) {
	v := &s.view
	if len(v.moving) < v.half {
		v.moving = append(v.moving, h)
		return
	}
	out := -1
	for _, id := range given {
		out = slices.IndexFunc(v.moving, func(h viewEntry) bool { return h.card.ID == id })
		if out >= 0 {
			break
		}
	}
	if out < 0 {
		out = s.rand.IntN(len(v.moving))
	}
	v.moving[out] = h
}

// partner chooses the peer for the next exchange. It prefers the peer on a new link, and every linkRound
// rounds it picks any linked peer. Otherwise it picks the stalest peer of the steady half, to refresh that
// entry before it expires. If no such peer is reachable, it tries a random peer of the moving half, then
// an earlier partner, then any linked peer.
func (s *Sampler) partner(now time.Duration) (wire.NodeID, []wire.NodeID, bool) {
	if len(s.newLinks) > 0 {
		id := s.newLinks[0]
		s.newLinks = slices.Delete(s.newLinks, 0, 1)
		if len(s.newLinks) == 0 {
			s.newLinks = nil
		}
		return id, nil, true
	}
	if len(s.links) > 0 && s.rounds%linkRound == linkRound-1 {
		return s.links[s.rand.IntN(len(s.links))], nil, true
	}
	h := s.stalest(now)
	if h == nil {
		h = s.random(now)
	}
	if h != nil {
		h.tried = momentOf(now)
		return h.card.ID, s.via(h.card), true
	}
	if id, via, ok := s.fallbackPartner(now, wire.NodeID{}); ok {
		return id, via, true
	}
	if len(s.links) > 0 {
		return s.links[s.rand.IntN(len(s.links))], nil, true
	}
	return wire.NodeID{}, nil, false
}

// stalest returns the reachable entry of the steady half that has gone longest without being refreshed or
// tried, or nil.
func (s *Sampler) stalest(now time.Duration) *viewEntry {
	var best *viewEntry
	oldest := time.Duration(-1)
	for i := range s.view.steady {
		h := &s.view.steady[i]
		age := min(h.issued.age(now), h.tried.age(now))
		if age > oldest && s.isUsable(now, h.card) {
			best, oldest = h, age
		}
	}
	return best
}

// random returns a random reachable entry of the moving half, or nil.
func (s *Sampler) random(now time.Duration) *viewEntry {
	list := s.view.moving
	for _, i := range s.rand.Perm(len(list)) {
		if s.isUsable(now, list[i].card) {
			return &list[i]
		}
	}
	return nil
}

// isUsable reports whether the node that c describes is reachable and not banned.
func (s *Sampler) isUsable(now time.Duration, c *wire.Card) bool {
	return s.reach(c) != Nowhere && !s.limits.isBanned(now, c.ID)
}

// fallbackPartner returns one of the latest partners that answered.
func (s *Sampler) fallbackPartner(now time.Duration, exclude wire.NodeID) (wire.NodeID, []wire.NodeID, bool) {
	var best *wire.Card
	n := 0
	for _, c := range s.fallback {
		if c.ID == exclude || !s.isUsable(now, c) {
			continue
		}
		n++
		if s.rand.IntN(n) == 0 {
			best = c
		}
	}
	if best == nil {
		return wire.NodeID{}, nil, false
	}
	return best.ID, s.via(best), true
}

// via returns the hubs through which a message must go to the node that c describes.
func (s *Sampler) via(c *wire.Card) []wire.NodeID {
	if s.reach(c) == Linked {
		return nil
	}
	return c.Hubs
}
