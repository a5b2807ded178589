package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// ReportsHoles reports whether f is on a file system that reliably reports holes. Only file systems that
// have always done so correctly are trusted. Others, such as ZFS, had versions that reported recently
// written data as a hole.
func ReportsHoles(f *os.File) bool {
	var st unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return true
	}
	return false
}

// NextData returns the offset of the first data at or after off in a file of the given size, or size if
// there is no more data. The bytes in between read as zeros.
func NextData(f *os.File, off, size int64) int64 {
	data, err := f.Seek(off, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return size
	case err != nil:
		return off
	}
	return min(data, size)
}
