package gossip

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Intervals and timeouts of the gossip protocol.
const (
	Period       = 5 * time.Second  // interval at which a node exchanges gossip with a peer, with 10% jitter
	LazyPeriod   = 6 * Period       // interval of exchanges while [Sampler.IsLazy] is true, unless they are slowed down further
	ReplyTimeout = Period / 2       // timeout for the answer to a gossip exchange, after which another peer is tried
	SignInterval = 30 * time.Second // interval at which a node signs its description of itself (card) again
	Expire       = 3 * time.Minute  // age at which a node's description is removed from the gossip view
)

// Sizes of the gossip protocol's lists and messages.
const (
	DefaultView     = 32 // number of peers that a node knows through gossip
	DefaultExchange = 10 // node descriptions in a gossip message, including the sender's own
	fallbackSize    = 8  // number of cached peers that recently answered gossip; one is tried when another peer does not answer
)

// A Path describes how a peer can be reached without a new link.
type Path uint8

// The ways in which a peer can be reached.
const (
	Nowhere Path = iota // currently unreachable
	Routed              // through hubs
	Linked              // over an open link
)

// A Verifier authenticates cards, the signed descriptions that nodes publish of themselves.
type Verifier interface {
	// Verify reports whether the node that c describes is a member of the session with the role and site
	// stated in c, and has signed the given bytes, which are the result of [wire.Card.AppendSigned]. It
	// must not retain the slice.
	//
	// It is not called again for a description while that is cached. For unsolicited descriptions it is
	// called at most [Budget] times in a [Period].
	Verify(c *wire.Card, signed []byte) bool
}

// Config configures a [Sampler].
type Config struct {
	// Card is the node's initial description of itself. The Sampler fills in its Seq and Signature fields.
	Card wire.Card
	// Sign signs bytes with the node's key, and returns [wire.SignatureSize] bytes.
	Sign   func(signed []byte) []byte
	Verify Verifier
	// Reach returns how the node that c describes can currently be reached.
	Reach func(c *wire.Card) Path

	View     int // number of peers to know through gossip; 0 means DefaultView; at least 4
	Exchange int // node descriptions in a gossip message; 0 means DefaultExchange; from 2 to wire.MaxEntries

	// Lazy makes the node start an exchange only every [LazyPeriod] while its view is at least half full.
	// It suits nodes whose messages others must relay.
	Lazy bool

	// Seed is the only source of randomness. It must be secret, because it determines which peers this
	// node keeps in the attack-resistant half of its list of known peers.
	Seed uint64
}

// Send is a message to hand to the transport.
type Send struct {
	To  wire.NodeID
	Msg wire.Message
	// Via lists the hubs that relay to the recipient, as the recipient has published them, best first. It
	// is empty if a link is open, or if the message is a reply that returns along the request's route.
	Via []wire.NodeID
}

// Stats holds counters since the Sampler was created.
type Stats struct {
	Begun    uint64 // gossip exchanges that this node started
	Retried  uint64 // gossip exchanges that this node started with another peer after the first did not answer
	Answered uint64 // gossip exchanges that this node started and the peer answered
	Served   uint64 // gossip requests from other nodes that this node answered
	Limited  uint64 // gossip requests from other nodes that were dropped because of a rate limit
	Verified uint64 // node descriptions (cards) whose signature was checked
	Forged   uint64 // node descriptions (cards) with an invalid signature
	Signed   uint64 // times that this node signed its description of itself
}

// A Sampler holds one node's random sample of the session's nodes, and refreshes it by gossip. Its methods
// must be called by one goroutine at a time, and their now argument must never decrease.
type Sampler struct {
	self     wire.NodeID
	sign     func(signed []byte) []byte
	verifier Verifier
	reach    func(c *wire.Card) Path
	exchange int
	lazy     bool
	slowdown uint8 // see [Sampler.SlowDown]
	skipped  uint8 // number of Periods since this node last started an exchange
	rand     rand.Rand
	view     view
	limits   limits
	stats    Stats
	card     *wire.Card // this node's latest signed description of itself, or nil
	signed   mono.Instant
	changed  *wire.Card // this node's next description of itself, not signed yet; nil means unchanged

	round    mono.Instant // when this node starts its next periodic gossip exchange
	rounds   uint64
	pending  []exchange
	fallback []*wire.Card
	links    []wire.NodeID // peers with an open link
	newLinks []wire.NodeID // linked peers that this node has not gossiped with yet
}

