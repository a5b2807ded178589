package transport

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Parameters with which a bulk stream chooses its number of parallel connections (stripes).
const (
	sampleInterval  = 500 * time.Millisecond // period over which throughput is measured, extended to at least sampleTrips round trips
	sampleTrips     = 4
	trialPeriod     = time.Second // warm-up time for new parallel connections, and then their measurement period; at least trialTrips round trips
	trialTrips      = 10
	minStripedRTT   = 5 * time.Millisecond // on shorter paths one connection is enough
	fullWindow      = 1 << 20              // bytes in flight per connection above which packet losses are not the bottleneck
	lossWindow      = 10 * time.Second
	minBusyFraction = 0.7                  // fraction of time that the sender must spend waiting for the network before connections are added
	minGain         = 1.15                 // factor by which added connections must raise the throughput for more to be added
	queueTime       = 3 * time.Millisecond // increase of the round-trip time over 1.25 times its minimum that indicates queueing
	stripeTimeout   = 5 * time.Second      // timeout for requested parallel connections to be opened
	stripeRetry     = 30 * time.Second     // pause after more parallel connections did not help or could not be opened
)

// A flowSample is a snapshot of a bulk stream's sending statistics.
type flowSample struct {
	at          time.Time
	sent        uint64        // bytes sent
	waited      time.Duration // time spent waiting for the path
	stripes     int
	rtt         time.Duration // round-trip time of the whole path
	firstHopRTT time.Duration // round-trip time of the first hop according to the kernel; zero if unknown
	queued      bool          // the first hop is slower than its minimum, which indicates queueing
	lost        uint64        // segments retransmitted on the first hop
}

// A stripePolicy decides how many parallel connections a bulk stream should have.
//
// One connection that occasionally loses a segment stays far below the path's capacity: it sends 1.2
// segments per round trip, divided by the square root of the loss rate (Mathis et al., "The macroscopic
// behavior of the TCP congestion avoidance algorithm", 1997). Several connections share the losses.
//
// The policy therefore adds connections when the sender is waiting for a long, lossy path with little data
// in flight. If there is no queueing, the losses are not caused by competing traffic, and it requests the
// maximum at once. If there is queueing, or the losses are on a hop that this end cannot observe, it
// doubles the number for as long as that raises the rate.
type stripePolicy struct {
	last        flowSample // snapshot at the start of the current period
	warmUntil   time.Time
	lost        uint64
	lossAt      time.Time
	rate        float64 // bytes per second before the last parallel connections were added
	requested   int     // number of parallel connections requested
	requestedAt time.Time
	resume      time.Time
}

// update processes a snapshot of the sending statistics, and returns the total number of parallel
// connections to request. Zero means no change.
func (p *stripePolicy) update(c flowSample) int {
	if c.lost > p.lost {
		p.lost = c.lost
		p.lossAt = c.at
	}
	if c.stripes != p.last.stripes {
		p.warmUntil = c.at.Add(max(trialPeriod, trialTrips*c.rtt))
	}
	if p.last.at.IsZero() || c.at.Before(p.warmUntil) {
		p.last = c
		return 0
	}

	passed := c.at.Sub(p.last.at)
	period := max(sampleInterval, sampleTrips*c.rtt)
	if p.rate > 0 {
		period = max(trialPeriod, trialTrips*c.rtt)
	}
	if passed < period {
		return 0
	}

	rate := float64(c.sent-p.last.sent) / passed.Seconds()
	busy := float64(c.waited-p.last.waited) / float64(passed)
	p.last = c
	lossy := !p.lossAt.IsZero() && c.at.Sub(p.lossAt) < lossWindow
	blind := c.firstHopRTT < c.rtt/2
	full := rate*c.rtt.Seconds() > fullWindow*float64(c.stripes)
	needless := c.rtt < minStripedRTT || busy < minBusyFraction

	switch {
	case needless || c.stripes >= wire.MaxStripes || c.at.Before(p.resume):
		return 0
	case p.requested > c.stripes:
		// Give up for a while, because the requested connections apparently cannot be opened.
		if c.at.Sub(p.requestedAt) >= stripeTimeout {
			p.resume = c.at.Add(stripeRetry)
			p.requested = 0
			p.rate = 0
		}
		return 0
	case p.rate > 0 && rate < minGain*p.rate: // the connections added last did not raise the throughput
		p.resume = c.at.Add(stripeRetry)
		p.rate = 0
		return 0
	case (!lossy && !blind) || full:
		return 0
	}

	p.rate = rate
	p.requestedAt = c.at
	p.requested = min(2*c.stripes, wire.MaxStripes)
	if lossy && !blind && !c.queued {
		p.requested = wire.MaxStripes
	}
	return p.requested
}

// sample accounts for a frame whose sending started at begin, and returns the total number of parallel
// connections to request, or 0 for no change.
func (f *flow) sample(begin time.Time) int {
	now := time.Now()
	f.waited += now.Sub(begin)
	if now.Sub(f.policy.last.at) < sampleInterval || f.out.local() {
		return 0
	}
	c := flowSample{at: now, sent: f.sent, waited: f.waited, stripes: 0, rtt: f.out.rtt}
	for _, s := range f.lanes() {
		path := laneStats(s.pipe)
		c.stripes++
		c.firstHopRTT = max(c.firstHopRTT, path.rtt)
		c.queued = c.queued || path.rtt > path.minRTT+path.minRTT/4+queueTime
		c.lost += path.lost
	}
	if f.out.peer.Direct {
		c.rtt = c.firstHopRTT // use the kernel's round-trip time, which is more accurate than that of one handshake
	}
	return f.policy.update(c)
}
