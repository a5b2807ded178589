//go:build unix

package filelock

import (
	"errors"
	"os"
	"syscall"
)

const noFollow = syscall.O_NOFOLLOW

// errNotSupported is ENOTSUPP, an internal error number of Linux that Cray's DVS returns.
const errNotSupported = syscall.Errno(524)

// Unsupported reports whether an error of flock(2) or fcntl(2) means that the file system has no locks.
func Unsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.ENOLCK) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errNotSupported)
}

func isBeingRemoved(error) bool { return false }

func lock(f *os.File, mode Mode) error {
	err := systemLock(f, mode)
	switch {
	case Unsupported(err):
		return addHolder(f, mode, false)
	case !isNetworked(f):
		return err
	}

	// Other hosts may mount this file system without locks, as the compute nodes of some clusters do. Other
	// errors than a conflict are ignored, so that locks still work on a full disk.
	if err == nil && errors.Is(addHolder(f, mode, true), ErrLocked) {
		err = ErrLocked
	}
	if err != nil {
		unlock(f)
	}
	return err
}

func systemLock(f *os.File, mode Mode) error {
	how := syscall.LOCK_SH
	if mode == Exclusive {
		how = syscall.LOCK_EX
	}
	for {
		err := syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB)
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return ErrLocked
		}
		if !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

func unlock(f *os.File) {
	if isNetworked(f) {
		removeHolder(f)
	}
	if Unsupported(syscall.Flock(int(f.Fd()), syscall.LOCK_UN)) {
		removeHolder(f)
	}
}