// An exchange is a gossip request that this node has sent and that has no answer yet.
type exchange struct {
	to      wire.NodeID
	seq     uint64
	started mono.Instant
	retry   bool          // this gossip request is a retry, sent because another peer did not answer
	late    bool          // the peer has not answered within ReplyTimeout
	sent    []wire.NodeID // the nodes whose descriptions were sent in this exchange
}

// Limits on the lengths of Sampler.pending and Sampler.newLinks.
const (
	maxPending  = 4
	maxNewLinks = 16
)

// linkRound is the interval, in gossip rounds, at which this node gossips with a peer that it has an open
// link to. Attackers cannot choose those peers, so a node that at first knows only attackers recovers.
const linkRound = 8

// New returns a Sampler that knows no peers yet.
func New(cfg Config, now mono.Instant) *Sampler {
	initial := cfg.Card
	s := &Sampler{self: initial.ID, sign: cfg.Sign, verifier: cfg.Verify, reach: cfg.Reach, changed: &initial, lazy: cfg.Lazy,
		exchange: min(max(2, cmp.Or(cfg.Exchange, DefaultExchange)), wire.MaxEntries),
		rand:     *rand.New(rand.NewPCG(cfg.Seed, binary.BigEndian.Uint64(initial.ID[:])))}
	s.view = view{salt: [2]uint64{s.rand.Uint64(), s.rand.Uint64()}, half: max(4, cmp.Or(cfg.View, DefaultView)) / 2}
	s.round = now.Add(time.Duration(s.rand.Int64N(int64(Period))))
	s.limits.round(now)
	return s
}

// Describe updates the description that this node gossips about itself: its hubs, resources, free slots,
// network coordinate and proof of membership. The new description is sent with the next gossip message,
// but at most one is signed in a [Period].
func (s *Sampler) Describe(initial wire.Card) {
	now := s.About()
	initial.ID = now.ID
	initial.Role = now.Role
	initial.Site = now.Site
	s.changed = &initial
}

// About returns this node's newest description of itself, which may not be signed yet. The caller must not
// modify it.
func (s *Sampler) About() *wire.Card { return cmp.Or(s.changed, s.card) }

// LinkUp records a newly opened link. New links are used first for gossip, because that is how a node
// enters the session and how separated parts of a session merge.
func (s *Sampler) LinkUp(now mono.Instant, id wire.NodeID) {
	if id == s.self || slices.Contains(s.links, id) {
		return
	}
	s.links = append(s.links, id)
	if len(s.newLinks) < maxNewLinks {
		s.newLinks = append(s.newLinks, id)
	}
	if s.view.len() < s.view.half {
		s.round = min(s.round, now.Add(time.Duration(s.rand.Int64N(int64(Period/10)))))
	}
}

// LinkDown records that a link has closed.
func (s *Sampler) LinkDown(id wire.NodeID) {
	is := func(x wire.NodeID) bool { return x == id }
	s.links = slices.DeleteFunc(s.links, is)
	s.newLinks = slices.DeleteFunc(s.newLinks, is)
}

// Remove deletes a peer that has left permanently. Gossip about that peer is refused for [Expire], which
// is as long as it can circulate.
func (s *Sampler) Remove(now mono.Instant, id wire.NodeID) {
	s.view.remove(id)
	s.fallback = slices.DeleteFunc(s.fallback, func(c *wire.Card) bool { return c.ID == id })
	s.pending = slices.DeleteFunc(s.pending, func(x exchange) bool { return x.to == id })
	s.limits.addTombstone(now, id)
}

// Next returns the time at which Tick should be called.
func (s *Sampler) Next() mono.Instant {
	next := s.round
	for i := range s.pending {
		if x := &s.pending[i]; !x.late {
			next = min(next, x.started.Add(ReplyTimeout))
		}
	}
	return next
}

