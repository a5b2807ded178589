package clock

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// Now returns the time since an arbitrary origin. It reads CLOCK_MONOTONIC_RAW, which on macOS includes the time
// during which the machine was suspended. Go's monotonic clock does not.
func Now() mono.Instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts); err != nil {
		return mono.At(time.Since(processStart))
	}
	return mono.Instant(ts.Nano())
}
