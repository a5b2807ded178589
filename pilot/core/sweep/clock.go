package sweep

import "time"

// A clockOffset estimates how far this node's clock is ahead of a pilot's, from the times in the pilot's
// reports. Each report gives an upper bound, and each round trip also gives a lower bound. The estimate
// starts in the middle of the first round trip, as in NTP.
//
// Afterwards it changes only when a bound proves it wrong. An estimate that followed each measurement would
// make consecutive tasks of a slot appear to overlap.
type clockOffset struct {
	offset   time.Duration
	bounded  bool // a report has arrived
	centered bool // a round trip has been measured
}

// received handles a report that was sent at the time sent of the pilot's clock.
func (c *clockOffset) received(now, sent time.Duration) {
	if sent != 0 && (!c.bounded || c.offset > now-sent) {
		c.offset = now - sent
		c.bounded = true
	}
}

// roundTrip handles a report that also completes a round trip, after [clockOffset.received].
func (c *clockOffset) roundTrip(now, sent, rtt time.Duration) {
	switch {
	case sent == 0:
	case c.centered:
		c.offset = max(c.offset, now-sent-rtt)
	default:
		c.offset = now - sent - rtt/2
		c.centered = true
	}
}