// Tick handles timeouts, starts the gossip exchanges that are due, and returns the messages to send. Call
// it at the time that [Sampler.Next] returns. Extra calls are harmless.
func (s *Sampler) Tick(now mono.Instant) []Send {
	var sends []Send
	s.view.expire(now)

	retry := wire.NodeID{}
	for i := range s.pending {
		if x := &s.pending[i]; !x.late && now >= x.started.Add(ReplyTimeout) {
			x.late = true
			if !x.retry {
				retry = x.to
			}
		}
	}
	s.pending = slices.DeleteFunc(s.pending, func(x exchange) bool { return now >= x.started.Add(2*Period) })
	if len(s.pending) == 0 {
		s.pending = nil
	}

	if !retry.IsZero() {
		if to, via, ok := s.fallbackPartner(now, retry); ok {
			s.stats.Retried++
			sends = append(sends, s.begin(now, to, via, true))
		}
	}

	if now >= s.round {
		s.round = now.Add(Period * 9 / 10).Add(time.Duration(s.rand.Int64N(int64(Period / 5))))
		s.limits.round(now)
		s.skipped++
		if s.IsLazy() && len(s.newLinks) == 0 && time.Duration(s.skipped)*Period < s.LazyPeriod() {
			return sends
		}
		s.skipped = 0
		if to, via, ok := s.partner(now); ok {
			sends = append(sends, s.begin(now, to, via, false))
		}
		s.rounds++
	}
	return sends
}

// ExchangeEarly starts the next exchange of a lazy node now, if it is due within the given time. It returns the
// messages to send. It never delays an exchange, and repeated calls start no further ones.
func (s *Sampler) ExchangeEarly(now mono.Instant, within time.Duration) []Send {
	skipsNextRound := time.Duration(s.skipped+1)*Period < s.LazyPeriod()
	if !s.IsLazy() || skipsNextRound || s.round > now.Add(within) {
		return nil
	}

	s.round = now
	return s.Tick(now)
}

// IsLazy reports whether [Config].Lazy is set and the view is at least half full. A new link is still used
// for an exchange within one [Period]. A node that was slowed down is lazy with any view, because its cards
// expire faster than it learns new ones.
func (s *Sampler) IsLazy() bool { return s.lazy && (s.view.len() >= s.view.half || s.slowdown > 1) }

// SlowDown makes the exchanges of a lazy node rarer by a factor from 1 to 40.
func (s *Sampler) SlowDown(factor int) { s.slowdown = uint8(factor) }

// LazyPeriod returns the interval of exchanges while [Sampler.IsLazy] is true.
func (s *Sampler) LazyPeriod() time.Duration { return time.Duration(max(s.slowdown, 1)) * LazyPeriod }

// begin starts a gossip exchange with a peer, and returns the request to send.
func (s *Sampler) begin(now mono.Instant, to wire.NodeID, via []wire.NodeID, retry bool) Send {
	entries := s.subset(now, to)
	x := exchange{to: to, seq: s.rand.Uint64(), started: now, retry: retry}
	for _, e := range entries[1:] {
		x.sent = append(x.sent, e.Card.ID)
	}
	if len(s.pending) == maxPending {
		s.pending = slices.Delete(s.pending, 0, 1)
	}
	s.pending = append(s.pending, x)
	s.stats.Begun++
	return Send{To: to, Via: via, Msg: &wire.Exchange{Seq: x.seq, Entries: entries}}
}

// Receive handles a gossip message from a peer, received over a link or through hubs. It ignores other
// kinds of message.
func (s *Sampler) Receive(now mono.Instant, from wire.NodeID, m wire.Message) []Send {
	if from == s.self || s.limits.isBanned(now, from) {
		return nil
	}
	s.view.expire(now)

	switch m := m.(type) {
	case *wire.Exchange:
		if !s.limits.admit(now, from) {
			s.stats.Limited++
			return nil
		}
		s.stats.Served++
		reply := s.subset(now, from)
		given := make([]wire.NodeID, 0, wire.MaxEntries)
		for _, e := range reply[1:] {
			given = append(given, e.Card.ID)
		}
		s.merge(now, from, m.Entries, given, &s.limits.accepts, &s.limits.verifications)
		return []Send{{To: from, Msg: &wire.ExchangeReply{Seq: m.Seq, Entries: reply}}}
	case *wire.ExchangeReply:
		i := slices.IndexFunc(s.pending, func(x exchange) bool { return x.to == from && x.seq == m.Seq })
		if i < 0 {
			return nil // unsolicited reply
		}
		given := s.pending[i].sent
		s.pending = slices.Delete(s.pending, i, i+1)
		s.stats.Answered++
		quota := maxAccepted
		budget := len(m.Entries)
		if slices.Contains(s.links, from) {
			// From a peer with an open link, accept new node descriptions only while the list of known
			// peers has room. Many nodes have links to the same hub, and if all of them copied the hub's
			// list, the peers in it would be overrepresented.
			quota = s.view.half - len(s.view.moving)
		}
		s.merge(now, from, m.Entries, given, &quota, &budget)
		s.addFallback(from)
	}
	return nil
}

