// Package load scales the time limits of tests by the machine's load.
//
// A test states a limit for an idle machine, where the limit applies unchanged. When processes wait for a
// core or a disk, everything that the test measures takes longer, and the limit grows in proportion.
// Compute the limit after the measurement, not before it.
package load

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

// maxFactor is the upper limit of [Factor], so that a test that hangs still fails.
const maxFactor = 10

// Factor estimates how many times slower than on an idle machine recent work has been, from 1 to 10. It is
// 1 while at least half of the cores are idle, and on systems without /proc/loadavg.
func Factor() float64 {
	text, _ := os.ReadFile("/proc/loadavg")
	return factor(string(text), runtime.NumCPU())
}

func factor(loadavg string, cores int) float64 {
	var minute, older float64
	var now int // runnable processes including the caller; the average reacts late to a burst
	if _, err := fmt.Sscanf(loadavg, "%f %f %f %d/", &minute, &older, &older, &now); err != nil {
		return 1
	}
	busy := max(minute, float64(now-1))
	return min(max(2*busy/float64(cores), 1), maxFactor)
}

// Stretch scales d, a limit for an idle machine, by the current [Factor].
func Stretch(d time.Duration) time.Duration {
	return time.Duration(float64(d) * Factor()).Round(time.Millisecond)
}

// After returns a channel that is closed after d plus an extension. The extension is computed from the
// load when d has elapsed, and is at most two minutes.
func After(d time.Duration) <-chan struct{} {
	over := make(chan struct{})
	time.AfterFunc(d, func() {
		time.AfterFunc(min(Stretch(d)-d, 2*time.Minute), func() { close(over) })
	})
	return over
}
