// Package load fits the bounds of tests to how busy the machine is.
//
// A test states a bound for a quiet machine, and there it holds as it stands. Where
// processes wait for a core or a disk, all that the test measures takes longer, and
// the bound grows alike. Ask for the bound after the measurement, not before it.
package load

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

// maxFactor bounds [Factor], so that a test which hangs still ends.
const maxFactor = 10

// Factor returns how many times longer than on a quiet machine work may have taken
// lately. It is 1 while half of the cores are idle, and on systems without /proc/loadavg.
func Factor() float64 {
	text, _ := os.ReadFile("/proc/loadavg")
	return factor(string(text), runtime.NumCPU())
}

func factor(loadavg string, cores int) float64 {
	var minute, older float64
	var now int // with the caller; the average follows a burst late
	if _, err := fmt.Sscanf(loadavg, "%f %f %f %d/", &minute, &older, &older, &now); err != nil {
		return 1
	}
	busy := max(minute, float64(now-1))
	return min(max(2*busy/float64(cores), 1), maxFactor)
}

// Stretch returns what a bound for a quiet machine is on this one, now.
func Stretch(d time.Duration) time.Duration {
	return time.Duration(float64(d) * Factor()).Round(time.Millisecond)
}

// After returns a channel that is closed when d is over, stretched by the load at that
// time, but by two minutes at most.
func After(d time.Duration) <-chan struct{} {
	over := make(chan struct{})
	time.AfterFunc(d, func() {
		time.AfterFunc(min(Stretch(d)-d, 2*time.Minute), func() { close(over) })
	})
	return over
}
