//go:build unix

package sessiondir

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// OpenNoFollow is the flag by which a file is not opened through a link.
const OpenNoFollow = syscall.O_NOFOLLOW

// isLocked reports whether an error of lockFile means that somebody else has the lock.
func isLocked(err error) bool { return errors.Is(err, unix.EWOULDBLOCK) }

// lockFile takes a lock without waiting, shared or exclusive.
func lockFile(f *os.File, exclusive bool) error {
	how := unix.LOCK_SH
	if exclusive {
		how = unix.LOCK_EX
	}
	return unix.Flock(int(f.Fd()), how|unix.LOCK_NB)
}

// apart keeps a command from being ended with the group of whoever starts it.
func apart(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }
