// Package backoff computes the growing delays between attempts.
//
// A [Policy] has no state, clock or randomness, so pure packages can use it. The caller
// stores the last delay or counts the failures, and adds jitter where many nodes retry together.
// Code that may block waits with [Sleep].
package backoff

import (
	"cmp"
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// A Policy describes delays that start at First and grow up to Max.
type Policy struct {
	First  time.Duration
	Max    time.Duration
	Factor float64 // ratio of each delay to the previous one; zero means 2
}

// Next returns the delay that follows the given one. It is at least First, so Next(0) is the
// first delay, and at most Max.
func (p Policy) Next(last time.Duration) time.Duration {
	next := float64(last) * cmp.Or(p.Factor, 2)
	if next >= float64(p.Max) {
		return p.Max
	}
	return min(max(time.Duration(next), p.First), p.Max)
}

// Delay returns the delay that follows n earlier ones. Delay(0) is the first delay.
func (p Policy) Delay(n int) time.Duration {
	d := p.Next(0)
	for ; n > 0 && d < p.Max; n-- {
		d = p.Next(d)
	}
	return d
}

// Sleep waits until d has passed on the clock of ctx, or ctx ends. It returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-timing.After(ctx, d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
