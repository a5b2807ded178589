package record

import "golang.org/x/sys/unix"

// isSharedFileSystem reports whether a directory is probably shared with other machines.
func isSharedFileSystem(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(dir, &st) != nil || st.Flags&unix.MNT_LOCAL == 0
}
