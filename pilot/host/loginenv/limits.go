package loginenv

import (
	"math"
	"strconv"
	"strings"
)

// Limits holds the resource limits of a shell by the number of the resource, such as RLIMIT_STACK. It is empty on
// systems other than Linux.
type Limits map[int]Limit

// A Limit is one resource limit. The largest uint64 means unlimited.
type Limit struct{ Soft, Hard uint64 }

// limitsFile lists the limits of the process that reads it: a heading, and then one row for each resource in the order
// of their numbers.
const limitsFile = "/proc/self/limits"

// parseLimits parses the text of limitsFile.
func parseLimits(text string) Limits {
	const nameWidth = 26

	limits := make(Limits)
	_, rows, _ := strings.Cut(text, "Units")
	for resource, row := range strings.Split(strings.TrimSpace(rows), "\n") {
		row = strings.ReplaceAll(row, "unlimited", strconv.FormatUint(math.MaxUint64, 10))
		values := strings.Fields(row[min(nameWidth, len(row)):])
		if len(values) < 2 {
			continue
		}

		soft, softErr := strconv.ParseUint(values[0], 10, 64)
		hard, hardErr := strconv.ParseUint(values[1], 10, 64)
		if softErr == nil && hardErr == nil {
			limits[resource] = Limit{soft, hard}
		}
	}
	return limits
}

// limits returns the limits that follow the captured variables.
func (c *capture) limits() Limits {
	text := c.marked()
	return parseLimits(text[strings.LastIndexByte(text, 0)+1:])
}
