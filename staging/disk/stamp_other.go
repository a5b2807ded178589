//go:build !linux && !darwin

package disk

import "io/fs"

// HasChangeTime reports whether [ChangeStamp] is available.
const HasChangeTime = false

// ChangeStamp returns zeros. On this system, changes are detected by size and modification time only.
func ChangeStamp(fs.FileInfo) (inode uint64, ctime int64) { return 0, 0 }
