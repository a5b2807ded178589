//go:build darwin || freebsd || netbsd || openbsd

package terminal

import (
	"errors"

	"golang.org/x/sys/unix"
)

const (
	getTermios      = unix.TIOCGETA
	setTermiosFlush = unix.TIOCSETAF
	countUnread     = 0x4004667f // FIONREAD
)

// awaitInput waits until one of two file descriptors is readable. It uses select because poll does not
// support terminals on some of these systems.
func awaitInput(a, b int) error {
	if max(a, b) >= unix.FD_SETSIZE {
		return errors.New("too many open files to wait for the terminal")
	}
	for {
		var files unix.FdSet
		files.Set(a)
		files.Set(b)
		if _, err := unix.Select(max(a, b)+1, &files, nil, nil, nil); err != unix.EINTR {
			return err
		}
	}
}
