package transport

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Parameters with which a flow chooses its number of stripes.
const (
	lookEvery  = 500 * time.Millisecond // measurement period, extended to at least lookTrips round trips
	lookTrips  = 4
	judgeAfter = time.Second // warm-up time for new stripes, and then their measurement period; at least judgeTrips round trips
	judgeTrips = 10
	farAway    = 5 * time.Millisecond // on shorter paths one connection is enough
	fullEnough = 1 << 20              // bytes in flight per stripe above which losses are not the bottleneck
	lossMemory = 10 * time.Second
	busyEnough = 0.7                  // fraction of time that the sender must spend waiting for the path
	gainEnough = 1.15                 // factor by which more stripes must raise the rate
	queueTime  = 3 * time.Millisecond // delay, plus a quarter of the minimum round-trip time, that indicates queueing
	askTime    = 5 * time.Second      // timeout for requested stripes to appear
	tryAgain   = 30 * time.Second     // pause after more stripes did not help or could not be opened
)

// A course is a snapshot of a flow's sending statistics.
type course struct {
	at      time.Time
	sent    uint64        // bytes sent
	waited  time.Duration // time spent waiting for the path
	stripes int
	rtt     time.Duration // round-trip time of the whole path
	near    time.Duration // round-trip time of the first hop according to the kernel; zero if unknown
	queued  bool          // the first hop is slower than its minimum, which indicates queueing
	lost    uint64        // segments retransmitted on the first hop
}

// A widener decides how many stripes a flow should have.
//
// One connection that occasionally loses a segment stays far below the path's capacity: it sends 1.2
// segments per round trip, divided by the square root of the loss rate (Mathis et al., "The macroscopic
// behavior of the TCP congestion avoidance algorithm", 1997). Several connections share the losses.
//
// The widener therefore adds stripes when the sender is waiting for a long, lossy path with little data in
// flight. If there is no queueing, the losses are not caused by competing traffic, and it requests the
// maximum at once. If there is queueing, or the losses are on a hop that this end cannot observe, it
// doubles the number for as long as that raises the rate.
type widener struct {
	last   course // snapshot at the start of the current period
	settle time.Time
	lost   uint64
	lossAt time.Time
	rate   float64 // bytes per second before the last stripes were added
	asked  int     // number of stripes requested
	askAt  time.Time
	resume time.Time
}

// look processes a snapshot, and returns the total number of stripes to request. Zero means no change.
func (w *widener) look(c course) int {
	if c.lost > w.lost {
		w.lost, w.lossAt = c.lost, c.at
	}
	if c.stripes != w.last.stripes {
		w.settle = c.at.Add(max(judgeAfter, judgeTrips*c.rtt))
	}
	if w.last.at.IsZero() || c.at.Before(w.settle) {
		w.last = c
		return 0
	}
	passed, period := c.at.Sub(w.last.at), max(lookEvery, lookTrips*c.rtt)
	if w.rate > 0 {
		period = max(judgeAfter, judgeTrips*c.rtt)
	}
	if passed < period {
		return 0
	}
	rate := float64(c.sent-w.last.sent) / passed.Seconds()
	busy := float64(c.waited-w.last.waited) / float64(passed)
	w.last = c
	loses := !w.lossAt.IsZero() && c.at.Sub(w.lossAt) < lossMemory
	blind := c.near < c.rtt/2
	full := rate*c.rtt.Seconds() > fullEnough*float64(c.stripes)
	switch {
	case c.rtt < farAway || busy < busyEnough || c.stripes >= wire.MaxStripes || c.at.Before(w.resume):
		return 0
	case w.asked > c.stripes:
		if c.at.Sub(w.askAt) >= askTime { // the stripes apparently cannot be opened
			w.asked, w.rate, w.resume = 0, 0, c.at.Add(tryAgain)
		}
		return 0
	case w.rate > 0 && rate < gainEnough*w.rate: // the last stripes did not help
		w.rate, w.resume = 0, c.at.Add(tryAgain)
		return 0
	case !loses && !blind || full:
		return 0
	}
	w.rate, w.askAt = rate, c.at
	w.asked = min(2*c.stripes, wire.MaxStripes)
	if loses && !blind && !c.queued {
		w.asked = wire.MaxStripes
	}
	return w.asked
}

// look accounts for a frame whose sending started at begin, and returns the number of stripes that the
// widener requests.
func (f *flow) look(begin time.Time) int {
	now := time.Now()
	f.waited += now.Sub(begin)
	if now.Sub(f.wider.last.at) < lookEvery || f.out.local() {
		return 0
	}
	c := course{at: now, sent: f.sent, waited: f.waited, stripes: 0, rtt: f.out.rtt}
	for _, s := range f.lanes() {
		path := pathOf(s.pipe)
		c.stripes++
		c.near = max(c.near, path.rtt)
		c.queued = c.queued || path.rtt > path.least+path.least/4+queueTime
		c.lost += path.lost
	}
	if f.out.peer.Direct {
		c.rtt = c.near // the kernel's estimate is better than that from one handshake
	}
	return f.wider.look(c)
}
