package clock

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// processStart is the origin of the monotonic clock that is used if no boot-time clock is available.
var processStart = time.Now()

// Origin returns the wall-clock time at which a clock such as [Now] was 0. It changes when the wall clock is set.
func Origin(read func() mono.Instant) time.Time {
	// Try again if the thread was interrupted between the readings of the two clocks.
	const tries, precision = 3, 50 * time.Microsecond
	for try := 1; ; try++ {
		wall := time.Now()
		now := read()
		if time.Since(wall) < precision || try == tries {
			return wall.Round(0).Add(-now.Elapsed())
		}
	}
}
