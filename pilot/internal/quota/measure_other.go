//go:build !linux

package quota

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Processes needs Linux, as guests do.
func Processes(map[int]wire.JobID, int64) Usage { return nil }

// A Scanner measures disk space on Linux.
type Scanner struct{}

// Files needs Linux, as guests do.
func (*Scanner) Files(time.Time, string, map[string]wire.JobID, map[int]wire.JobID) Usage { return nil }

// Reserves needs Linux, as guests do.
func Reserves(string) *Excess { return nil }