// addFallback caches a peer that answered gossip, to be tried when another peer does not answer. If the
// cache is full, a random entry is replaced. A peer that is not in s.view is not cached.
func (s *Sampler) addFallback(id wire.NodeID) {
	s.newLinks = slices.DeleteFunc(s.newLinks, func(x wire.NodeID) bool { return x == id })
	h := s.view.find(id)
	if h == nil {
		return
	}
	i := slices.IndexFunc(s.fallback, func(c *wire.Card) bool { return c.ID == id })
	switch {
	case i >= 0:
		s.fallback[i] = h.card
	case len(s.fallback) < fallbackSize:
		s.fallback = append(s.fallback, h.card)
	default:
		s.fallback[s.rand.IntN(fallbackSize)] = h.card
	}
}

// subset returns the descriptions of this node and of some random known peers, to gossip to peer. Three
// quarters come from s.view.moving, and the rest from the attack-resistant s.view.steady. Over an open
// link, half come from each, so that a peer that knows only attackers can recover through its links.
func (s *Sampler) subset(now mono.Instant, peer wire.NodeID) []wire.Entry {
	list := make([]wire.Entry, 1, s.exchange)
	list[0] = s.ownCard(now)
	parts := 4
	if slices.Contains(s.links, peer) {
		parts = 2
	}
	steady := min((s.exchange-1)/parts, len(s.view.steady))
	moving := min(s.exchange-1-steady, len(s.view.moving))
	steady = min(s.exchange-1-moving, len(s.view.steady))
	list = s.pick(list, now, s.view.moving, moving, peer)
	return s.pick(list, now, s.view.steady, steady, peer)
}

// pick appends the descriptions of n random peers from the slice half to list. It omits the description of
// the recipient, peer.
func (s *Sampler) pick(list []wire.Entry, now mono.Instant, half []viewEntry, n int, peer wire.NodeID) []wire.Entry {
	for _, i := range s.rand.Perm(len(half))[:n] {
		if h := &half[i]; h.card.ID != peer {
			list = append(list, wire.Entry{Card: h.card, Age: h.issued.age(now)})
		}
	}
	return list
}

// ownCard returns this node's signed description of itself, and signs a new one if that is due.
func (s *Sampler) ownCard(now mono.Instant) wire.Entry {
	age := now.Sub(s.signed)
	changed := s.changed != nil && age >= Period
	if s.card == nil || age >= SignInterval || changed {
		c := *s.About()
		c.Seq = 1
		if s.card != nil {
			c.Seq = s.card.Seq + 1
		}
		c.Signature = s.sign(c.AppendSigned(nil))
		s.card = &c
		s.signed = now
		s.changed = nil
		s.stats.Signed++
	}
	return wire.Entry{Card: s.card, Age: now.Sub(s.signed)}
}

// Len returns how many peers this node knows through gossip.
func (s *Sampler) Len() int { return s.view.len() }

// Peers returns the peers that this node knows through gossip. Those from the attack-resistant half of its
// list come first.
func (s *Sampler) Peers(now mono.Instant) []wire.Entry {
	s.view.expire(now)
	list := make([]wire.Entry, 0, s.view.len())
	for i := range s.view.len() {
		h := s.view.at(i)
		list = append(list, wire.Entry{Card: h.card, Age: h.issued.age(now)})
	}
	return list
}

// Card returns a peer's signed description of itself, or nil if the peer is not in the gossip view.
func (s *Sampler) Card(id wire.NodeID) *wire.Card {
	if h := s.view.find(id); h != nil {
		return h.card
	}
	return nil
}

// Stats returns the Sampler's counters.
func (s *Sampler) Stats() Stats { return s.stats }
