package flood

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of a Seen.
const (
	MaxSeen = 4096            // maximum number of adverts; the oldest are evicted
	seenTTL = 2 * time.Minute // how long a job's request for slots is remembered; longer than any is in transit
)

// A Query is a 128-bit identifier of one version of a job's request for slots (advert). All copies of that
// advert have the same Query, whatever route they take.
type Query [16]byte

// QueryOf returns the Query of an advert.
func QueryOf(ad *wire.Advert) Query {
	var b [28]byte
	copy(b[:], ad.Job[:])
	binary.BigEndian.PutUint32(b[16:], ad.Epoch)
	binary.BigEndian.PutUint64(b[20:], ad.Seq)
	sum := sha256.Sum256(b[:])
	return Query(sum[:16])
}

// Seen is a duplicate filter. It remembers the latest queries, so that a node handles each once. (The
// original Zorilla forwarded every copy that it received.) The zero Seen is empty.
type Seen struct {
	at   map[Query]time.Duration
	ring []Query // queries in order of arrival
	next int     // index of the next entry to evict, once the ring is full
}

// First reports whether a query is seen for the first time, and remembers it.
func (s *Seen) First(now time.Duration, q Query) bool {
	if s.at == nil {
		s.at = make(map[Query]time.Duration)
	}
	if t, ok := s.at[q]; ok && now < t+seenTTL {
		return false
	} else if ok {
		s.at[q] = now // the query keeps its old position in the ring, so it is evicted early
		return true
	}
	s.at[q] = now
	if len(s.ring) < MaxSeen {
		s.ring = append(s.ring, q)
		return true
	}
	delete(s.at, s.ring[s.next])
	s.ring[s.next] = q
	s.next = (s.next + 1) % MaxSeen
	return true
}

// Len returns how many queries are remembered.
func (s *Seen) Len() int { return len(s.at) }
