package gossip

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits that protect against peers that send too much gossip or forge signatures.
const (
	// Gap is the minimum time between two gossip exchanges that one peer may start with this node.
	Gap = Period / 2
	// maxAnswers limits the number of gossip requests from other nodes that are answered in one [Period].
	maxAnswers = 128
	// maxAccepted limits how many peers from one gossip message may enter the frequently replaced half of
	// the list of known peers ([view]). It is a quarter of that half at the default size. Both nodes of an
	// exchange use the same limit, so the entries that one evicts are those that the other has accepted.
	maxAccepted = 4
	// floodThreshold is the average number of incoming gossip requests in a [Period] above which a
	// flooding attack is assumed; each node sends one on average. During an attack, only one unsolicited
	// peer in each Period may enter the frequently replaced half of the list of known peers ([view]).
	floodThreshold = 2
	// Budget limits the number of unsolicited node descriptions (cards) whose signatures are verified in a
	// Period.
	Budget = 32
	// BanTime is how long a peer is ignored after it has forwarded a node description (card) with an
	// invalid signature.
	BanTime = 5 * time.Minute

	maxBanned     = 64
	maxTombstones = 256
)

// limits holds the rate limits that a node applies to gossip from its peers in the current [Period].
type limits struct {
	accepts, verifications int     // how many more unsolicited node descriptions may be accepted and verified in this round
	served                 int32   // gossip requests from other nodes that were answered in the current Period
	meanServed             float32 // moving average of the served field over about eight gossip rounds
	callers                stamps  // peers that sent a gossip request less than the duration Gap ago
	banned                 stamps  // peers that forwarded a forged signature, and are ignored for BanTime
	tombstones             stamps  // peers that have left; gossip about them is refused for the duration Expire
	verified               cardCache
}

// stamps is a list of peers with timestamps, the newest last.
type stamps []stamp

type stamp struct {
	id wire.NodeID
	at moment
}

// put stamps a peer with the current time. If the list already has limit entries, the oldest is evicted.
func (st *stamps) put(now mono.Instant, id wire.NodeID, limit int) {
	if i := slices.IndexFunc(*st, func(x stamp) bool { return x.id == id }); i >= 0 {
		*st = slices.Delete(*st, i, i+1)
	} else if len(*st) >= limit {
		*st = slices.Delete(*st, 0, 1)
	}
	*st = append(*st, stamp{id, momentOf(now)})
}

// has reports whether the list has the peer id with a timestamp that is less than the duration length ago.
func (st stamps) has(now mono.Instant, id wire.NodeID, length time.Duration) bool {
	for i := range st {
		if st[i].id == id {
			return st[i].at.age(now) < length
		}
	}
	return false
}

// expire removes the peers whose timestamp is at least the duration length ago. It frees an empty list,
// which is the usual case on most nodes.
func (st *stamps) expire(now mono.Instant, length time.Duration) {
	*st = slices.DeleteFunc(*st, func(s stamp) bool { return s.at.age(now) >= length })
	if len(*st) == 0 {
		*st = nil
	}
}

// round resets the rate limits at the start of a gossip round, and removes expired bans and other per-peer
// records.
func (l *limits) round(now mono.Instant) {
	l.meanServed += (float32(l.served) - l.meanServed) / 8
	l.accepts = maxAccepted
	l.verifications = Budget
	l.served = 0
	if l.meanServed > floodThreshold {
		l.accepts = 1
	}
	l.callers.expire(now, Gap)
	l.banned.expire(now, BanTime)
	l.tombstones.expire(now, Expire)
}

// admit reports whether the rate limits allow answering a gossip request from the peer id, and counts the
// request if so.
func (l *limits) admit(now mono.Instant, id wire.NodeID) bool {
	if l.callers.has(now, id, Gap) || len(l.callers) >= maxAnswers {
		return false
	}
	l.served++
	l.callers.put(now, id, maxAnswers)
	return true
}

func (l *limits) isBanned(now mono.Instant, id wire.NodeID) bool {
	return l.banned.has(now, id, BanTime)
}

func (l *limits) ban(now mono.Instant, id wire.NodeID) { l.banned.put(now, id, maxBanned) }

func (l *limits) addTombstone(now mono.Instant, id wire.NodeID) {
	l.tombstones.put(now, id, maxTombstones)
}

func (l *limits) hasTombstone(now mono.Instant, id wire.NodeID) bool {
	return l.tombstones.has(now, id, Expire)
}

// verify checks the signature of the node description in e, and returns when it was signed and whether it
// is authentic. If it is forged, the peer that forwarded it is banned.
func (s *Sampler) verify(now mono.Instant, from wire.NodeID, e wire.Entry, budget *int) (moment, bool) {
	b := make([]byte, 0, 512)
	for _, x := range s.view.salt {
		b = binary.BigEndian.AppendUint64(b, x)
	}
	salt := len(b)
	b = e.Card.AppendSigned(b)
	signed := b[salt:]
	sum := sha256.Sum256(append(b, e.Card.Signature...))
	digest := cardDigest(sum[:])

	if issued, ok := s.limits.verified.get(digest); ok {
		return issued, true
	}

	if *budget <= 0 {
		return 0, false
	}
	*budget--
	s.stats.Verified++
	if !s.verifier.Verify(e.Card, signed) {
		s.stats.Forged++
		s.limits.ban(now, from)
		return 0, false
	}

	issued := momentOf(now.Add(-e.Age))
	s.limits.verified.put(digest, issued)
	return issued, true
}

// cardCache is a cache of verified node descriptions (cards), keyed by digest. It is four-way
// set-associative, and evicts the least recently used card of a set. Twice as many sets would save only
// one verification in fifty.
type cardCache struct {
	sets *[cacheSets][4]cachedCard
}

const cacheSets = 16

type cachedCard struct {
	digest cardDigest
	issued moment
}

// A cardDigest is the cache key of a verified node description: a truncated digest of this node's secret
// salt, the description and its signature. An attacker who wants a forged description to match a cached
// one can only guess. The chance is 1 in 2^62 for each guess, and a wrong guess gets the attacker banned.
type cardDigest [8]byte

func (cc *cardCache) set(digest cardDigest) *[4]cachedCard {
	if cc.sets == nil {
		cc.sets = new([cacheSets][4]cachedCard)
	}
	return &cc.sets[binary.BigEndian.Uint16(digest[:])%cacheSets]
}

func (cc *cardCache) get(digest cardDigest) (moment, bool) {
	set := cc.set(digest)
	for i, c := range set {
		if c.digest == digest {
			copy(set[1:], set[:i])
			set[0] = c
			return c.issued, true
		}
	}
	return 0, false
}

func (cc *cardCache) put(digest cardDigest, issued moment) {
	set := cc.set(digest)
	copy(set[1:], set[:])
	set[0] = cachedCard{digest, issued}
}
