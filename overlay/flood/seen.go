package flood

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of [Seen], the duplicate filter for adverts.
const (
	MaxSeen = 4096            // maximum number of adverts that the duplicate filter remembers; the oldest are evicted
	seenTTL = 2 * time.Minute // how long a job's advert is remembered; longer than any is in transit
)

// A Query is a 128-bit identifier of one version of a job's advert. All copies of that advert have the same Query,
// whatever route they take.
type Query [16]byte

// QueryOf returns the identifier by which duplicates of ad are detected. It includes the primary, because each
// manager of a job numbers its own adverts.
func QueryOf(ad *wire.Advert) Query {
	b := append(ad.Job[:len(ad.Job):len(ad.Job)], ad.Primary[:]...)
	b = binary.BigEndian.AppendUint32(b, ad.Epoch)
	b = binary.BigEndian.AppendUint64(b, ad.Order)
	b = binary.BigEndian.AppendUint64(b, ad.Seq)
	sum := sha256.Sum256(b)
	return Query(sum[:16])
}

// Seen is a duplicate filter. It remembers the identifiers of the latest adverts, so that a node handles each
// advert once. (The original Zorilla forwarded every copy that it received.) The zero Seen is empty.
type Seen struct {
	at   map[Query]mono.Instant
	ring []Query // identifiers of the remembered adverts, in order of arrival
	next int     // index of the next entry to evict, once the ring is full
}

// First reports whether the advert that q identifies is seen for the first time, and remembers it.
func (s *Seen) First(now mono.Instant, q Query) bool {
	if s.at == nil {
		s.at = make(map[Query]mono.Instant)
	}
	if t, ok := s.at[q]; ok && now < t.Add(seenTTL) {
		return false
	} else if ok {
		s.at[q] = now // q keeps its old position in the ring buffer, so it is evicted earlier than a new entry would be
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

// Has reports whether the advert that q identifies has been seen.
func (s *Seen) Has(now mono.Instant, q Query) bool {
	t, ok := s.at[q]
	return ok && now < t.Add(seenTTL)
}

// Len returns how many adverts the duplicate filter remembers.
func (s *Seen) Len() int { return len(s.at) }
