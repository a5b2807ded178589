// Package mono defines the instants of a node's monotonic clock.
//
// The pure cores read no clock. Their callers pass the current [Instant], from a real clock or from a simulation. An
// Instant has meaning only on the node that read it, so messages between nodes carry durations instead.
package mono

import "time"

// An Instant is a point in time, in nanoseconds since the origin of a clock. Compare instants with the usual operators.
// A field uses the zero Instant for "never" or "not yet", unless its comment says otherwise.
type Instant int64

// Add returns the instant that is d later than i.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub returns the time from earlier to i.
func (i Instant) Sub(earlier Instant) time.Duration { return time.Duration(i - earlier) }

// Elapsed returns the time from the origin of the clock to i.
func (i Instant) Elapsed() time.Duration { return time.Duration(i) }

// At returns the instant that is d later than the origin of the clock.
func At(d time.Duration) Instant { return Instant(d) }

// String formats i as the time since the origin of the clock, such as "1m30s".
func (i Instant) String() string { return i.Elapsed().String() }
