//go:build !unix

package disk

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// ReadFlags open a file for reading.
const ReadFlags = os.O_RDONLY

// CreateFlags make a new file.
const CreateFlags = os.O_WRONLY | os.O_CREATE | os.O_EXCL

// noSpace reports whether an error says that a disk is full.
func noSpace(err error) bool {
	const handleDiskFull, diskFull = syscall.Errno(39), syscall.Errno(112) // ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL
	return errors.Is(err, handleDiskFull) || errors.Is(err, diskFull)
}

// IsBadName reports whether an error says that a file system cannot hold a name.
func IsBadName(err error) bool {
	const invalidName, pathTooLong = syscall.Errno(123), syscall.Errno(206) // ERROR_INVALID_NAME, ERROR_FILENAME_EXCED_RANGE
	return errors.Is(err, invalidName) || errors.Is(err, pathTooLong)
}

// HardLinks reports that every file has one name: this system does not tell.
func HardLinks(fs.FileInfo) (id FileID, names uint64) { return FileID{}, 1 }
