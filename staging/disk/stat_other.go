//go:build !linux

package disk

import (
	"io/fs"
	"os"
)

// DeviceOf returns zero. On this system, mount points are treated as ordinary directories.
func DeviceOf(fs.FileInfo) uint64 { return 0 }

// ShareBlocks returns false. On this system, files are always copied.
func ShareBlocks(out, in *os.File, at int64) bool { return false }
