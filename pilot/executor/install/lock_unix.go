//go:build unix

package install

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// openNoFollow is the flag by which a file is not opened through a link.
const openNoFollow = unix.O_NOFOLLOW

// lockFile takes a lock without waiting, alone or with others; false means that somebody else has it.
func lockFile(f *os.File, alone bool) (bool, error) {
	how := unix.LOCK_SH
	if alone {
		how = unix.LOCK_EX
	}
	err := unix.Flock(int(f.Fd()), how|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, unix.EINTR) {
		return false, nil
	}
	return err == nil, err
}
