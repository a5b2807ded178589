package disk

import (
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ChangeStamp returns a file's identity and the time of its last change, which
// a program cannot set as it likes; zeros where the system does not tell.
func ChangeStamp(fi fs.FileInfo) (inode uint64, ctime int64) {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Ino, st.Ctim.Nano()
	}
	return 0, 0
}

// DeviceOf returns which file system a file is on; zero where the system does not tell.
func DeviceOf(fi fs.FileInfo) uint64 {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return uint64(st.Dev) //nolint:unconvert // its type depends on the machine
	}
	return 0
}

// ShareBlocks has a file, from an offset on, share all blocks of another one, if
// the file system can do that.
func ShareBlocks(out, in *os.File, at int64) bool {
	return unix.IoctlFileCloneRange(int(out.Fd()), &unix.FileCloneRange{Src_fd: int64(in.Fd()), Dest_offset: uint64(at)}) == nil
}
