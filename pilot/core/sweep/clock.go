package sweep

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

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
func (c *clockOffset) received(now mono.Instant, sent time.Duration) {
	if sent != 0 && (!c.bounded || c.offset > now.Add(-sent).Elapsed()) {
		c.offset = now.Add(-sent).Elapsed()
		c.bounded = true
	}
}

// roundTrip handles a report that also completes a round trip, after [clockOffset.received].
func (c *clockOffset) roundTrip(now mono.Instant, sent time.Duration, rtt time.Duration) {
	switch {
	case sent == 0: // the report has no time
	case c.centered:
		c.offset = max(c.offset, now.Add(-sent).Add(-rtt).Elapsed())
	default:
		c.offset = now.Add(-sent).Add(-rtt / 2).Elapsed()
		c.centered = true
	}
}
