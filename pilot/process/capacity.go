package process

import (
	"fmt"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Capacity describes the resources that this process may use on a machine. Unknown values are zero.
type Capacity struct {
	Cores      int   // usable cores after CPU affinity and quota; at least 1
	Memory     int64 // total bytes, or this process's limit if that is lower
	MemoryFree int64 // bytes available now without swapping
	Disk       int64 // bytes available on the disk of the working directories

	Machine       int  // all cores of the machine, usable or not
	MemoryLimited bool // Memory comes from a limit on this process
}

// MeasureCapacity queries the system for its capacity. path selects the disk, and either it or its parent
// must exist.
func MeasureCapacity(path string) (Capacity, error) {
	c := measure()
	free, err := disk.Free(path)
	if err != nil {
		free, err = disk.Free(filepath.Dir(path))
	}
	if err != nil {
		return c, fmt.Errorf("measure free disk space at %s: %w", path, err)
	}
	c.Disk = free
	return c, nil
}
