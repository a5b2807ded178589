//go:build !linux && !darwin

package disk

import "io/fs"

// ChangeStamp returns zeros: size and time of modification must do here.
func ChangeStamp(fs.FileInfo) (inode uint64, ctime int64) { return 0, 0 }
