package disk

import (
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// HasChangeTime reports whether [ChangeStamp] is available.
const HasChangeTime = true

// ChangeStamp returns a file's inode number and change time, which a program cannot set freely. It returns
// zeros if they are not available.
func ChangeStamp(fi fs.FileInfo) (inode uint64, ctime int64) {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Ino, st.Ctim.Nano()
	}
	return 0, 0
}

// DeviceOf returns the device number of a file's file system, or zero if it is not available.
func DeviceOf(fi fs.FileInfo) uint64 {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return uint64(st.Dev) //nolint:unconvert // its type depends on the machine
	}
	return 0
}

// ShareBlocks clones the whole content of in to offset at in out, by sharing blocks. It reports whether
// the file system could do that.
func ShareBlocks(out, in *os.File, at int64) bool {
	return unix.IoctlFileCloneRange(int(out.Fd()), &unix.FileCloneRange{Src_fd: int64(in.Fd()), Dest_offset: uint64(at)}) == nil
}
