package sim

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// A Lane is one direction of a simulated network path between two hosts. The zero Lane is ready to use.
type Lane struct {
	last mono.Instant // arrival time of the latest in-order message
}

// Arrive returns the arrival time of a message that is sent now. Messages arrive in order, except for a
// random fraction p.Late that is delayed.
func (l *Lane) Arrive(k *Kernel, p Path) mono.Instant {
	at := k.Now().Add(p.Delay)
	if p.Jitter > 0 {
		at = at.Add(k.Between(0, p.Jitter))
	}
	if k.Chance(p.Late) {
		return at.Add(k.Between(0, 4*p.Delay+p.Jitter))
	}
	l.last = max(at, l.last)
	return l.last
}

// A Queue models the backlog at the entrance of a link with limited bandwidth. The zero Queue is empty.
type Queue struct {
	bytes int64 // bytes that were waiting at the time in the field at
	at    mono.Instant
}

// Len returns the number of bytes that are waiting, for a rate in bytes per second.
func (q *Queue) Len(now mono.Instant, rate int64) int64 {
	if q.bytes == 0 {
		return 0
	}
	gone := int64(float64(now.Sub(q.at)) / float64(time.Second) * float64(rate))
	return max(0, q.bytes-gone)
}

// Add appends a message to the queue, and returns the time until its last byte has been sent.
func (q *Queue) Add(now mono.Instant, bytes, rate int64) mono.Instant {
	q.bytes = q.Len(now, rate) + bytes
	q.at = now
	return mono.At(time.Duration(float64(q.bytes) / float64(rate) * float64(time.Second)))
}
