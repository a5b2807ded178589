package filelock

import (
	"errors"
	"os"
	"syscall"
	"unsafe"
)

const (
	noFollow = 0

	failImmediately = 1 // LOCKFILE_FAIL_IMMEDIATELY
	exclusiveLock   = 2 // LOCKFILE_EXCLUSIVE_LOCK

	errSharingViolation = syscall.Errno(32) // ERROR_SHARING_VIOLATION
	errLockViolation    = syscall.Errno(33) // ERROR_LOCK_VIOLATION
)

var (
	kernel32     = syscall.NewLazyDLL("kernel32.dll")
	lockFileEx   = kernel32.NewProc("LockFileEx")
	unlockFileEx = kernel32.NewProc("UnlockFileEx")
)

// lockedByte returns the offset of the one byte that is locked. Locks on Windows are mandatory, so
// the byte lies far beyond the end of the file, where it blocks no reader or writer.
func lockedByte() *syscall.Overlapped { return &syscall.Overlapped{OffsetHigh: 1 << 30} }

// isBeingRemoved reports whether a lock file could not be opened because its last holder is removing it.
func isBeingRemoved(err error) bool { return errors.Is(err, errSharingViolation) }

func lock(f *os.File, mode Mode) error { return systemLock(f, mode) }

func systemLock(f *os.File, mode Mode) error {
	unlock(f) // release any existing lock first, because Windows cannot change the mode of a lock
	flags := uintptr(failImmediately)
	if mode == Exclusive {
		flags |= exclusiveLock
	}
	ok, _, err := lockFileEx.Call(f.Fd(), flags, 0, 1, 0, uintptr(unsafe.Pointer(lockedByte())))
	switch {
	case ok != 0:
		return nil
	case errors.Is(err, errLockViolation):
		return ErrLocked
	}
	return err
}

func unlock(f *os.File) {
	unlockFileEx.Call(f.Fd(), 0, 1, 0, uintptr(unsafe.Pointer(lockedByte()))) //nolint:errcheck // f may have no lock
}
