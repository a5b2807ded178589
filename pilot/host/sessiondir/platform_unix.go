//go:build unix

package sessiondir

import (
	"io/fs"
	"os"
	"syscall"
)

// OpenNoFollow is the open flag that refuses symbolic links.
const OpenNoFollow = syscall.O_NOFOLLOW

const openNonBlock = syscall.O_NONBLOCK

// isOwn reports whether a file belongs to the current user and has none of the forbidden permission bits.
func isOwn(info fs.FileInfo, forbidden fs.FileMode) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Getuid() && info.Mode().Perm()&forbidden == 0
}
