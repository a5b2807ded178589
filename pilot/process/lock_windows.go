package process

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

const hasModeBits = false

// flock takes an exclusive lock without waiting.
func flock(f *os.File) error {
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY,
		0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrInUse
	}
	if err != nil {
		return os.NewSyscallError("LockFileEx", err)
	}
	return nil
}

// ownedByUs trusts the access list that Windows gives to what lies in a user's
// own temporary directory.
func ownedByUs(fs.FileInfo) (string, bool) { return "", true }
