package gossip

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A viewEntry is a peer that this node knows through gossip.
type viewEntry struct {
	card   *wire.Card
	issued moment // estimated time at which the peer signed its description (card)
	tried  moment // when this node last sent the peer a gossip request; initially equal to the issued field
}

// A view is the set of peers that a node knows through gossip. It has two halves. The steady half has the
// peers with the lowest [view.rank] among all that were received. The moving half has the most recently
// received ones.
type view struct {
	salt   [2]uint64
	half   int // maximum length of each of the steady and moving fields
	steady []viewEntry
	moving []viewEntry
}

func (v *view) len() int { return len(v.steady) + len(v.moving) }

// at returns the i-th known peer, counting through v.steady and then v.moving.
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

// expire removes the peers whose description has reached the age [Expire].
func (v *view) expire(now mono.Instant) {
	old := func(h viewEntry) bool { return h.issued.age(now) >= Expire }
	v.steady = slices.DeleteFunc(v.steady, old)
	v.moving = slices.DeleteFunc(v.moving, old)
	v.promote()
}

// promote fills vacancies in v.steady with the peers of v.moving that have the lowest hash ([view.rank]).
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

// worst returns the index and hash of the peer in v.steady that has the highest hash ([view.rank]), which
// is the next to be evicted. If v.steady is not full, it returns -1 and the maximum hash.
func (v *view) worst() (worst int, rank uint64) {
	if len(v.steady) < v.half {
		return -1, math.MaxUint64
	}
	for i := range v.steady {
		if r := v.rank(v.steady[i].card.ID); r >= rank {
			worst = i
			rank = r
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

// merge adds the node descriptions that a peer sent to the list of known peers. The quota argument is the
// number of nodes that may still enter s.view.moving, and budget the number of signatures that may still
// be verified. The given argument lists the nodes whose descriptions were sent to the peer; they are
// evicted first.
func (s *Sampler) merge(now mono.Instant, from wire.NodeID, entries []wire.Entry, given []wire.NodeID, quota, budget *int) {
	v := &s.view
	for _, e := range entries {
		c := e.Card
		if c.ID == s.self || e.Age >= Expire || s.limits.hasTombstone(now, c.ID) {
			continue
		}
		h := v.find(c.ID)
		if h != nil && h.card.Seq >= c.Seq {
			continue // this node description is not newer than the stored one, so keep the age that was first received
		}

		worst, rank := v.worst()
		steady := h == nil && v.rank(c.ID) < rank
		needsQuota := h == nil && !steady
		if needsQuota && (*quota <= 0 || slices.Contains(s.links, c.ID)) {
			continue // skip the node: no more may be added now, or it is already known through an open link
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
			h.card = c
			h.issued = issued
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

// addMoving adds the peer h to s.view.moving. If that list is full, h replaces one of the nodes in the
// given argument, or else a random one.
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

// partner chooses the peer to gossip with next. It prefers the peer on a new link, and every linkRound
// rounds it picks any linked peer. Otherwise it picks the least recently refreshed peer of s.view.steady,
// before its description expires. If no such peer is reachable, it tries a random peer of s.view.moving,
// then a peer that answered earlier, then any linked peer.
func (s *Sampler) partner(now mono.Instant) (wire.NodeID, []wire.NodeID, bool) {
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

// stalest returns the reachable peer of s.view.steady that has gone longest without a new description or a
// gossip request from this node, or nil.
func (s *Sampler) stalest(now mono.Instant) *viewEntry {
	var best *viewEntry
	oldest := time.Duration(-1)
	for i := range s.view.steady {
		h := &s.view.steady[i]
		age := min(h.issued.age(now), h.tried.age(now))
		if age > oldest && s.isUsable(now, h.card) {
			best = h
			oldest = age
		}
	}
	return best
}

// random returns a random reachable peer of s.view.moving, or nil.
func (s *Sampler) random(now mono.Instant) *viewEntry {
	list := s.view.moving
	for _, i := range s.rand.Perm(len(list)) {
		if s.isUsable(now, list[i].card) {
			return &list[i]
		}
	}
	return nil
}

// isUsable reports whether the node that c describes is reachable and not banned.
func (s *Sampler) isUsable(now mono.Instant, c *wire.Card) bool {
	return s.reach(c) != Nowhere && !s.limits.isBanned(now, c.ID)
}

// fallbackPartner returns a random reachable peer, other than exclude, that has recently answered gossip,
// and the hubs through which to reach it. It returns false if there is none.
func (s *Sampler) fallbackPartner(now mono.Instant, exclude wire.NodeID) (wire.NodeID, []wire.NodeID, bool) {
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
