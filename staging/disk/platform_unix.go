//go:build unix

package disk

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// ReadFlags open a file for reading; should it have become a named pipe, the
// call does not wait for a writer.
const ReadFlags = os.O_RDONLY | syscall.O_NONBLOCK

// CreateFlags make a new file. O_NONBLOCK means nothing for it, and saves package os four system calls.
const CreateFlags = os.O_WRONLY | os.O_CREATE | os.O_EXCL | syscall.O_NONBLOCK

// noSpace reports whether an error says that a disk or a quota is full.
func noSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsBadName reports whether an error says that a file system cannot hold a name.
func IsBadName(err error) bool {
	return errors.Is(err, syscall.EILSEQ) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENAMETOOLONG)
}

// HardLinks returns the identity of a file and the number of its names.
func HardLinks(fi fs.FileInfo) (id FileID, names uint64) {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return FileID{}, 1
	}
	return FileID{uint64(st.Dev), st.Ino}, uint64(st.Nlink) //nolint:unconvert // the types depend on the system
}
