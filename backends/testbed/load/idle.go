package load

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// tick is the unit of /proc/stat.
const tick = 10 * time.Millisecond

var started = time.Now()

// IdleTime returns the time for which the average core has been idle, since an arbitrary moment. On systems that do
// not report this, it returns the elapsed time.
//
// It is the clock for a wait on a process of the lowest priority, which hardly runs while all cores are busy.
func IdleTime() time.Duration {
	text, _ := os.ReadFile("/proc/stat")
	if idle := idleTime(string(text)); idle > 0 {
		return idle
	}
	return time.Since(started)
}

// idleTime returns the average idle time of the cores in the text of /proc/stat, or 0 if it has none.
func idleTime(stat string) time.Duration {
	var user, nice, system, idle time.Duration
	_, err := fmt.Sscanf(stat, "cpu %d %d %d %d", &user, &nice, &system, &idle)
	cores := strings.Count(stat, "\ncpu")
	if err != nil || cores == 0 {
		return 0
	}
	return idle / time.Duration(cores) * tick
}
