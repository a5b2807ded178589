package liveness

import "time"

// Period is the interval of heartbeats between relays, and from a hub to the pilots of a small site.
const Period = 2 * time.Second

// MaxPeriod is the longest interval of heartbeats. With it, a silence is noticed within 30 seconds.
const MaxPeriod = 6 * Period

// DefaultTimeout is the silence after which a pilot is given up, unless its site has another limit.
const DefaultTimeout = 10 * time.Minute

// pilotsPerPeriod is the number of pilots that a hub pings in one [Period].
const pilotsPerPeriod = 400

// PeriodFor returns the interval of heartbeats from a hub to each of its pilots. It is a multiple of
// [Period].
func PeriodFor(pilots int) time.Duration {
	periods := (pilots + pilotsPerPeriod - 1) / pilotsPerPeriod
	return min(time.Duration(max(periods, 1))*Period, MaxPeriod)
}

// SuspectTimeout returns the silence after which a neighbour is suspected, for a period of heartbeats.
// Routes then avoid a hub, and its pilots connect to it again.
func SuspectTimeout(period time.Duration) time.Duration { return 2 * period }

// SilentTimeout returns the silence after which a pilot gets no more work, and is reported to the user. The time that
// it adds to [SuspectTimeout] is for a new connection. A guest is given up after this time.
func SilentTimeout(period time.Duration) time.Duration { return SuspectTimeout(period) + 11*Period/4 }

// KeepaliveTimeout returns the silence after which the transport pings a connection. It is longer than the
// period, so a connection that carries heartbeats is never pinged.
func KeepaliveTimeout(period time.Duration) time.Duration { return SilentTimeout(period) / 2 }

// ConnectionTimeout returns the silence after which the transport closes a connection.
func ConnectionTimeout(period time.Duration) time.Duration { return 2 * SilentTimeout(period) }
