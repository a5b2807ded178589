package router

import (
	"math/rand/v2"
	"time"
)

// Line describes one direction of a network link. The zero value has no delay, rate limit or loss. A line
// never reorders packets.
type Line struct {
	// Delay is the propagation delay of a packet, without any queueing.
	Delay time.Duration
	// Jitter is the maximum random deviation from Delay in either direction. It is uniformly distributed.
	Jitter time.Duration
	// Rate is in bits per second of IP packets, headers included; 0 is unlimited.
	Rate float64
	// Queue is the number of bytes that may wait for a line with a Rate. Further packets are dropped. 0
	// means as many bytes as the line carries in 100 ms, and at least 64 KiB.
	Queue int
	// Loss is the probability that a packet is dropped, from 0 to 1. Losses are independent.
	Loss float64
}

const (
	// lineBurst is how much unused transmission time a line with a Rate may accumulate. The router can be
	// scheduled about this late on a busy machine.
	lineBurst = time.Millisecond
	// minQueue is the minimum of the default [Line].Queue, in bytes.
	minQueue = 64 << 10
)

// queue returns the queue's capacity in bytes.
func (l Line) queue() int {
	if l.Queue > 0 {
		return l.Queue
	}
	return max(minQueue, int(l.Rate/8/10))
}

// lineState is a line and its current traffic. Times are relative to a start that the caller chooses.
// Packets must be passed in chronological order.
type lineState struct {
	Line
	cut  bool
	free time.Duration // when the line will have sent all queued packets
	last time.Duration // when the newest packet arrives

	passed, lost, overflowed int64 // packet counts
	bytes                    int64 // total size of the passed packets
}

// pass puts a packet of n bytes on the line at the given time. It returns the arrival time, or false if
// the packet is dropped.
func (l *lineState) pass(at time.Duration, n int, rng *rand.Rand) (time.Duration, bool) {
	if l.cut {
		l.lost++
		return 0, false
	}
	if l.Rate > 0 {
		start := max(l.free, at-lineBurst)
		if wait := start - at; wait > 0 && wait.Seconds()*l.Rate/8+float64(n) > float64(l.queue()) {
			l.overflowed++
			return 0, false
		}
		l.free = start + time.Duration(float64(n)*8/l.Rate*float64(time.Second))
		at = max(at, l.free)
	}
	if l.Loss > 0 && rng.Float64() < l.Loss {
		l.lost++
		return 0, false
	}
	at += l.Delay
	if l.Jitter > 0 {
		at += time.Duration(rng.Int64N(int64(2*l.Jitter)+1)) - l.Jitter
	}
	l.last = max(at, l.last)
	l.passed++
	l.bytes += int64(n)
	return l.last, true
}

// Traffic holds the counters for one direction of the path between two sites.
type Traffic struct {
	Packets, Bytes int64 // delivered IP packets and their total size
	Lost           int64 // packets dropped randomly or by a cut
	Overflowed     int64 // packets dropped because the queue was full
}

func (l *lineState) traffic() Traffic {
	return Traffic{Packets: l.passed, Bytes: l.bytes, Lost: l.lost, Overflowed: l.overflowed}
}
