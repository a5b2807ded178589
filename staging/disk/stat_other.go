//go:build !linux

package disk

import (
	"io/fs"
	"os"
)

// DeviceOf returns zero: mounted file systems are not told from directories here.
func DeviceOf(fs.FileInfo) uint64 { return 0 }

// ShareBlocks returns false: files are copied here.
func ShareBlocks(out, in *os.File, at int64) bool { return false }
