package gossip

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// A moment is a time on this node's clock in hundredths of a second. It is half the size of a
// [time.Duration]. Moments wrap around every 497 days, but ages shorter than that are always correct, and
// this package stores moments only for minutes.
type moment uint32

const momentLength = 10 * time.Millisecond

// split rounds t down to hundredths of a second (a [moment]), and also returns the remainder.
func split(t mono.Instant) (moment, time.Duration) {
	rest := t.Elapsed() % momentLength
	if rest < 0 {
		rest += momentLength
	}
	return moment(t.Add(-rest).Elapsed() / momentLength), rest
}

func momentOf(t mono.Instant) moment {
	m, _ := split(t)
	return m
}

// age returns the time elapsed since m. Because of rounding, it may be up to a hundredth of a second too
// high.
func (m moment) age(now mono.Instant) time.Duration {
	at, rest := split(now)
	return time.Duration(at-m)*momentLength + rest
}
