//go:build unix

package disk

import (
	"io/fs"
	"os"
	"slices"
	"syscall"
)

const hasModeBits = true

// OwnersOf returns the user and the group that a file belongs to.
func OwnersOf(info fs.FileInfo) (uid, gid int, ok bool) {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(st.Uid), int(st.Gid), true
}

// inGroup reports whether this process is a member of a group.
func inGroup(gid int) bool {
	groups, _ := os.Getgroups()
	return gid == os.Getegid() || slices.Contains(groups, gid)
}
