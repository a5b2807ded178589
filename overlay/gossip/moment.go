package gossip

import "time"

// A moment is a time on this node's clock in hundredths of a second. It is half the size of a
// [time.Duration]. Moments wrap around every 497 days, but ages shorter than that are always correct, and
// this package stores moments only for minutes.
type moment uint32

const momentLength = 10 * time.Millisecond

// split rounds t down to hundredths of a second (a [moment]), and also returns the remainder.
func split(t time.Duration) (moment, time.Duration) {
	rest := t % momentLength
	if rest < 0 {
		rest += momentLength
	}
	return moment((t - rest) / momentLength), rest
}

func momentOf(t time.Duration) moment {
	m, _ := split(t)
	return m
}

// age returns the time elapsed since m. Because of rounding, it may be up to a hundredth of a second too
// high.
func (m moment) age(now time.Duration) time.Duration {
	at, rest := split(now)
	return time.Duration(at-m)*momentLength + rest
}
