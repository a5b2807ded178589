package world

import (
	"slices"
	"time"
)

// periods records when a condition has held, oldest first.
type periods []period

// A period is an interval of virtual time. Its end is zero while it lasts.
type period struct{ from, to time.Time }

func (p period) end() time.Time {
	if p.to.IsZero() {
		return time.Now()
	}
	return p.to
}

// set records whether the condition holds from now on.
func (ps *periods) set(holds bool) {
	switch {
	case holds && !ps.holds():
		*ps = append(*ps, period{from: time.Now()})
	case !holds && ps.holds():
		(*ps)[len(*ps)-1].to = time.Now()
	}
}

// holds reports whether the condition holds now.
func (ps periods) holds() bool { return len(ps) > 0 && ps[len(ps)-1].to.IsZero() }

// current returns for how long the condition has held, or 0 if it does not hold now.
func (ps periods) current() time.Duration {
	if !ps.holds() {
		return 0
	}
	return time.Since(ps[len(ps)-1].from)
}

// covers reports whether the condition has held without a break between two times, or from the first until now.
func (ps periods) covers(from, to time.Time) bool {
	return slices.ContainsFunc(ps, func(p period) bool {
		lasts := p.to.IsZero() || !p.to.Before(to)
		return !p.from.After(from) && lasts
	})
}

// longestSince returns the longest time after t for which the condition has held without a break.
func (ps periods) longestSince(t time.Time) (longest time.Duration) {
	for _, p := range ps {
		longest = max(longest, min(p.end().Sub(p.from), p.end().Sub(t)))
	}
	return longest
}

// longestEndingAfter is like longestSince, but also counts the part of a period that lies before t.
func (ps periods) longestEndingAfter(t time.Time) (longest time.Duration) {
	for _, p := range ps {
		if p.end().After(t) {
			longest = max(longest, p.end().Sub(p.from))
		}
	}
	return longest
}
