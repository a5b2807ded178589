package filelock

import (
	"os"
	"syscall"
)

// isNetworked reports whether other hosts may mount the file system of f.
func isNetworked(f *os.File) bool {
	const nfs, lustre, gpfs, beegfs, fuse = 0x6969, 0x0bd00bd0, 0x47504653, 0x19830326, 0x65735546
	var stat syscall.Statfs_t
	if syscall.Fstatfs(int(f.Fd()), &stat) != nil {
		return false
	}
	switch stat.Type {
	case nfs, lustre, gpfs, beegfs, fuse:
		return true
	}
	return false
}
