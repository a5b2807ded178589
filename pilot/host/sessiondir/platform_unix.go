//go:build unix

package sessiondir

import (
	"io/fs"
	"os"
	"os/exec"
	"syscall"
)

// OpenNoFollow is the open flag that refuses symbolic links.
const OpenNoFollow = syscall.O_NOFOLLOW

// setNewProcessGroup gives a command its own process group, so that it is not killed with the caller's group.
func setNewProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

const openNonBlock = syscall.O_NONBLOCK

// isOwn reports whether a file belongs to the current user and has none of the forbidden permission bits.
func isOwn(info fs.FileInfo, forbidden fs.FileMode) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Getuid() && info.Mode().Perm()&forbidden == 0
}
