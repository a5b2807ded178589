package sim

import "time"

// A Lane is one direction of a simulated network path between two hosts. The zero Lane is ready to use.
type Lane struct {
	last time.Duration // arrival time of the latest in-order message
}

// Arrive returns the arrival time of a message that is sent now. Messages arrive in order, except for a
// random fraction p.Late that is delayed.
func (l *Lane) Arrive(k *Kernel, p Path) time.Duration {
	at := k.Now() + p.Delay
	if p.Jitter > 0 {
		at += k.Between(0, p.Jitter)
	}
	if k.Chance(p.Late) {
		return at + k.Between(0, 4*p.Delay+p.Jitter)
	}
	l.last = max(at, l.last)
	return l.last
}

// A Queue models the backlog at the entrance of a link with limited bandwidth. The zero Queue is empty.
type Queue struct {
	bytes int64 // bytes that were waiting at the time in the field at
	at    time.Duration
}

// Len returns the number of bytes that are waiting, for a rate in bytes per second.
func (q *Queue) Len(now time.Duration, rate int64) int64 {
	if q.bytes == 0 {
		return 0
	}
	gone := int64(float64(now-q.at) / float64(time.Second) * float64(rate))
	return max(0, q.bytes-gone)
}

// Add appends a message to the queue, and returns the time until its last byte has been sent.
func (q *Queue) Add(now time.Duration, bytes, rate int64) time.Duration {
	q.bytes = q.Len(now, rate) + bytes
	q.at = now
	return time.Duration(float64(q.bytes) / float64(rate) * float64(time.Second))
}
