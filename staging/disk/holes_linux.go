package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// ReportsHoles reports whether a file is on a file system that tells where its holes
// are. Only those count that have always told it right: some others, such as ZFS,
// had versions that took for a hole what had just been written.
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

// NextData returns where a file of some size has data next, from an offset on;
// the size when it has no more. What lies between reads as zeros.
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
