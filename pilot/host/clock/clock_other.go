//go:build !linux

package clock

import "time"

// Now is the core's clock. Where the system offers no clock that runs through
// suspend it is the monotonic one.
func Now() time.Duration { return time.Since(processStart) }

// StartTime is not known without proc(5).
func StartTime() string { return "" }
