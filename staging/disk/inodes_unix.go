//go:build linux || darwin

package disk

import "syscall"

// FreeInodes returns how many more files the file system of a path can hold. It returns false
// if the file system has no such limit, or does not report it.
func FreeInodes(path string) (int64, bool) {
	var st syscall.Statfs_t
	if syscall.Statfs(path, &st) != nil || st.Files == 0 {
		return 0, false
	}
	return int64(min(st.Ffree, 1<<62)), true
}
