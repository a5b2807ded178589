//go:build !linux

package clock

import "time"

// Now returns the time for the core. It uses the monotonic clock, because this system offers no clock that
// includes time spent suspended.
func Now() time.Duration { return time.Since(processStart) }

// StartTime returns "", because the start time of the process is unknown without proc(5).
func StartTime() string { return "" }
