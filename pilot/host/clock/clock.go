package clock

import "time"

// processStart is the origin of the monotonic clock that is used if no boot-time clock is available.
var processStart = time.Now()
