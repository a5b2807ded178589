//go:build !linux

package clock

import "time"

// Now returns the time since an arbitrary origin. It uses Go's monotonic clock, which may not include the
// time during which the machine was suspended.
func Now() time.Duration { return time.Since(processStart) }

// StartTime returns "", because the start time of the process is unknown without proc(5).
func StartTime() string { return "" }
