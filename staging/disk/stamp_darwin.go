package disk

import (
	"io/fs"
	"syscall"
)

// HasChangeTime reports whether [ChangeStamp] is available.
const HasChangeTime = true

// ChangeStamp returns a file's inode number and its change time (ctime), in nanoseconds since 1970.
func ChangeStamp(fi fs.FileInfo) (inode uint64, ctime int64) {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Ino, st.Ctimespec.Nano()
	}
	return 0, 0
}
