//go:build !unix

package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ReadFlags are the flags for opening a file for reading.
const ReadFlags = os.O_RDONLY

// CreateFlags are the flags for creating a new file.
const CreateFlags = os.O_WRONLY | os.O_CREATE | os.O_EXCL

// IsBadName reports whether err means that the file system does not accept a name.
func IsBadName(err error) bool {
	const invalidName, pathTooLong = syscall.Errno(123), syscall.Errno(206) // ERROR_INVALID_NAME, ERROR_FILENAME_EXCED_RANGE
	return errors.Is(err, invalidName) || errors.Is(err, pathTooLong) || errors.Is(err, syscall.ENAMETOOLONG)
}

// IsInUse reports whether err can mean that another program has a file open. Windows denies access to
// a rename that would replace such a file, or move its directory.
func IsInUse(err error) bool {
	const accessDenied, sharingViolation, lockViolation, userMappedFile = 5, 32, 33, 1224
	errno, _ := errors.AsType[syscall.Errno](err)
	return errno == accessDenied || errno == sharingViolation || errno == lockViolation || errno == userMappedFile
}

// HardLinks returns a link count of 1 for every file, because this system does not report it.
func HardLinks(fs.FileInfo) (id FileID, names uint64) { return FileID{}, 1 }

// renameIn uses paths, because this system has no sandbox that a program could leave with a link.
func renameIn(from *os.File, oldName string, to *os.File, newName string) error {
	return os.Rename(filepath.Join(from.Name(), oldName), filepath.Join(to.Name(), newName))
}
