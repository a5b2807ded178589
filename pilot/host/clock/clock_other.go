//go:build !linux && !darwin

package clock

import "time"

// Now returns the time since an arbitrary origin. It uses Go's monotonic clock. On Windows that is the interrupt
// time, which includes the time during which the machine was suspended. On other systems it may not.
func Now() time.Duration { return time.Since(processStart) }
