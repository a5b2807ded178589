//go:build !linux && !darwin

package clock

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// Now returns the time since an arbitrary origin. It uses Go's monotonic clock. On Windows that is the interrupt
// time, which includes the time during which the machine was suspended. On other systems it may not.
func Now() mono.Instant { return mono.At(time.Since(processStart)) }
